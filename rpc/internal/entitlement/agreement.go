package entitlement

import (
	"bytes"
	"context"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
)

// sidesInterval is how often a waiting decision looks at the sides of its disputes.
const sidesInterval = 100 * time.Millisecond

// untilAgreed runs an attempt. If a verdict depends on a side, it waits briefly for agreement, and
// then runs another one. The sides of a busy item may never be equal, so each change of a side gets
// an attempt too. Otherwise the last one stands, because another would wait again if the tenant has
// moved. The attempts set the freshness.
func (s *Service) untilAgreed(ctx context.Context, q *Question, mayForward bool,
	freshness *dispatch.CombinedFreshness, run func(*attempt) error) error {
	source := s.reader(ctx, q.Bounds.WithBothSides(), mayForward)
	if q.onDemand != nil {
		source = s.readOnce(q.onDemand, source)
	}
	last, err := s.betweenReloads(source, run)
	if len(last.decisive) == 0 {
		return err
	}
	decidedAt := time.Now()

	waiting, stopWaiting := context.WithCancel(ctx)
	agreed := make(chan bool, 1)
	tenant := q.Tenant
	disputed := last.decisive
	readAgreed := s.reader(waiting, q.Bounds, mayForward)
	go func() {
		defer stopWaiting()
		agreed <- awaitAgreement(waiting, tenant, disputed, readAgreed)
	}()

	readSides := s.reader(waiting, new(dispatch.Bounds).WithBothSides(), mayForward)
	for len(last.decisive) > 0 && awaitChange(waiting, last.decisive, readSides) {
		last, err = s.betweenReloads(source, run)
		decidedAt = time.Now()
	}
	stopWaiting()
	hasAgreed := <-agreed

	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case hasAgreed && len(last.decisive) > 0:
		_, err = s.betweenReloads(source, run)
	default:
		freshness.Age += time.Since(decidedAt)
	}
	if freshness.Source == cache.SourceMemory {
		freshness.Source = cache.SourceOrigin
	}
	return err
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
			before := &inputs[i]
			now, err := read(before.Key)
			if err != nil || now.Origin == nil { // the end of a dispute is an agreement
				continue
			}
			if !bytes.Equal(now.Value, before.Value) || !bytes.Equal(now.Origin.Value, before.Origin.Value) {
				return true
			}
		}
	}
}
