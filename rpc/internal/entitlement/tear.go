package entitlement

import (
	"context"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// A yes must have been true at one instant (C15). Nearly always, the spans of its inputs show that.
// Otherwise the yes is torn. The node then reads the inputs that end too early once more, and
// decides again. A no needs nothing of this: one input is enough for it.

// maxMends is reached only if an input changes during each reading.
const maxMends = 8

// tear names an input that is not known to have outlasted the commits of the others.
type tear struct {
	key    request.Key
	target cache.Span // has the latest start among them
}

// findTears returns nothing unless a verdict is a torn yes.
func (s *Service) findTears(q *Question, settings decision.Settings, v *decision.Verdict,
	inputs []dispatch.Input, read readInput) []tear {
	var latest tear
	for i := range inputs {
		in := &inputs[i]
		if in.Err == nil && (in.StandsIn || in.State == cache.Stale) { // it promises nothing
			return nil
		}
		latest.reach(in.Span)
	}
	isWhole := true // nearly all decisions need no comparison of pairs
	for i := range inputs {
		isWhole = isWhole && (inputs[i].Reaches(&latest.target) || inputs[i].Span == cache.Span{})
	}
	if isWhole || !v.Allowed() || s.dispatcher.KeepsNothing() {
		return nil
	}
	tears := s.compareSpans(q, v, inputs)
	if len(tears) > 0 && s.heldEarlier(q, settings, inputs, read) {
		return nil
	}
	return tears
}

// compareSpans compares the inputs that a yes rests on. The user's other roles add nothing to it.
func (s *Service) compareSpans(q *Question, yes *decision.Verdict,
	inputs []dispatch.Input) (tears []tear) {
	role := s.names.Key(q.key(decision.KindRole, yes.Role))
	matters := func(in *dispatch.Input) bool {
		isOtherRole := in.Key.Kind == decision.KindRole && in.Key != role
		return in.Err == nil && in.Span != cache.Span{} && !isOtherRole
	}
	for i := range inputs {
		in, t := &inputs[i], tear{key: inputs[i].Key}
		for j := range inputs {
			if other := &inputs[j]; i != j && matters(in) && matters(other) && !in.Reaches(&other.Span) {
				t.reach(other.Span)
			}
		}
		if t.target.Since != 0 {
			tears = append(tears, t)
		}
	}
	return tears
}

func (t *tear) reach(other cache.Span) {
	t.target.Since = max(t.target.Since, other.Since)
	t.target.Settles = max(t.target.Settles, other.Settles)
}

// heldEarlier reports whether the states before the latest grants give a whole yes too. So a role's
// new permission costs its other permissions no read.
func (s *Service) heldEarlier(q *Question, settings decision.Settings, inputs []dispatch.Input,
	read readInput) bool {
	if !slices.ContainsFunc(inputs, func(in dispatch.Input) bool { return in.Earlier != nil }) {
		return false
	}
	earlier := slices.Clone(inputs)
	for i := range earlier {
		if in := &earlier[i]; in.Earlier != nil {
			in.Value, in.Absent = in.Earlier.Value, in.Earlier.Absent
			in.Since, in.Settles = 0, 0
		}
	}
	v, earlier, err := s.applyRules(q, settings, earlier, read)
	isFresh := !slices.ContainsFunc(earlier[len(inputs):], // an earlier role of the user
		func(in dispatch.Input) bool { return in.State != cache.Fresh })
	return err == nil && v.Allowed() && isFresh && len(s.compareSpans(q, &v, earlier)) == 0
}

// mending repeats the attempts of a request until no yes is torn.
type mending struct {
	*Service

	bounds     dispatch.Bounds
	mayForward bool
	source     readInput
}

// run runs an attempt, and more while it has tears. They keep the readings of the first one, or the
// inputs would never catch up with each other at a node that keeps no entries.
func (m *mending) run(ctx context.Context, run func(*attempt) error) (*attempt, error) {
	a := &attempt{source: m.source}
	err := run(a)
	for mends := 0; err == nil && len(a.tears) > 0; mends++ {
		if mends == maxMends {
			return a, cache.ErrBehind
		}
		a = &attempt{source: m.mend(ctx, a)}
		if err = ctx.Err(); err == nil {
			m.mends.Inc()
			err = run(a)
		}
	}
	return a, err
}

// mend reads the inputs with a tear again. It returns a source that knows all inputs of the
// attempt.
func (m *mending) mend(ctx context.Context, a *attempt) readInput {
	known := make(map[request.Key]*dispatch.Input, len(a.inputs))
	for i := range a.inputs {
		known[a.inputs[i].Key] = &a.inputs[i]
	}
	merged := make(map[request.Key]tear)
	for _, t := range a.tears {
		t.reach(merged[t.key].target)
		merged[t.key] = t
	}
	tears := slices.Collect(maps.Values(merged))
	dispatch.Parallel(ctx, tears[0].key.Tenant, len(tears), func(i int) {
		in := known[tears[i].key]
		defer request.Recover(func(panicked error) { in.Err = panicked })
		in.Result, in.Err = m.dispatcher.Extend(ctx, in, tears[i].target, m.bounds, m.mayForward)
	})
	return func(k request.Key) (dispatch.Result, error) {
		if in := known[k]; in != nil {
			return in.Result, in.Err
		}
		return m.source(k)
	}
}

func newMends(reg prometheus.Registerer) prometheus.Counter {
	return promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "tenantry_decisions_repeated_total",
		Help: "Decisions that waited for a proof or a read, to show that their inputs held together.",
	})
}
