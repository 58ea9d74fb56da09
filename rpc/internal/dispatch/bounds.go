package dispatch

import (
	"math"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// BoundedRequest is a request for one entry that limits how old the answer may be.
type BoundedRequest interface {
	GetMaxAge() *durationpb.Duration
	GetMinVersion() uint64
	GetAfter() []byte
	GetCurrent() bool
}

// Bounds limit how old an answer may be. A token limits only the reads of the entries that
// it names. The zero value has no limits.
//
// The fields have the names of [cache.ReadOptions], which says what each does in the cache.
type Bounds struct {
	maxAge     time.Duration
	minVersion uint64
	after      token
	arrival    time.Time // zero unless the request is current, or may have waited for its turn

	hasMaxAge      bool // 0 is a maximum age too
	current        bool // the caller must see its own writes, up to arrival
	decision       bool // a yes depends on the value, so it must not be known to be old
	bothSides      bool // the caller weighs both sides of a dispute, and need not wait for its end
	noActivation   bool // the user has chosen the tenant, and may have invented it
	needsProof     bool // the second try of a no: without a proof, the first no stands
	rowsUnchanged  bool // the outbox has shown no changed row, which saves that proof
	onlyPublished  bool // the no is not about a balance, so that needs no new read
	extendsSpan    bool // see [Dispatcher.Extend]
	hasOtherSource bool // the caller can ask elsewhere, and should not wait for a probe

	// The cache knows nothing of these. They choose the sources of a miss.
	library    bool // a library may decide from the answer, so it is as strict as a decision
	needsOwner bool // the hot cache must not answer
	lastResort bool // another node has a stand-in, and asks only what this one has in memory
	shared     bool // no owner has answered, and all their callers now come here; see [sharedReads]
	asksFloor  bool // see [Bounds.WithOwnersFloor]

	originFailed *atomic.Bool // see [Bounds.ForManyReads]
}

var errTokenMismatch = request.InvalidField("after", "is the token of another entry")

// ParseBounds reads the bounds of a request. It refuses a token that names none of the keys.
func ParseBounds(maxAge *durationpb.Duration, minVersion uint64, after []byte,
	keys ...request.Key) (b Bounds, err error) {
	b.minVersion = minVersion
	if maxAge != nil {
		b.hasMaxAge = true
		b.maxAge, err = request.ParseDuration("max_age", maxAge)
		if err != nil {
			return b, err
		}
	}
	if b.after, err = decodeToken(after); err != nil || len(keys) == 0 {
		return b, err
	}
	return b, b.CheckToken(keys...)
}

// ParsePeerBounds is ParseBounds for a read or a question that another node forwards.
func ParsePeerBounds(read *tenantryv1.PeerRead, keys ...request.Key) (Bounds, error) {
	maxAge := read.GetMaxAge()
	if read.GetCurrent() != nil {
		maxAge = read.GetCurrent().GetMaxAge()
	}
	b, err := ParseBounds(maxAge, read.GetMinVersion(), read.GetAfter(), keys...)
	b.decision, b.bothSides = read.GetForDecision(), read.GetBothSides()
	b.hasOtherSource = read.GetHasOtherSource()
	b.extendsSpan = read.GetCurrent().GetExtendsSpan()
	b.lastResort = read.GetLastResort()
	if waited := time.Duration(read.GetWaitedUs()) * time.Microsecond; waited > 0 {
		b.arrival = time.Now().Add(-waited)
	}
	b.SetCurrent(read.GetCurrent() != nil)
	return b, err
}

// toPeer gives a forwarded read these bounds, except for the token. It sends no time (C12).
func (b *Bounds) toPeer(read *tenantryv1.PeerRead) {
	read.MinVersion, read.ForDecision, read.BothSides = b.minVersion, b.decision, b.bothSides
	read.HasOtherSource = b.hasOtherSource
	if b.hasMaxAge {
		read.MaxAge = durationpb.New(b.maxAge)
	}
	if b.IsCurrent() {
		read.Current = &tenantryv1.PeerCurrent{MaxAge: read.GetMaxAge(), ExtendsSpan: b.extendsSpan}
	}
	mayNeedProof := b.IsCurrent() || b.decision
	if mayNeedProof && !b.arrival.IsZero() {
		waited := time.Since(b.arrival) * 9 / 10 // the other clock may run slower
		read.WaitedUs = uint32(min(waited.Microseconds(), math.MaxUint32))
	}
}

// SetArrival tells when the whole request had been read. Each proof that began later counts for it.
func (b *Bounds) SetArrival(t time.Time) { b.arrival = t }

// Arrival returns the time of [Bounds.SetArrival], or else the present time.
func (b *Bounds) Arrival() time.Time {
	if b.arrival.IsZero() {
		return time.Now()
	}
	return b.arrival
}

// SetCurrent asks for an answer that shows each change up to the arrival, if the request does.
func (b *Bounds) SetCurrent(isAsked bool) {
	if isAsked {
		b.current = true
		b.arrival = b.Arrival()
	}
}

// IsCurrent reports whether the answer must show each change up to the arrival.
func (b *Bounds) IsCurrent() bool { return b.current }

// ShowsEverything reports whether no answer from before the request counts without a new proof.
func (b *Bounds) ShowsEverything() bool { return b.IsCurrent() || (b.hasMaxAge && b.maxAge == 0) }

// ForConfirmation returns the bounds for a second try that is current. At a node that has the
// tenant, it fails without a proof.
func (b *Bounds) ForConfirmation(arrival time.Time) Bounds {
	second := *b
	second.current = true
	second.arrival = arrival
	second.needsProof = true
	return second
}

// OnlyPublished returns the bounds for a second try that needs no new read of a balance.
func (b *Bounds) OnlyPublished() Bounds {
	second := *b
	second.onlyPublished = true
	return second
}

// WithRowsUnchanged returns the bounds for a second try after [Dispatcher.RowsUnchanged].
func (b *Bounds) WithRowsUnchanged() Bounds {
	second := *b
	second.rowsUnchanged = true
	return second
}

// CheckToken refuses a token that names none of the keys.
func (b *Bounds) CheckToken(keys ...request.Key) error {
	if !b.HasToken() {
		return nil
	}
	for _, k := range keys {
		if b.after.lookup(k) != nil {
			return nil
		}
	}
	return errTokenMismatch
}

// ForDecision returns the bounds for the inputs of a decision; see [cache.ReadOptions].
func (b *Bounds) ForDecision() Bounds {
	strict := *b
	strict.decision = true
	return strict
}

// WithBothSides returns the bounds for a decision that checks [cache.Answer.Origin].
func (b *Bounds) WithBothSides() Bounds {
	both := *b
	both.bothSides = true
	return both
}

// ForLibrary returns the bounds for a client that may decide from a FRESH answer.
func (b *Bounds) ForLibrary() Bounds {
	strict := *b
	strict.library = true
	return strict
}

// WithoutCopy returns the bounds for a client that learns of changes from another feed than the hot
// cache does. A copy may lack a change that the client has heard of.
func (b *Bounds) WithoutCopy() Bounds {
	direct := *b
	direct.needsOwner = true
	return direct
}

// WithoutActivation returns the bounds for a read that activates no tenant on this node.
func (b *Bounds) WithoutActivation() Bounds {
	passive := *b
	passive.noActivation = true
	return passive
}

// ForManyReads returns the bounds for one of several reads of a request. They share a flag, so that
// the request waits only once for an origin that fails this node as it fails the owners.
func (b *Bounds) ForManyReads(originFailed *atomic.Bool) Bounds {
	one := *b
	one.originFailed = originFailed
	return one
}

// AfterOwners returns the bounds for the reads that replace the answer of an owner.
func (b *Bounds) AfterOwners() Bounds {
	after := *b
	after.shared = true
	return after
}

// WithOwnersFloor returns the bounds for the inputs of a decision that replaces the owners'. Their
// verdict or error names no versions, so each input that this node reads itself asks for its floor.
func (b *Bounds) WithOwnersFloor() Bounds {
	with := *b
	with.asksFloor = true
	return with
}

// LimitsAge reports whether the client asks for more than a FRESH answer.
func (b *Bounds) LimitsAge() bool {
	return b.hasMaxAge || b.minVersion > 0 || b.HasToken() || b.IsCurrent()
}

// HasToken reports whether the request had a token.
func (b *Bounds) HasToken() bool { return len(b.after.states) > 0 }

// readOptions returns the bounds of a read as the cache of this node takes them.
func (f *finder) readOptions(k request.Key, b Bounds) (opts cache.ReadOptions, err error) {
	opts.MaxAge, opts.HasMaxAge, opts.MinVersion = b.maxAge, b.hasMaxAge, b.minVersion
	opts.Decision, opts.BothSides = b.decision, b.bothSides
	opts.NoActivation = b.noActivation
	if b.current {
		opts.Current = b.arrival
	}
	opts.NeedsProof = b.needsProof
	opts.RowsUnchanged = b.rowsUnchanged
	opts.OnlyPublished = b.onlyPublished
	opts.ExtendsSpan = b.extendsSpan
	opts.HasOtherSource = b.hasOtherSource
	if s := b.after.lookup(k); s != nil {
		err = s.applyTo(f.processID, f.node.Now(), &opts)
	}
	return opts, err
}
