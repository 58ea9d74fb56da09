package entitlement

import (
	"context"
	"slices"

	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
)

// readAhead reads the inputs of all operations side by side. The rules would wait for one after the
// other.
func (in *inputs) readAhead(ctx context.Context) {
	q := in.question
	if !q.Type.ChecksRoles() { // a credits check reads no balance for an unknown operation
		return
	}
	if q.statusFirst && isStranger(in.entry(q.status())) {
		return
	}
	skipsBalance := in.skipsBalance()
	isSkipped := func(name decision.Input) bool {
		return skipsBalance && name.Kind == decision.KindCreditBalance
	}

	direct := slices.DeleteFunc(q.AppendInputs(nil, q.each(), in.settings.Options), isSkipped)
	var dependents []decision.Input
	var later []dispatch.Input
	first := in.fetchAll(ctx, direct, func(status *dispatch.Input) {
		dependents = slices.DeleteFunc(in.dependentsOf(status), isSkipped)
		later = in.fetchAll(ctx, dependents, nil)
	})
	in.addAll(direct, first)
	in.addAll(dependents, later)
}

// isStranger reports whether no side of a status shows a user.
func isStranger(status *dispatch.Input) bool {
	return status.Parsed == "" && (status.Origin == nil || status.Origin.Parsed == "")
}

// dependentsOf returns the inputs that any side of a status names.
func (in *inputs) dependentsOf(status *dispatch.Input) []decision.Input {
	q, o := in.question, in.settings.Options
	names := q.Dependents(q.status(), decision.Fields(status.Parsed), o)
	if status.Origin == nil {
		return names
	}
	for _, name := range q.Dependents(q.status(), decision.Fields(status.Origin.Parsed), o) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// fetchAll returns the entries of some inputs, and changes nothing. It calls onStatus as soon as it
// has the user's status, if that is among them.
func (in *inputs) fetchAll(ctx context.Context, names []decision.Input,
	onStatus func(*dispatch.Input)) []dispatch.Input {
	entries := make([]dispatch.Input, len(names))
	dispatch.Parallel(ctx, in.question.Tenant, len(names), func(i int) {
		e := &entries[i]
		e.Key = in.service.keyOf(in.question, names[i])
		if place := in.find(e.Key); place >= 0 {
			*e = in.entries[place]
		} else {
			in.fetch(names[i], e)
		}
		if e.Key.Kind == decision.KindUserStatus {
			onStatus(e)
		}
	})
	return entries
}

func (in *inputs) addAll(names []decision.Input, entries []dispatch.Input) {
	for i := range entries {
		if in.find(entries[i].Key) < 0 {
			place := in.add(names[i], entries[i].Key)
			in.entries[place] = entries[i]
		}
	}
}

// skipsBalance reports whether memory shows that the question can do without the balance. If the
// rules find a price after all, they read the balance themselves.
func (in *inputs) skipsBalance() bool {
	q, d := in.question, in.service.dispatcher
	if q.Bounds.ShowsEverything() || !d.HasTenant(q.Tenant) {
		return false
	}
	return q.SkipsBalance(in.settings.Options,
		func(name decision.Input) (decision.Fields, bool, error) {
			cost, ok, err := d.ReadCached(in.service.keyOf(q, name), q.Bounds.ForDecision())
			if err != nil || !ok {
				return "", false, ErrNotInMemory
			}
			return decision.Fields(parse(name.Kind, cost.Value, cost.Parsed)), !cost.Absent, nil
		})
}
