package cache

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/due"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// There are two questions about doubts, and each has its own counter:
//
//   - Is a value that was verified then still current? Compare the generation of its store.
//     Entries, lists, and the results of reads carry it. A doubt of another kind leaves it alone.
//   - Was there no doubt at all since then? Compare [Tenant.Generation]. Fences, histories, and
//     audits ask this.

// freshness decides how far the entries of a store can be trusted (C0, C9).
type freshness struct {
	bus    *BusState
	doubts atomic.Uint32 // the store's half of the generation

	optionalEvents bool // of the kind
	isFilled       bool // since doubts last rose; guarded by the tenant's mutex

	doubtedAt atomic.Int64 // when doubts last rose, as an instant
}

func (f *freshness) now() instant { return f.bus.clock.Now() }

func (f *freshness) bound() time.Duration { return f.bus.cfg.Bound }

// generation returns the store's current generation.
func (f *freshness) generation() generation {
	return generation(f.bus.generation.Load())<<32 | generation(f.doubts.Load())
}

// generationStart returns when the current generation began.
func (f *freshness) generationStart() instant {
	return instant(max(f.doubtedAt.Load(), f.bus.doubtedAt.Load()))
}

// hadDoubt reports whether the generation began with a doubt, and not with the activation.
// After an overflow, only the connection has a new generation.
func (f *freshness) hadDoubt() bool {
	return f.doubts.Load() > 1 || f.bus.doubtedAt.Load() > f.doubtedAt.Load()
}

// isFollowed reports whether events would keep a value current that is read now.
func (f *freshness) isFollowed() bool {
	return f.isProven(f.generation(), f.bus.lastProof(), f.now())
}

// isProven reports whether the bus proves that a value verified in generation g is current (C0 a).
// The caller must load the proof before the value, and read the clock after it. Otherwise:
//
//  1. The reader loads a value, while the bus is stalled.
//  2. The bus goes on. An event replaces the value, and a new proof arrives.
//  3. The reader loads that proof, and calls the old value FRESH.
func (f *freshness) isProven(g generation, proof, now instant) bool {
	return g.Started() && g == f.generation() && now.Sub(proof) <= f.bus.cfg.ProofTTL
}

// isKnownCurrent reports whether an entry is FRESH or PROVISIONAL and satisfies the options. The
// entry may be nil. It needs no lock.
func (s *store) isKnownCurrent(e *entry, o *ReadOptions, proof, now instant) bool {
	if !e.IsValid() || !o.acceptEntry(e, now) {
		return false
	}
	if e.Next != due.None && now >= s.overdueAt(e) { // most entries need no call
		return false
	}
	if e.State.HasTwoSides() && o.Decision { // it needs the other side too
		return false
	}
	return s.isVerified(e, o, proof, now)
}

// isVerified reports whether the bus (C0 a) or a recent origin read (C0 b) stands behind an entry.
func (s *store) isVerified(e *entry, o *ReadOptions, proof, now instant) bool {
	if o.wantsCurrent() && !s.isCurrentFor(e, o) {
		return false
	}
	if now >= e.Expires {
		return false
	}
	if s.isProven(e.Generation, proof, now) {
		return true
	}
	isRecent := e.Source != table.FromEvent && now.Sub(e.Verified) <= s.bound()
	return isRecent && !s.predatesChange(e.Verified, e.Generation)
}

// overdueAt returns when the check of an entry is one bound late, which ends the trust in it (C4).
// For all other reads, the entry simply expires.
func (f *freshness) overdueAt(e *entry) instant {
	if !e.Next.IsCheck() || e.Next == due.Expiry {
		return clock.End
	}
	return e.Due().Add(f.bound())
}

// staleLimits say which STALE values a read accepts (C9).
type staleLimits struct {
	maxStale time.Duration // since the value was last known to be current
	knownOld bool          // also after an event has announced a change
}

func (c *Cache) staleLimits(k *Kind, o *ReadOptions) staleLimits {
	if k.Class == Critical || !o.Decision {
		return staleLimits{maxStale: k.MaxStale, knownOld: k.Class != Critical}
	}
	return staleLimits{maxStale: min(k.MaxStale, c.kinds.Load().criticalStale)}
}

// canServeStale reports whether an entry may be served as STALE. Callers hold the tenant's mutex.
func (s *store) canServeStale(l staleLimits, e *entry, now instant) bool {
	switch {
	case e.State == table.Stub, s.isVoid(e):
		return false
	case !e.IsValid(): // later proofs do not apply to this value
		return l.knownOld && now.Sub(e.Verified) <= l.maxStale
	}
	return now.Sub(s.lastKnownRight(e)) <= l.maxStale
}

// BusState is the state of one bus connection: a generation, which every doubt raises, and the
// newest proof. All tenants of the connection share it, so one increment puts all of them in doubt.
type BusState struct {
	cfg        *Config
	clock      clock.Clock
	generation atomic.Uint32
	proof      atomic.Int64 // an instant; 0 without a proof
	doubtedAt  atomic.Int64 // an instant

	mu      sync.Mutex
	past    *pastGenerations // the pointer keeps BusState comparable
	doubted chan struct{}    // closed at the next doubt
}

// NewBusState returns the state of a new connection, in its first generation and without a proof.
func (c *Cache) NewBusState() *BusState {
	b := &BusState{cfg: &c.cfg, clock: c.clock, doubted: make(chan struct{})}
	b.past = new(pastGenerations)
	b.generation.Store(1)
	return b
}

// Doubt raises the generation and drops the proof. All values that were verified before are no
// longer known to be current (C5).
func (b *BusState) Doubt() {
	b.mu.Lock()
	defer b.mu.Unlock()
	g := b.generation.Load()
	if proof := b.lastProof(); proof != 0 {
		b.past.add(pastGeneration{generation(g) << 32, proof}, busGenerations)
	}
	b.doubtedAt.Store(int64(b.clock.Now()))
	b.generation.Store(g + 1)
	b.proof.Store(0)
	close(b.doubted)
	b.doubted = make(chan struct{})
}

// Doubted returns a channel that is closed at the next doubt.
func (b *BusState) Doubted() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.doubted
}

// Prove records that every message sent on the connection up to the given time has been handled. A
// proof that is older than the newest one has no effect.
func (b *BusState) Prove(sent time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := int64(b.clock.Earliest(sent)); p > b.proof.Load() {
		b.proof.Store(p)
	}
}

// lastProof returns the newest proof, or 0 without one.
func (b *BusState) lastProof() instant { return instant(b.proof.Load()) }

// ProveCommits records that every change of a relayed kind that was committed before the given time
// has been applied, or has caused a doubt of its kind.
//
// Those kinds share one [BusState], whose generation never rises (C14). After a lost connection,
// the caller uses [Tenant.DoubtKinds] on the tenants that have changed, before the next proof.
func (c *Cache) ProveCommits(before time.Time) { c.commits.Prove(before) }

// LacksCommitProof reports whether the cache has relayed kinds, and no valid proof for them.
func (c *Cache) LacksCommitProof() bool {
	proof := c.commits.lastProof()
	isValid := proof != 0 && c.clock.Now().Sub(proof) <= c.cfg.ProofTTL
	return !isValid && c.kinds.Load().anyRelayed
}
