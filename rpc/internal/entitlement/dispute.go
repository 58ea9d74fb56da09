package entitlement

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// While an event and the origin disagree about an input, a decision says yes only if both would
// (C3). If they lead to different verdicts, it waits briefly for them to agree. Then it says no,
// which is not FRESH. The libraries decide only from FRESH inputs, so they ask a node in a dispute.

// maxVerdicts limits the combinations of sides that one decision tries: six inputs in dispute.
const maxVerdicts = 64

// decideFunc decides with the inputs that it gets from read.
type decideFunc func(read readInput) (Decision, error)

// attempt is one run of the decisions of a request.
type attempt struct {
	source   readInput     // returns both sides of an input in dispute
	decisive []request.Key // inputs whose sides lead to different verdicts
}

// weigh runs decide once, or for each side of the inputs in dispute.
func (a *attempt) weigh(source readInput, decide decideFunc) (Decision, error) {
	both := sides{attempt: a, source: source, decide: decide}
	return both.weigh(0)
}

// untilAgreed runs an attempt. If a verdict depends on a side, it waits briefly for agreement, and
// then runs a second one. Without any agreement the first one stands, because another would wait
// again if the tenant has moved. The attempts set the freshness.
func (s *Service) untilAgreed(ctx context.Context, q *Question, mayForward bool,
	freshness *dispatch.CombinedFreshness, run func(*attempt) error) error {
	source := s.reader(ctx, q.Bounds.WithBothSides(), mayForward)
	if q.onDemand != nil {
		source = s.readOnce(q.onDemand, source)
	}
	first, err := s.betweenReloads(source, run)
	if len(first.decisive) == 0 {
		return err
	}
	var agreed atomic.Bool
	awaitAgreement, began := s.reader(ctx, q.Bounds, mayForward), time.Now()
	dispatch.Parallel(ctx, q.Tenant, len(first.decisive), func(i int) {
		if _, err := awaitAgreement(first.decisive[i]); err == nil {
			agreed.Store(true)
		}
	})
	if err := ctx.Err(); err != nil {
		return err
	}
	if agreed.Load() {
		_, err = s.betweenReloads(source, run)
	} else {
		freshness.Age += time.Since(began)
	}
	if freshness.Source == cache.SourceMemory {
		freshness.Source = cache.SourceOrigin
	}
	return err
}

// betweenReloads repeats an attempt that a reload has interrupted. Its settings and inputs may
// come from two configurations, and lead to a verdict that neither would give.
func (s *Service) betweenReloads(source readInput, run func(*attempt) error) (*attempt, error) {
	for {
		before := s.dispatcher.Definitions().Decisions()
		a := &attempt{source: source}
		err := run(a)
		if s.dispatcher.Definitions().Decisions() == before {
			return a, err
		}
	}
}

// sides decides one question several times, and reads each input only once.
type sides struct {
	attempt  *attempt
	source   readInput
	decide   decideFunc
	verdicts int // so far

	mu     sync.Mutex
	inputs []sidedInput
}

type sidedInput struct {
	dispatch.Input

	onOriginSide bool
}

// read returns an input on its current side.
func (s *sides) read(k request.Key) (dispatch.Result, error) {
	in, ok := s.find(k)
	if !ok {
		in.Key = k
		in.Result, in.Err = s.source(k)
		s.mu.Lock()
		s.inputs = append(s.inputs, in)
		s.mu.Unlock()
	}
	if in.onOriginSide {
		in.Value, in.Absent = in.Origin.Value, in.Origin.Absent
	}
	return in.Result, in.Err
}

func (s *sides) find(k request.Key) (in sidedInput, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.inputs, func(in sidedInput) bool { return in.Key == k })
	if i < 0 {
		return in, false
	}
	return s.inputs[i], true
}

// weigh decides with all combinations of sides of the inputs from an index on. It returns the first
// no, or else an error, or else the yes of the events. One side may name inputs that the other does
// not, so the list can grow.
func (s *sides) weigh(from int) (Decision, error) {
	if s.verdicts++; s.verdicts > maxVerdicts {
		return Decision{}, cache.ErrBehind
	}
	d, err := s.decide(s.read)
	if err != nil && from == 0 {
		return d, err
	}
	wasYes := err == nil && d.Allowed()
	for i := from; i < len(s.inputs); i++ {
		if s.inputs[i].Err != nil || s.inputs[i].Origin == nil {
			continue
		}
		s.inputs[i].onOriginSide = true
		other, otherErr := s.weigh(i + 1)
		s.inputs[i].onOriginSide = false

		isYes, k := otherErr == nil && other.Allowed(), s.inputs[i].Key
		if isYes != wasYes && !slices.Contains(s.attempt.decisive, k) {
			s.attempt.decisive = append(s.attempt.decisive, k)
		}
		d, err = stricter(d, err, other, otherErr)
	}
	return d, err
}

// stricter returns the outcome of two sides together.
func stricter(a Decision, aErr error, b Decision, bErr error) (Decision, error) {
	switch {
	case aErr == nil && !a.Allowed():
		return a, nil
	case bErr == nil && !b.Allowed():
		return b, nil
	case aErr != nil:
		return a, aErr
	case bErr != nil:
		return b, bErr
	}
	a.Freshness.State = max(a.Freshness.State, b.Freshness.State)
	a.Freshness.Age = max(a.Freshness.Age, b.Freshness.Age)
	return a, nil
}
