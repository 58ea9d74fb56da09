package dispatch

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/wakeup"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
)

// This file reads an input again, so that its span overlaps with the others (C15).

// Now returns the time on the clock of spans.
func (d *Dispatcher) Now() time.Duration { return d.node.Now() }

// TimeOf converts an instant of a span. The result is never too early.
func (d *Dispatcher) TimeOf(instant time.Duration) time.Time {
	ahead := instant - d.node.Now()
	return time.Now().Add(ahead)
}

// localSpan returns the span of another node's answer on the clock of this one.
func (f *finder) localSpan(a *peers.Answer) cache.Span {
	if a.Span == (cache.Span{}) {
		return a.Span
	}
	now := f.node.Now()
	return peers.LocalSpan(a.Span, now-time.Since(a.Sent), now)
}

// Extend reads an input once more, late enough to reach a span. A value that is the same in both
// readings has held in between. After a proof, the second one comes from memory. Without a proof it
// comes from the origin, so a relay that is behind costs reads, and no errors.
func (d *Dispatcher) Extend(ctx context.Context, first *Input, target cache.Span, b Bounds,
	mayForward bool) (Result, error) {
	// The start of a span is rounded up to a millisecond.
	if err := wakeup.Sleep(ctx, target.Since-d.node.Now()); err != nil {
		return Result{}, err
	}
	strict := b
	strict.extendsSpan, strict.rowsUnchanged = true, false
	strict.needsProof = !d.HasTenant(first.Key.Tenant) // such a node shares these reads
	now := d.node.Now()
	var shown cache.Span
	if target.Settles > now { // no proof can show yet that a service has published its whole commit
		strict.hasMaxAge, strict.maxAge, strict.arrival = true, 0, time.Now()
		shown.Read = now
	} else {
		strict.current, strict.arrival = true, d.TimeOf(target.Settles)
		shown.Proven = target.Settles
	}
	if b.current && b.arrival.After(strict.arrival) {
		strict.arrival = b.arrival
	}

	res, err := d.ReadInput(ctx, first.Key, strict, mayForward)
	if err != nil {
		return d.standIn(ctx, first.Result, b, err)
	}
	res.isCurrent = first.isCurrent
	if first.Source == cache.SourceOrigin {
		res.Source = cache.SourceOrigin
	}
	hasHeld := isSame(sideOf(&res.Answer), sideOf(&first.Answer)) && res.Version == first.Version
	if hasHeld && first.Origin == nil && first.Settles <= res.Settles {
		res.Since, res.Settles, res.Earlier = first.Since, first.Settles, first.Earlier
	}
	res.Read, res.Proven = max(res.Read, shown.Read), max(res.Proven, shown.Proven)
	return res, nil
}

// standIn returns the first reading of an input in place of a second one that has failed (C9).
func (d *Dispatcher) standIn(ctx context.Context, first Result, b Bounds,
	err error) (Result, error) {
	if ctx.Err() != nil || b.LimitsAge() || !request.IsOriginUnavailable(err) {
		return Result{}, err
	}
	first.StandsIn, first.State = true, cache.Stale
	if d.node.HasGrace() {
		first.State = cache.Provisional
	}
	return first, nil
}
