package entitlement

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
)

const (
	// sidesInterval is how often a waiting decision looks at the sides of its disputes.
	sidesInterval = 100 * time.Millisecond
	// rewaitWithin is how long a decision may begin another wait.
	rewaitWithin = time.Second
)

// untilAgreed makes an attempt. If a verdict depends on a side, it waits briefly for agreement, and
// then makes another one. It waits again if an event has overtaken that agreement.
func (s *Service) untilAgreed(ctx context.Context, q *Question, mayForward bool) (Decision, error) {
	bounds := q.Bounds.WithBothSides()
	if mayForward && !s.dispatcher.IsLocal(q.Tenant) {
		bounds = bounds.ForManyReads(new(atomic.Bool))
	}
	source := s.reader(ctx, bounds, mayForward)
	if q.onDemand != nil {
		source = s.readOnce(q.onDemand, source)
	}
	all := attempts{s, q, bounds, mayForward, source}
	last := all.betweenReloads(ctx)
	if len(last.decisive) == 0 {
		return last.decision, last.err
	}

	began := time.Now()
	decidedAt := began
	decideAgain := func() []dispatch.Input {
		last = all.betweenReloads(ctx)
		decidedAt = time.Now()
		return last.decisive
	}
	for len(last.decisive) > 0 && time.Since(began) < rewaitWithin {
		awaited := last.decisive
		// Without agreement the last attempt stands. Another would wait again if the tenant has moved.
		hasAgreed := s.followSides(ctx, *q, mayForward, awaited, decideAgain)
		if ctx.Err() != nil {
			return Decision{}, ctx.Err()
		}
		if !hasAgreed || len(last.decisive) == 0 {
			break
		}
		next := decideAgain()
		if slices.EqualFunc(next, awaited, haveSameSides) {
			break
		}
	}
	freshness := &last.decision.Freshness
	freshness.Age += time.Since(decidedAt)
	if freshness.Source == cache.SourceMemory {
		freshness.Source = cache.SourceOrigin
	}
	return last.decision, last.err
}

// followSides waits for agreement about some inputs, and reports whether there was any. The sides
// of a busy item may never be equal, so it calls decideAgain after each change. That returns the
// inputs that still matter, and none ends the wait.
func (s *Service) followSides(ctx context.Context, q Question, mayForward bool,
	inputs []dispatch.Input, decideAgain func() []dispatch.Input) (hasAgreed bool) {
	ctx, stop := context.WithCancel(ctx)
	agreed := make(chan bool, 1)
	go func() {
		defer stop()
		agreed <- awaitAgreement(ctx, q.Tenant, inputs, s.reader(ctx, q.Bounds, mayForward))
	}()

	readSides := s.reader(ctx, new(dispatch.Bounds).WithBothSides(), mayForward)
	decisive := inputs
	for len(decisive) > 0 && awaitChange(ctx, decisive, readSides) {
		decisive = decideAgain()
	}
	stop()
	return <-agreed
}

// awaitAgreement reads inputs with only one side, which waits for the origin. It reports whether
// any read has succeeded.
func awaitAgreement(ctx context.Context, tenant string, inputs []dispatch.Input,
	read readInput) bool {
	var agreed atomic.Bool
	dispatch.Parallel(ctx, tenant, len(inputs), func(i int) {
		if _, err := read(inputs[i].Key); err == nil {
			agreed.Store(true)
		}
	})
	return agreed.Load()
}

// awaitChange reports whether one of some inputs in dispute gets other sides before ctx ends.
func awaitChange(ctx context.Context, inputs []dispatch.Input, read readInput) bool {
	for {
		select {
		case <-time.After(sidesInterval):
		case <-ctx.Done():
			return false
		}
		for i := range inputs {
			now, err := read(inputs[i].Key)
			isDisputed := err == nil && now.Origin != nil // the end of a dispute is an agreement
			if isDisputed && !haveSameSides(inputs[i], dispatch.Input{Result: now}) {
				return true
			}
		}
	}
}

// haveSameSides compares two inputs in dispute. Neither an unknown side nor an absence has a value.
func haveSameSides(a, b dispatch.Input) bool {
	return bytes.Equal(a.Value, b.Value) && bytes.Equal(a.Origin.Value, b.Origin.Value) &&
		a.Origin.Unknown == b.Origin.Unknown
}
