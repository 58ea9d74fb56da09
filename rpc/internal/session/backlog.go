package session

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

const (
	// A backlog is full with maxBacklog bytes. If all together near maxAllBacklog, it is full earlier,
	// but never below minBacklog.
	minBacklog, maxBacklog, maxAllBacklog = 64 << 10, 4 << 20, 128 << 20
	// readBytes is about the memory of a read beyond its encoding.
	readBytes = 320
	// A read is late after lateAfter, and is refused after the default timeout of the libraries.
	lateAfter, refuseAfter = 250 * time.Millisecond, 5 * time.Second
	// lateShare is the number of timely reads that may pass between two late ones.
	lateShare = 31
)

// backlog has the reads of a session that the node has not begun. It is safe for one goroutine that
// adds, and one that takes.
//
// In the order of arrival, an overloaded node would answer each read just after its caller has
// left. So timely reads go first. The late ones stay, which costs no CPU time and slows the client
// down, because a library limits its open reads. A refusal would bring the next read at once.
type backlog struct {
	all           *budget
	poke, drained chan struct{}

	mu           sync.Mutex
	timely, late []pending // the oldest first
	bytes        int
	passed       int       // timely reads since the last late one
	since        time.Time // earlier waits do not count
}

type pending struct {
	read    *tenantryv1.SessionRead
	arrived time.Time
	bytes   int
}

func newBacklog(all *budget) *backlog {
	return &backlog{all: all, poke: make(chan struct{}, 1), drained: make(chan struct{}, 1)}
}

// add queues reads, even if the backlog is full.
func (b *backlog) add(reads []*tenantryv1.SessionRead, now time.Time) {
	if len(reads) == 0 {
		return
	}
	defer wakeup.Poke(b.poke)
	b.mu.Lock()
	defer b.mu.Unlock()
	total := 0
	for _, r := range reads {
		size := readBytes + r.SizeVT()
		b.timely = append(b.timely, pending{r, now, size})
		total += size
	}
	b.count(total)
}

func (b *backlog) count(bytes int) {
	b.bytes += bytes
	b.all.Add(int64(bytes))
}

// take returns the next read or nil, and whether the node refuses it. A full backlog refuses its
// late reads, because pings wait until it has room.
func (b *backlog) take(now time.Time) (_ *tenantryv1.SessionRead, isRefused bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.timely) > 0 && b.waited(&b.timely[0], now) >= lateAfter {
		b.late = append(b.late, shift(&b.timely))
	}
	var next pending
	isFull := b.exceeds()
	switch {
	case len(b.late) > 0 && (len(b.timely) == 0 || b.passed >= lateShare || isFull):
		next = shift(&b.late)
		b.passed = 0
		isRefused = isFull || b.waited(&next, now) >= refuseAfter
	case len(b.timely) > 0:
		next = shift(&b.timely)
		b.passed++
	}
	b.count(-next.bytes)
	wakeup.Poke(b.drained)
	return next.read, isRefused
}

func shift(queue *[]pending) pending {
	first := (*queue)[0]
	(*queue)[0] = pending{}
	*queue = (*queue)[1:]
	return first
}

func (b *backlog) waited(p *pending, now time.Time) time.Duration {
	return min(now.Sub(p.arrived), now.Sub(b.since))
}

// excuse forgets how long the reads have waited, because the client was too slow and not the node.
func (b *backlog) excuse(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.since = now
	b.timely = slices.Concat(b.late, b.timely)
	b.late = nil
}

// lengths returns the number of reads that were timely at the last take, and of the others.
func (b *backlog) lengths() (timely, late int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.timely), len(b.late)
}

func (b *backlog) isFull() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.exceeds()
}

func (b *backlog) exceeds() bool {
	return b.bytes >= maxBacklog || (b.bytes >= minBacklog && !b.all.allows(b.bytes))
}

// awaitRoom waits while the backlog is full.
func (b *backlog) awaitRoom(ctx context.Context) error {
	for b.isFull() {
		select {
		case <-b.drained:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// clear discards all reads.
func (b *backlog) clear() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.timely = nil
	b.late = nil
	b.count(-b.bytes)
}
