package due

import (
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
)

// Reason says why a read is due.
type Reason uint8

// The reasons. Those from Confirm to Expiry follow events.
const (
	None     Reason = iota
	Confirm         // an event has set a value; any read that begins later confirms it (C4)
	Recheck         // the origin may have lagged; only a read at the due time or later tells (C3)
	Rollback        // a Recheck of a FRESH event, whose transaction may have been rolled back (C4)
	Expiry          // a Recheck that is left to the next caller: the entry ends at the due time
	Second          // the first read was so early that it may lack a missed event (C6)
	Refresh         // clients read an entry whose TTL is about to end (C10)
	Doubt           // an event may be lost (C6)
	List            // a list needs its second read, or its refresh
	Load            // a list is missing, or in doubt
	Page            // a further request of a List that has had its turn
	Review          // no read: the reader looks at its state again
	Resume          // no read: somebody asks for an item whose check has waited for that
)

// IsCheck reports whether the reason follows an event.
func (r Reason) IsCheck() bool { return r >= Confirm && r <= Expiry }

// class groups the reasons whose reads share lines and turns.
type class uint8

// The classes in the order of their turns. From pages on, they keep to the pace.
const (
	checks class = iota
	reviews
	pages    // a list that has begun has a time limit
	renewals // alternate with loads, so that neither backlog stops the other
	loads
	doubts // nothing ends if they are late
	classes
)

func (r Reason) class() class {
	return [...]class{
		Confirm: checks, Recheck: checks, Rollback: checks, Expiry: reviews, Review: reviews,
		Second: renewals, Refresh: renewals, List: renewals, Page: pages, Load: loads, Doubt: doubts,
		Resume: reviews,
	}[r]
}

func (c class) isPaced() bool { return c >= pages }

// maxHeld returns how many lines may wait at the guard. More would leave no sooner, and only
// overflow its queue.
func (c class) maxHeld() int {
	if c.isPaced() {
		return 32
	}
	return 256
}

// Read is a planned read. A reader has at most one for each key and class of reasons.
type Read struct {
	Reader Reader
	Key    string // empty unless the read concerns one item
	Reason Reason
	At     clock.Instant
	// Lead lets its line go before those that have waited for less than that.
	Lead   time.Duration
	Cursor int // for a reader that walks through its entries
}

// Reader starts reads. It must be comparable.
type Reader interface {
	// Start starts the read if it is still needed, and then sees to a call of Release. It must
	// not wait.
	Start(t Turn) (started bool)
}

// Turn is a read that has left the queue.
type Turn struct {
	Read
	// Waiting counts the reads of the line that a list would replace now, this one included.
	Waiting int
	// Release lets the line have its next turn. Further calls do nothing.
	Release func()
}

type lineID struct {
	reader Reader
	class  class
}

type readID struct {
	lineID
	key string
}

func (r *Read) id() readID { return readID{lineID{r.Reader, r.Reason.class()}, r.Key} }

// planned is a read in the queue, or the place of a line in the turns.
type planned struct {
	Read
	line  *line // that counts it, or nil
	index int32 // in its heap
	isDue bool  // that heap is the one of the line
}

// line holds the due reads of one reader and class.
type line struct {
	lineID
	due     byTime
	waiting int  // see [Turn.Waiting]
	isBusy  bool // it waits for its turn, or is held
}

// byTime is a [heap.Interface] with the earliest read first.
type byTime []*planned

func (h byTime) Len() int           { return len(h) }
func (h byTime) Less(i, j int) bool { return h[i].At < h[j].At }

func (h byTime) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = int32(i), int32(j)
}

func (h *byTime) Push(x any) {
	p, _ := x.(*planned)
	p.index = int32(len(*h))
	*h = append(*h, p)
}

func (h *byTime) Pop() any {
	last := len(*h) - 1
	p := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return p
}
