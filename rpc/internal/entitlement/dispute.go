package entitlement

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/internal/retry"
)

// While an event and the origin disagree about an input, a decision says yes only if both would
// (C3). If they lead to different verdicts, it waits briefly for them to agree. Then it says no,
// which is not FRESH. The libraries decide only from FRESH inputs, so they ask a node in a dispute.
// An event that may grant something is in dispute with the earlier value from the start (C4).

// maxVerdicts limits the combinations of sides that one decision tries: six inputs in dispute.
const maxVerdicts = 64

// decideFunc decides with the inputs that it gets from read.
type decideFunc func(read readInput) (Decision, error)

// attempt is one run of the decisions of a request.
type attempt struct {
	source   readInput        // returns both sides of an input in dispute
	decisive []dispatch.Input // inputs whose sides lead to different verdicts
	tears    []tear           // of each yes

	mu      sync.Mutex
	inputs  []dispatch.Input // all that it has read
	changed time.Time        // the last change of an input that another node may have missed, or zero
	cause   error            // of an input with such a change, or nil
}

// read reads an input from the source. It is safe for concurrent use.
func (a *attempt) read(k request.Key) (dispatch.Result, error) {
	res, err := a.source(k)
	var changed time.Time
	switch {
	case err != nil:
		changed = retry.OfError(request.KnowledgeOf(err), time.Now()).ChangedAt
	case res.Source == cache.SourceEvent:
		changed = time.Now().Add(-res.Age)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.inputs = append(a.inputs, dispatch.Input{Result: res, Key: k, Err: err})
	if changed.IsZero() {
		return res, err
	}
	a.cause = cmp.Or(err, a.cause)
	if changed.After(a.changed) {
		a.changed = changed
	}
	return res, err
}

// explain returns the error of an attempt. The rules stop at the first input that is missing, but
// the caller must learn of each known change, or it would take another node's grace.
func (a *attempt) explain(err error) error {
	if err == nil || a.changed.IsZero() || !request.IsOriginUnavailable(err) {
		return err
	}
	return request.WithChange(cmp.Or(a.cause, err), time.Since(a.changed))
}

// weigh runs decide once, or for each side of the inputs in dispute.
func (a *attempt) weigh(source readInput, decide decideFunc) (Decision, error) {
	both := sides{attempt: a, source: source, decide: decide}
	d, err := both.weigh(0)
	a.tears = append(a.tears, d.tears...)
	return d, err
}

// withoutEarlierSide returns a reader that trusts an event until the origin contradicts it.
func withoutEarlierSide(read readInput) readInput {
	return func(k request.Key) (dispatch.Result, error) {
		res, err := read(k)
		if res.Origin != nil && res.Origin.Earlier {
			res.Origin = nil
		}
		return res, err
	}
}

func (a *attempt) noteDecisive(in *dispatch.Input) {
	isSame := func(other dispatch.Input) bool { return other.Key == in.Key }
	if !slices.ContainsFunc(a.decisive, isSame) {
		a.decisive = append(a.decisive, *in)
	}
}

// betweenReloads repeats an attempt that a reload has interrupted. Its settings and inputs may
// come from two configurations, and lead to a verdict that neither would give.
func (m *mending) betweenReloads(ctx context.Context, run func(*attempt) error) (*attempt, error) {
	for {
		before := m.dispatcher.Definitions().Decisions()
		a, err := m.run(ctx, run)
		if m.dispatcher.Definitions().Decisions() == before {
			return a, a.explain(err)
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
	if in.onOriginSide && in.Origin.Unknown {
		return dispatch.Result{}, cache.ErrBehind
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

		isYes := otherErr == nil && other.Allowed()
		isRevocation := !wasYes && s.inputs[i].Origin.Earlier // it counts at once
		if isYes != wasYes && !isRevocation && s.inputs[i].IsInDispute() {
			s.attempt.noteDecisive(&s.inputs[i].Input)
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
	a.tears = append(a.tears, b.tears...)
	return a, nil
}
