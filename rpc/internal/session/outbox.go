package session

import (
	"context"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

const (
	// An outbox is full with maxUnsent bytes. If all together near maxAllUnsent, it is full earlier,
	// but never below minUnsent.
	minUnsent, maxUnsent, maxAllUnsent = 16 << 10, 4 << 20, 128 << 20
	// eventBytes is about the memory of an event beyond its encoding.
	eventBytes = 512
	// responseBytes is the size at which a response takes no more events.
	responseBytes = 256 << 10
	// gatherTime is how long an event may wait for company. A response costs both sides far more than
	// one more event in it.
	gatherTime = 50 * time.Millisecond
)

// outbox has the events that a client has not read yet. It is safe for concurrent use.
type outbox struct {
	all           *budget
	poke, drained chan struct{}

	mu     sync.Mutex
	queue  []*parcel
	bytes  int // of the queue, and of the parcel on its way
	closed bool
	timer  *time.Timer // flushes the queue; nil: not set
}

// parcel is a response that collects events until it is sent.
type parcel struct {
	response tenantryv1.SessionResponse
	bytes    int
	sent     []func()
}

func newOutbox(all *budget) *outbox {
	return &outbox{all: all, poke: make(chan struct{}, 1), drained: make(chan struct{}, 1)}
}

// add queues an event, even if the outbox is full. Sent may be nil. It is called when the event has
// left the outbox.
func (o *outbox) add(e *tenantryv1.SessionEvent, sent func()) {
	size := eventBytes + e.SizeVT()
	o.mu.Lock()
	if n := len(o.queue); n == 0 || o.queue[n-1].bytes >= responseBytes {
		o.queue = append(o.queue, new(parcel))
	}
	p := o.queue[len(o.queue)-1]
	if p.response.Events = append(p.response.Events, e); sent != nil {
		p.sent = append(p.sent, sent)
	}
	p.bytes += size
	o.bytes += size
	o.all.Add(int64(size))
	closed := o.closed
	o.mu.Unlock()
	if closed {
		o.close()
	}
}

// flush makes the sender take all that waits.
func (o *outbox) flush() { wakeup.Poke(o.poke) }

// flushSoon flushes within gatherTime. It does so at once before waiting events fill the outbox.
func (o *outbox) flushSoon() {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.bytes >= responseBytes || o.exceeds(2*o.bytes):
		o.flush()
	case o.timer == nil:
		o.timer = time.AfterFunc(gatherTime, o.flush)
	}
}

func (o *outbox) isFull() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.exceeds(o.bytes)
}

// hasRoomToSpare reports whether an event would leave half of the room free.
func (o *outbox) hasRoomToSpare(size int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.exceeds(2 * (o.bytes + size))
}

func (o *outbox) exceeds(bytes int) bool {
	return bytes >= maxUnsent || (bytes >= minUnsent && !o.all.allows(bytes))
}

// awaitRoom waits while the outbox is full.
func (o *outbox) awaitRoom(ctx context.Context) error {
	for o.isFull() {
		o.flush()
		select {
		case <-o.drained:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	wakeup.Poke(o.drained) // another goroutine may wait too
	return nil
}

// run sends the events until ctx ends or send fails.
func (o *outbox) run(ctx context.Context, send func(*tenantryv1.SessionResponse) error) error {
	for {
		for p := o.take(); p != nil; p = o.take() {
			err := ctx.Err()
			if err == nil {
				err = send(&p.response)
			}
			if o.free(p); err != nil {
				return err
			}
		}
		select {
		case <-o.poke:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (o *outbox) take() (p *parcel) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.timer != nil { // the sender goes on until the queue is empty
		o.timer.Stop()
		o.timer = nil
	}
	if len(o.queue) > 0 {
		p, o.queue[0] = o.queue[0], nil
		o.queue = o.queue[1:]
	}
	return p
}

func (o *outbox) free(p *parcel) {
	o.mu.Lock()
	o.bytes -= p.bytes
	o.mu.Unlock()
	o.all.Add(-int64(p.bytes))
	for _, sent := range p.sent {
		sent()
	}
	wakeup.Poke(o.drained)
}

// close discards all events, also later ones. The context of run has ended, so that no event goes
// out behind a gap.
func (o *outbox) close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	for p := o.take(); p != nil; p = o.take() {
		o.free(p)
	}
}
