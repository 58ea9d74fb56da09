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

// findTears returns nothing unless the last run of the rules has given a torn yes. The user's other
// roles add nothing to a yes.
func (in *inputs) findTears(operation, role string) []tear {
	var latest tear
	for _, place := range in.used {
		e := &in.entries[place]
		if e.StandsIn || e.State == cache.Stale { // it promises nothing
			return nil
		}
		latest.reach(e.Span)
	}
	isWhole := true // nearly all decisions need no comparison of pairs
	for _, place := range in.used {
		e := &in.entries[place]
		isWhole = isWhole && (e.Reaches(&latest.target) || e.Span == cache.Span{})
	}
	if isWhole || in.areCopies || in.service.dispatcher.KeepsNothing() {
		return nil
	}
	tears := in.compareSpans(role)
	if len(tears) > 0 && in.heldEarlier(operation) {
		return nil
	}
	return tears
}

// compareSpans compares the inputs that the yes of the last run rests on.
func (in *inputs) compareSpans(role string) (tears []tear) {
	permitting := in.service.names.Item(decision.KindRole, role)
	var keys []request.Key
	var spans []cache.Span
	for _, place := range in.used {
		e := &in.entries[place]
		span := e.Span
		if in.notes[place].isEarlier && e.Earlier != nil {
			span.Since, span.Settles = 0, 0
		}
		isOtherRole := e.Key.Kind == decision.KindRole && e.Key.Key != permitting
		if span != (cache.Span{}) && !isOtherRole {
			keys, spans = append(keys, e.Key), append(spans, span)
		}
	}
	for i := range spans {
		t := tear{key: keys[i]}
		for j := range spans {
			if i != j && !spans[i].Reaches(&spans[j]) {
				t.reach(spans[j])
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
func (in *inputs) heldEarlier(operation string) bool {
	hasEarlier := func(place int) bool { return in.entries[place].Earlier != nil }
	if !slices.ContainsFunc(in.used, hasEarlier) {
		return false
	}
	for _, place := range in.used {
		e := &in.entries[place]
		e.Earlier, in.notes[place].isEarlier = withParsed(e.Key.Kind, e.Earlier), true
	}
	defer func() {
		for i := range in.notes {
			in.notes[i].isEarlier = false
		}
	}()
	v, err := in.applyRules(operation)
	isFresh := !slices.ContainsFunc(in.used, func(place int) bool {
		isNew := !in.notes[place].isEarlier // an earlier role of the user
		return isNew && in.entries[place].State != cache.Fresh
	})
	return err == nil && v.Allowed() && isFresh && len(in.compareSpans(v.Role)) == 0
}

// untilWhole makes an attempt, and more while it has tears. They keep the readings of the first
// one, or the inputs would never catch up with each other at a node that keeps no entries.
func (m *attempts) untilWhole(ctx context.Context) *attempt {
	a := m.try(ctx, m.source)
	for mends := 0; a.err == nil && len(a.tears) > 0; mends++ {
		if mends == maxMends {
			a.decision, a.err = Decision{}, cache.ErrBehind
			return a
		}
		m.mends.Inc()
		a = m.try(ctx, m.mend(ctx, a))
	}
	return a
}

// mend reads the inputs with a tear again. It returns a source that knows all inputs of the
// attempt.
func (m *attempts) mend(ctx context.Context, a *attempt) readInput {
	merged := make(map[request.Key]tear)
	for _, t := range a.tears {
		t.reach(merged[t.key].target)
		merged[t.key] = t
	}
	tears := slices.Collect(maps.Values(merged))
	dispatch.Parallel(ctx, m.question.Tenant, len(tears), func(i int) {
		e := &a.entries[a.find(tears[i].key)]
		defer request.Recover(func(panicked error) { e.Err = panicked })
		e.Result, e.Err = m.dispatcher.Extend(ctx, e, tears[i].target, m.bounds, m.mayForward)
	})
	return func(k request.Key) (dispatch.Result, error) {
		if place := a.find(k); place >= 0 {
			return a.entries[place].Result, a.entries[place].Err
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
