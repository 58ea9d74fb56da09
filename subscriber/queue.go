package subscriber

import (
	"sync"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// queued is an item on its way from the reader to the dispatcher.
type queued struct {
	kind    itemKind
	channel string
	payload string
	size    int // of an oversized payload, which is not kept
}

type itemKind uint8

const (
	itemMessage itemKind = iota
	itemOversized
	itemSubscribed
	itemUnsubscribed
	itemDenied // in place of itemSubscribed; the first of a command has the error as payload
	itemPong
	itemBeat
	itemMark
	itemDropped // marks the place of dropped messages
)

// itemBytes is the size of an item without its texts.
const itemBytes = 64

func (i *queued) bytes() int { return itemBytes + len(i.channel) + len(i.payload) }

// bounded reports whether the item counts as a message. The others have a bound of their own,
// controlReserve. It suffices for all replies, which replyWindow limits, and for PONGs. Beats may
// fill the rest.
func (i *queued) bounded() bool { return i.kind == itemMessage || i.kind == itemOversized }

// controlReserve is the maximum number of items that are not messages.
const controlReserve = 2 * replyWindow

// takeBatch is the maximum number of items per take. Their room is free again at the next take.
const takeBatch = 256

// queue carries the items of an attachment in order. Neither push nor take ever waits for the other
// side.
type queue struct {
	maxItems, maxBytes int             // of messages
	wake               chan<- struct{} // has room for one poke, sent after each change

	mu      sync.Mutex
	in, out []queued // out[pos:] comes before in
	pos     int
	batch   []queued // returned by the last take; still counts
	items   int      // messages
	bytes   int      // of messages
	control int      // items that are not messages
	closed  bool
}

// push appends an item. If there is no room, it returns false, and puts one itemDropped in the
// place of a message and those that are dropped after it.
func (q *queue) push(i queued) bool {
	q.mu.Lock()
	kept := q.fits(&i)
	if kept {
		q.count(&i, 1)
		q.in = append(q.in, i)
	} else if i.bounded() && (len(q.in) == 0 || q.in[len(q.in)-1].kind != itemDropped) {
		q.in = append(q.in, queued{kind: itemDropped})
	}
	q.mu.Unlock()
	wakeup.Poke(q.wake)
	return kept
}

func (q *queue) fits(i *queued) bool {
	if !i.bounded() {
		return q.control < controlReserve
	}
	return q.items < q.maxItems && q.bytes+i.bytes() <= q.maxBytes
}

func (q *queue) count(i *queued, sign int) {
	switch {
	case i.bounded():
		q.items += sign
		q.bytes += sign * i.bytes()
	case i.kind != itemDropped:
		q.control += sign
	}
}

// take returns the next items, or none, without waiting. They are valid until the next take. open
// is false after close, when push adds no more items.
func (q *queue) take() (batch []queued, open bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.batch {
		q.count(&q.batch[i], -1)
	}
	clear(q.batch)
	if q.pos == len(q.out) {
		q.in, q.out, q.pos = reuse(q.out), q.in, 0
	}
	end := min(q.pos+takeBatch, len(q.out))
	q.batch, q.pos = q.out[q.pos:end], end
	return q.batch, !q.closed
}

// reuse returns the emptied slice, or nil if a burst has made it large.
func reuse(items []queued) []queued {
	if cap(items) > 16*takeBatch {
		return nil
	}
	return items[:0]
}

// close marks the end of the items.
func (q *queue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	wakeup.Poke(q.wake)
}
