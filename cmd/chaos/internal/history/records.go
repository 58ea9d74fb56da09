package history

import (
	"math"
	"sync"
	"time"
)

// Time is the time since the run began.
type Time = time.Duration

// Never is later than any other time. Differences with it do not overflow.
const Never = Time(math.MaxInt64 / 4)

// Kind is a kind of data and its promised times.
type Kind struct {
	Name     string
	Critical bool
	TTL      time.Duration
	MaxStale time.Duration
	// NegativeTTL is the TTL of an absence.
	NegativeTTL time.Duration
	// Published marks a reference kind whose events have values and versions.
	Published bool
}

// Entry is a view of an item, which clients read by its kind and key. A change of the item
// changes all of its views.
type Entry struct {
	Item int
	Kind int
	Key  string
}

// Commit is a state of an item at the origin.
type Commit struct {
	// The transaction begins at Begun and commits at At. The origin shows the state from Visible on.
	// Its HTTP cache may show older ones until Settled. Without [Delays], all are equal.
	Begun, At, Visible, Settled Time
	// Number is unique in the run and starts at 1. The value contains it, so that an answer
	// identifies its commit.
	Number uint32
	// Version is the version in the document; 0 without one.
	Version uint64
	// Absent means that the item does not exist.
	Absent bool
	// Acked is when Redis first acknowledged an event of this commit. An event that was first
	// sent while Redis was down counts from that attempt. Never without an acknowledgment.
	Acked Time
	// SQL means that PostgreSQL got COMMIT after Begun, and answered before At. All other times equal
	// At, which is Never until then. After [Log.Restored], two commits have the same Number.
	SQL bool
	// Transaction is the same for the commits that the origin made at one instant. It starts at 1.
	Transaction uint32
	// RolledBack means that only an event carried the state. The state before it follows at once, with
	// its old Number.
	RolledBack bool
	// FirstRead is when an HTTP origin first showed the state to a request without a validator; Never
	// until then.
	FirstRead Time
}

// Since returns the earliest time at which the commit may have taken effect.
func (c Commit) Since() Time {
	if c.SQL {
		return c.Begun
	}
	return c.At
}

// Late reports whether a read that follows the commit's event may return an older state.
func (c Commit) Late() bool { return !c.SQL && c.Settled > c.Begun }

// Lag returns the time for which the origin hides a change that writers have published.
func (c Commit) Lag() time.Duration {
	if c.SQL {
		return 0
	}
	return c.Visible - c.Begun
}

// Delays separate a change from the reads that see it.
type Delays struct {
	Transaction, Lag time.Duration
	CacheUntil       Time
}

// ShortLag returns the longest lag of the origin under which the promise holds unchanged.
func ShortLag(bound time.Duration) time.Duration { return min(2*time.Second, bound/2) }

// Event is a published event, acknowledged or not.
type Event struct {
	Commit       int // index of the announced commit
	First, Acked Time
	// Returned is the time of the acknowledgment, even if Redis was down at first.
	Returned Time
	// Sets means that the event carries the whole value or announces a deletion.
	Sets bool
	// Versioned means that the event carries the version, if the item has one.
	Versioned bool
	Text      string // for people
}

// Item is a piece of a tenant's data that changes as a whole.
type Item struct {
	Tenant, Name string

	mu      sync.Mutex
	commits []Commit
	events  []Event
}

// Current returns the newest state, unless PostgreSQL is still committing it.
func (i *Item) Current() Commit { return i.Shown(Never - 1) }

// Shown returns the state that the origin showed at a time.
func (i *Item) Shown(at Time) Commit {
	i.mu.Lock()
	defer i.mu.Unlock()
	return *i.shown(at)
}

// ShowFirst is like Shown for a reader who may have no earlier state. See [Commit.FirstRead].
func (i *Item) ShowFirst(at Time) Commit {
	i.mu.Lock()
	defer i.mu.Unlock()
	c := i.shown(at)
	c.FirstRead = min(c.FirstRead, at)
	return *c
}

func (i *Item) shown(at Time) *Commit {
	n := len(i.commits) - 1
	for n > 0 && i.commits[n].Visible > at {
		n--
	}
	return &i.commits[n]
}

// View calls see with the recorded commits and events. It must not keep the slices.
func (i *Item) View(see func(commits []Commit, events []Event)) {
	i.mu.Lock()
	defer i.mu.Unlock()
	see(i.commits, i.events)
}

// Result is the outcome of a read.
type Result uint8

// The outcomes of reads.
const (
	Value Result = iota
	Absent
	Unavailable
	Timeout
	Unreachable // no connection, or it broke
	Limited
	Malformed  // not a value of the kind
	Unexpected // an error code that the request does not justify
)

// String returns the name for tables.
func (r Result) String() string {
	return [...]string{
		"value", "absent", "unavailable", "timeout", "unreachable", "limited", "malformed", "unexpected",
	}[r]
}

// State is the freshness of an answer.
type State uint8

// The states of answers.
const (
	NoState State = iota
	Fresh
	Provisional
	Stale
)

// String returns the name for tables.
func (s State) String() string { return [...]string{"-", "fresh", "provisional", "stale"}[s] }

// Source is where the node got an answer. REST answers do not contain it.
type Source uint8

// The sources of answers.
const (
	NoSource Source = iota
	SourceMemory
	SourceEvent
	SourcePeer
	SourceOrigin
	SourceNear // a copy in a library
)

// String returns the name for tables.
func (s Source) String() string {
	return [...]string{"-", "memory", "event", "peer", "origin", "near"}[s]
}

// Protocol is the protocol of a read.
type Protocol uint8

// The protocols.
const (
	REST Protocol = iota
	Connect
	GRPC
	Batch // BatchGet over Connect

	// GoRedis and the following read through near caches, which keep copies.
	GoRedis
	Rueidis
	Events // server-sent events, and REST
	Watch  // Watch and Get over Connect

	// Gateway is forward authentication, as a reverse proxy uses it.
	Gateway
	// RESP is the Redis protocol without a near cache. Only a value of TENANTRY.GET has a state.
	RESP

	// GoLibrary and TypeScript are the client libraries. They choose the node themselves.
	GoLibrary
	TypeScript
)

// Libraries returns the protocols of the client libraries.
func Libraries() []Protocol { return []Protocol{GoLibrary, TypeScript} }

// IsLibrary reports whether the protocol is one of [Libraries].
func (p Protocol) IsLibrary() bool { return p >= GoLibrary }

// NearCaches returns the protocols of the near caches.
func NearCaches() []Protocol { return []Protocol{GoRedis, Rueidis, Events, Watch} }

// String returns the name for tables.
func (p Protocol) String() string {
	return [...]string{
		"rest", "connect", "grpc", "batch", "go-redis", "rueidis", "events", "watch", "gateway",
		"resp", "go", "typescript",
	}[p]
}

// Redis clients do not know whether their connection is frozen or dead, and answer with copies
// until they notice. go-redis does not look at idle connections, but reads a copy again after some
// time. rueidis sends a PING if nothing has arrived between two looks.
const (
	GoRedisMaxStaleness = 2 * time.Second
	RueidisInterval     = 300 * time.Millisecond
	RueidisTimeout      = 700 * time.Millisecond
)

// Slack returns the time that a near cache needs to notice a frozen or dead connection. Its copies
// may be that much older than other answers. Watches and libraries need proofs, and get no slack.
func (p Protocol) Slack() time.Duration {
	switch p {
	case GoRedis:
		return GoRedisMaxStaleness
	case Rueidis:
		return 2*RueidisInterval + RueidisTimeout
	default:
		return 0
	}
}

// NoMaxAge is the MaxAge of a read without one.
const NoMaxAge = time.Duration(-1)

// Read is one read of one entry. It is small, because a run has millions.
type Read struct {
	Sent, Done Time
	// MaxAge is part of the request. Age is part of the answer: the upper limit of the time
	// since the value was verified.
	MaxAge, Age time.Duration
	// MinVersion is part of the request, Version part of the answer; 0 means none.
	MinVersion, Version uint32
	// After is the commit of the answer whose token the request contained; 0 without a token.
	After    uint32
	Entry    int32
	Number   uint32 // of the answered commit; 0 without a value
	Result   Result
	State    State
	Source   Source
	Protocol Protocol
	// Node is the index of the node that got the request. By is the number of the node that
	// answered, from 1; 0 if it is unknown.
	Node, By uint8
	Error    uint16 // see [Log.ErrorOf]; 0 without one
	// Copies is the number of equal reads of a copy that this one, the last, stands for; 0 if a node
	// answered.
	Copies uint32
	// Decision is the number of a decision, see [Log.DecisionOf]; 0 for the read of one entry.
	Decision uint32
	// Definitions has the definition of each cost and balance in the answer.
	Definitions Definitions
	// Current is part of the request. SaysCurrent is part of the answer, also of a confirmed no.
	Current, SaysCurrent bool
	// AfterGrant marks a decision right after a commit, at a node that confirmed each no meanwhile.
	AfterGrant bool
	// KnowsReplicas marks a call of a library that has the address of each replica.
	KnowsReplicas bool
	// Hot marks one of the extra reads that keep a few tenants in the hot caches.
	Hot bool
}

// IsCurrent reports whether the answer must be current.
func (r *Read) IsCurrent() bool { return r.Current || r.SaysCurrent }

// Answered reports whether the answer is a value or an absence.
func (r *Read) Answered() bool { return r.Result == Value || r.Result == Absent }

// IndexIn returns the index of the answered commit, or -1. If a failover or a rollback brought it
// back before the answer, that is the index of its return.
func (r *Read) IndexIn(commits []Commit) int {
	index := -1
	for i := range commits {
		if commits[i].Number == r.Number && (index < 0 || commits[i].Begun <= r.Done) {
			index = i
		}
	}
	return index
}

// Unconstrained reports whether the request had no max_age, min_version, after, or current.
func (r *Read) Unconstrained() bool {
	return r.MaxAge == NoMaxAge && r.MinVersion == 0 && r.After == 0 && !r.Current
}
