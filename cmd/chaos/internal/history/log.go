package history

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"
)

// Clock measures the time since the run began.
type Clock struct{ start time.Time }

// Now returns the time since the run began.
func (c Clock) Now() Time { return time.Since(c.start) }

// Fault is a fault of the run.
type Fault struct {
	Type string
	// Node is the affected node; empty if the fault affects several, or the only one.
	Node string
	// Loses means that events may be lost or late during the fault.
	Loses bool
	// Origin means that reads of the origin may fail. Late means that they may disagree with events.
	Origin, Late bool
	// Peers means that calls between nodes may fail.
	Peers bool
	// Nested marks a phase within a longer fault of the same type.
	Nested     bool
	Start, End Time
}

// overlaps reports whether the fault was active at any time from one time to another.
func (f *Fault) overlaps(from, to Time) bool { return f.Start <= to && from <= f.End }

// Log is the history of a run. Kinds, Items, and Entries do not change during the run.
type Log struct {
	Clock
	Kinds   []Kind
	Items   []*Item
	Entries []Entry

	changes chan int // see Changes

	mu        sync.Mutex
	owners    []int32 // items of the commits, by number - 1
	announced []Time  // see FirstEvent; by transaction - 1
	faults    []Fault
	outages   []outage
	waits     []wait
	reads     [][]Read // in blocks of readsPerBlock
	decisions []*Decision
	errors    []string // different ones of the reads

	redefinitions []redefinition
	audiences     map[string]*audience // by tenant; see ExpectSubscribers
}

// outage is a time without service of a node, of Redis, or of PostgreSQL.
type outage struct {
	node       int // index, redisOutage, or postgresOutage
	start, end Time
	// drained means that the node still answers all requests that it got before.
	drained bool
}

const redisOutage, postgresOutage = -1, -2

// NewLog returns the empty history of a run that begins now.
func NewLog(kinds []Kind) *Log {
	return &Log{Clock: Clock{time.Now()}, Kinds: kinds, changes: make(chan int, 16)}
}

// Changes returns items as their events are acknowledged or their transactions commit, until ctx
// ends. It is for one caller, who misses items while it is slow.
func (l *Log) Changes(ctx context.Context) iter.Seq[int] {
	return func(yield func(int) bool) {
		for {
			select {
			case <-ctx.Done():
				return
			case item := <-l.changes:
				if !yield(item) {
					return
				}
			}
		}
	}
}

func (l *Log) noteChange(item int) {
	select {
	case l.changes <- item:
	default:
	}
}

// Add adds an item and its views. Call it before the run.
func (l *Log) Add(i *Item, views ...Entry) (item int) {
	l.Items = append(l.Items, i)
	for _, v := range views {
		v.Item = len(l.Items) - 1
		l.Entries = append(l.Entries, v)
	}
	return len(l.Items) - 1
}

// KindOf returns the kind of the entry that was read.
func (l *Log) KindOf(r *Read) *Kind { return &l.Kinds[l.Entries[r.Entry].Kind] }

// ItemOf returns the item of the entry that was read.
func (l *Log) ItemOf(r *Read) *Item { return l.Items[l.Entries[r.Entry].Item] }

// maxErrors limits the errors that a log remembers.
const maxErrors = 1000

// AddError returns the number of an error for [Read.Error]; 0 if the log has too many.
func (l *Log) AddError(text string) uint16 {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.errors, text)
	if i < 0 && len(l.errors) < maxErrors {
		l.errors = append(l.errors, text)
		return uint16(len(l.errors))
	}
	return uint16(i + 1)
}

// ErrorOf returns the error of a read, or "".
func (l *Log) ErrorOf(r *Read) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.Error == 0 {
		return ""
	}
	return l.errors[r.Error-1]
}

// Commit commits the next state of an item and returns it with its index.
func (l *Log) Commit(item int, version uint64, absent bool) (c Commit, index int) {
	return l.CommitLate(item, version, absent, Delays{})
}

// CommitLate is like Commit for a state that reads see later. They see commits in order.
func (l *Log) CommitLate(item int, version uint64, absent bool, d Delays) (c Commit, index int) {
	made := l.CommitTogether([]Change{{Item: item, Commit: l.Draft(item, version, absent)}}, d)
	return made[0].Commit, made[0].Index
}

// Draft returns a state of an item with the next number. No answer may have it before its commit;
// see [Log.Committing].
func (l *Log) Draft(item int, version uint64, absent bool) Commit {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.owners = append(l.owners, int32(item))
	return Commit{
		Number: uint32(len(l.owners)), Version: version, Absent: absent, Acked: Never, FirstRead: Never,
	}
}

// Find returns the item of a commit.
func (l *Log) Find(number uint32) (item int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if number == 0 || int(number) > len(l.owners) {
		return 0, false
	}
	return int(l.owners[number-1]), true
}

// PublishStarted records an event before its first attempt.
func (l *Log) PublishStarted(item int, e Event) {
	i := l.Items[item]
	i.mu.Lock()
	defer i.mu.Unlock()
	e.Acked, e.Returned = Never, Never
	i.events = append(i.events, e)
}

// PublishAcked records the acknowledgment of an event. If Redis was down at the first attempt,
// that attempt counts as the acknowledgment.
func (l *Log) PublishAcked(item int, e Event) {
	defer l.noteChange(item)
	e.Returned = e.Acked
	if l.redisDownAt(e.First) {
		e.Acked = e.First
	}
	i := l.Items[item]
	i.mu.Lock()
	defer i.mu.Unlock()
	c := &i.commits[e.Commit]
	c.Acked = min(c.Acked, e.Acked)
	l.noteEvent(c.Transaction, e.Returned)
	for k := range i.events {
		if old := &i.events[k]; old.Commit == e.Commit && old.First == e.First {
			old.Acked, old.Returned = e.Acked, e.Returned
		}
	}
}

func (l *Log) redisDownAt(t Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.outages, func(o outage) bool {
		return o.node == redisOutage && o.start <= t && t < o.end
	})
}

// RedisDown records that Redis is down until the returned function is called.
func (l *Log) RedisDown() (up func()) { return l.NodeDown(redisOutage) }

// NodeDown records that a node does not answer until the returned function is called. Requests
// that wait for an answer may fail, too.
func (l *Log) NodeDown(node int) (up func()) {
	return l.addOutage(outage{node: node, start: l.Now()})
}

// NodeDrained records that a node has taken no requests since a time, until the returned
// function is called. It must answer all earlier requests.
func (l *Log) NodeDrained(node int, since Time) (up func()) {
	return l.addOutage(outage{node: node, start: since, drained: true})
}

func (l *Log) addOutage(o outage) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := len(l.outages)
	o.end = Never
	l.outages = append(l.outages, o)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.outages[at].end = l.Now()
	}
}

// maxTransit is the longest time until a sent request reaches its node.
const maxTransit = 50 * time.Millisecond

// WasDown reports whether a read may have failed because its node was out of service.
func (l *Log) WasDown(r *Read) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.outages, func(o outage) bool {
		arrived := r.Done
		if o.drained {
			arrived = r.Sent + maxTransit
		}
		return o.node == int(r.Node) && o.start <= arrived && r.Sent <= o.end
	})
}

// Begin records a fault that lasts until the returned function is called.
func (l *Log) Begin(f Fault) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := len(l.faults)
	f.Start, f.End = l.Now(), Never
	l.faults = append(l.faults, f)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.faults[at].End = l.Now()
	}
}

// Faults returns all faults in the order of their starts.
func (l *Log) Faults() []Fault {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.faults)
}

// NoLoss reports whether no fault can have lost an event from one time to another.
func (l *Log) NoLoss(from, to Time) bool {
	return !l.hasFault(func(f Fault) bool { return f.Loses && f.overlaps(from, to) })
}

// NoFaults reports whether no fault was active from one time to another.
func (l *Log) NoFaults(from, to Time) bool {
	return !l.hasFault(func(f Fault) bool { return f.overlaps(from, to) })
}

// Undisturbed reports whether a late origin was the only fault from one time to another.
func (l *Log) Undisturbed(from, to Time) bool {
	return !l.hasFault(func(f Fault) bool { return (f.Loses || !f.Late) && f.overlaps(from, to) })
}

// OriginRecovery is how long reads may fail after a fault of the origin. The node probes a path
// that has failed within ten seconds with one read, and does not send the others.
const OriginRecovery = 10 * time.Second

// OriginWorked reports whether all nodes could read the origin from one time to another.
func (l *Log) OriginWorked(from, to Time) bool {
	return !l.hasFault(func(f Fault) bool { return f.Origin && f.overlaps(from-OriginRecovery, to) })
}

// LongWait is half of origin.timeout. A read may have to wait twice: for its connection, and for
// its response.
const LongWait = time.Second

// wait is a time in which a node got no response from the origin.
type wait struct{ start, end Time }

// OriginSlow records that a node has been without a response of the origin for so long that a read
// may time out. That needs no fault: a lock, a busy machine, or the node's own queue is enough.
func (l *Log) OriginSlow(waited time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.Now()
	l.waits = append(l.waits, wait{now - waited, now})
}

// OriginMaySeemDown reports whether a node had a reason to do without the origin at any time from
// one time to another: a fault of the origin, or a call of [Log.OriginSlow].
func (l *Log) OriginMaySeemDown(from, to Time) bool {
	return !l.OriginWorked(from, to) || l.OriginWasSlow(from-OriginRecovery, to)
}

// OriginWasSlow reports whether a wait of [Log.OriginSlow] lasted into the given time.
func (l *Log) OriginWasSlow(from, to Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.waits, func(w wait) bool { return w.start <= to && from <= w.end })
}

func (l *Log) hasFault(match func(Fault) bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.faults, match)
}

// readsPerBlock is the size of a block. One long list would have to move when it grows, and the
// whole process waits while Go copies hundreds of megabytes.
const readsPerBlock = 1 << 16

// Append adds completed reads.
func (l *Log) Append(reads []Read) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(reads) > 0 {
		last := len(l.reads) - 1
		if last < 0 || len(l.reads[last]) == readsPerBlock {
			l.reads = append(l.reads, make([]Read, 0, readsPerBlock))
			last++
		}
		n := min(len(reads), readsPerBlock-len(l.reads[last]))
		l.reads[last] = append(l.reads[last], reads[:n]...)
		reads = reads[n:]
	}
}

// Len returns the number of present reads.
func (l *Log) Len() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, block := range l.reads {
		n += len(block)
	}
	return n
}

// Reads returns the present reads from an index on.
func (l *Log) Reads(from int) iter.Seq[Read] {
	l.mu.Lock()
	defer l.mu.Unlock()
	blocks := slices.Clone(l.reads[min(from/readsPerBlock, len(l.reads)):])
	return func(yield func(Read) bool) {
		skip := from % readsPerBlock
		for _, block := range blocks {
			for _, r := range block[min(skip, len(block)):] {
				if !yield(r) {
					return
				}
			}
			skip = 0
		}
	}
}
