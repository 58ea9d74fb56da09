package session

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

const (
	// inputsPatience is how long a result waits for the inputs, which save the next round trip.
	inputsPatience = 5 * time.Millisecond
	// A client that keeps missing may have lost its inputs. It gets them again after this many reads
	// and this time, so they cost less than the reads.
	refillReads, refillTime = 16, time.Minute
	// digestsPerCopy limits a renewal by the copies that it may prolong. Beyond it, reads are cheaper.
	digestsPerCopy = 2048
)

// refill says when a client gets all inputs of a tenant.
type refill struct {
	last  time.Time // zero: at the next read
	reads int       // since then
	// answered is nil unless the read with readID has asked, and the inputs may still come.
	answered chan struct{}
	readID   uint64
}

// claimInputs counts a read, and reports whether it must ask for the inputs.
func (s *session) claimInputs(r *read) bool {
	if r.follower == nil || !r.GetAllInputs() || s.rules.Load() < decision.Rules {
		return false
	}
	s.cfg.Feeds.Lock()
	defer s.cfg.Feeds.Unlock()
	state := &r.follower.refill
	state.reads++
	keepsMissing := state.reads >= refillReads && r.start.Sub(state.last) >= refillTime
	if !state.last.IsZero() && !keepsMissing {
		return false
	}
	state.last, state.reads = r.start, 0
	return true
}

// askInputs asks the feed for the inputs, if the read must. Await waits briefly for them.
func (r *read) askInputs() (await func(context.Context)) {
	if !r.asksInputs {
		return func(context.Context) {}
	}
	f := r.follower
	f.session.cfg.Feeds.Lock()
	defer f.session.cfg.Feeds.Unlock()
	asked := time.Now()
	if !f.feed.AskInputs(asked) {
		f.refill.last = time.Time{}
		return func(context.Context) {}
	}
	answered := make(chan struct{}, 1)
	f.refill.answered, f.refill.readID = answered, r.GetId()
	return func(ctx context.Context) {
		select {
		case <-answered:
		case <-time.After(inputsPatience - time.Since(asked)):
		case <-ctx.Done():
		}
	}
}

// Inputs implements [feed.Keeper].
func (f *follower) Inputs(copies []*tenantryv1.SessionCopy, at time.Time) {
	if f.refill.answered == nil {
		return
	}
	wakeup.Poke(f.refill.answered)
	if len(copies) == 0 {
		return
	}
	f.refill.answered = nil
	m := &tenantryv1.SessionInputs{Tenant: f.tenant, ReadId: f.refill.readID}
	var longest uint32
	for _, c := range copies {
		age, keep := pass(f.session.ponged.Sub(at), c.AgeMs, c.KeepMs)
		longest = max(longest, keep)
		m.Copies = append(m.Copies, &tenantryv1.SessionCopy{
			Kind: c.Kind, Key: c.Key, Value: c.Value, Version: c.Version, Token: c.Token,
			Digest: c.Digest, AgeMs: age, KeepMs: keep,
		})
	}
	if f.offer(&tenantryv1.SessionEvent{What: &tenantryv1.SessionEvent_Inputs{Inputs: m}}, longest) {
		f.copies += len(copies)
		f.session.inputs.Inc()
	}
}

// Renew implements [feed.Keeper].
func (f *follower) Renew(shared *tenantryv1.SessionRenewal, at time.Time) {
	if !f.session.takesRenewals.Load() || len(shared.Digests) > f.copies*digestsPerCopy {
		return
	}
	m := &tenantryv1.SessionRenewal{
		Tenant: f.tenant, Digests: shared.Digests,
		AgesMs: make([]uint32, len(shared.Digests)), KeepMs: make([]uint32, len(shared.Digests)),
	}
	shift := f.session.ponged.Sub(at)
	for i := range m.Digests {
		m.AgesMs[i], m.KeepMs[i] = pass(shift, shared.AgesMs[i], shared.KeepMs[i])
	}
	e := &tenantryv1.SessionEvent{What: &tenantryv1.SessionEvent_Renewal{Renewal: m}}
	if f.offer(e, slices.Max(m.GetKeepMs())) {
		f.session.renewals.Inc()
	}
}

// pass returns the age and the rest of a copy's life after some time, which may be negative. It
// rounds against the copy.
func pass(d time.Duration, ageMs, keepMs uint32) (age, keep uint32) {
	clamp := func(ms int64) uint32 { return uint32(min(max(0, ms), math.MaxUint32)) }
	passed := d.Milliseconds() + 1
	return clamp(int64(ageMs) + passed), clamp(int64(keepMs) - passed)
}

// offer queues an event that lets the client keep copies, unless the client is behind. Such events
// only save reads, so they must not take the room of drops.
func (f *follower) offer(e *tenantryv1.SessionEvent, keepMs uint32) bool {
	if keepMs == 0 || f.session.ponged.IsZero() || !f.session.out.hasRoomToSpare(e.SizeVT()) {
		return false
	}
	f.muted = false
	f.extend(f.session.ponged.Add(time.Duration(keepMs) * time.Millisecond))
	f.session.out.add(e, nil)
	f.session.out.flushSoon()
	return true
}
