package entitlement

import (
	"errors"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// This file runs the rules on inputs, wherever those come from. A question with one operation takes
// the same way as a batch.

// decide returns the verdict of each operation, without a freshness. It is no answer yet if there
// are tears.
func (in *inputs) decide() (d Decision, err error) {
	q := in.question
	err = d.collect(q, func(i int) (decision.Verdict, error) { return in.weigh(q.each()[i]) })
	if err == nil {
		err = in.checkToken()
	}
	if err != nil {
		return Decision{}, err
	}
	return d, nil
}

// applyRules returns the verdict of an operation, with each input on its present side.
func (in *inputs) applyRules(operation string) (decision.Verdict, error) {
	in.runs++
	in.used = in.used[:0]
	q := in.question
	if q.statusFirst {
		_, isMember, err := in.use(q.status(), false)
		if err != nil {
			return decision.Verdict{}, err
		}
		if !isMember {
			return decision.ForUnknownUser(q.User), nil
		}
	}

	var fatal error
	one := q.Question
	one.Operation = operation
	v, err := decision.Decide(one, func() decision.Settings { return in.settings },
		func(name decision.Input, optional bool) (decision.Fields, bool, error) {
			fields, exists, err := in.use(name, optional)
			if err != nil && isFatal(err, optional) {
				fatal = err
			}
			return fields, exists, err
		})
	if fatal != nil {
		return v, fatal
	}
	if e, ok := errors.AsType[*decision.UnusableError](err); ok {
		return v, request.InvalidValue(q.key(e.Kind, e.Key), e.Field)
	}
	return v, err
}

// use is a [decision.ReadFunc] that notes what the rules read.
func (in *inputs) use(name decision.Input, optional bool) (_ decision.Fields, exists bool,
	_ error) {
	if optional && in.question.HidesBalance {
		return "", false, errNotNeeded
	}
	place := in.get(name)
	e, n := &in.entries[place], &in.notes[place]
	switch {
	case e.Err != nil:
		return "", false, e.Err
	case optional && e.State == cache.Stale: // it would make a fresh yes stale
		return "", false, errNotNeeded
	case n.lastRun != in.runs:
		n.lastRun, in.used = in.runs, append(in.used, place)
	}
	if e.Origin != nil {
		in.noteSided(place)
	}

	switch {
	case n.isEarlier && e.Earlier != nil:
		return decision.Fields(e.Earlier.Parsed), !e.Earlier.Absent, nil
	case n.onOriginSide && e.Origin.Unknown:
		return "", false, cache.ErrBehind
	case n.onOriginSide:
		return decision.Fields(e.Origin.Parsed), !e.Origin.Absent, nil
	}
	return decision.Fields(e.Parsed), !e.Absent, nil
}

// isFatal reports whether the error of a read ends a decision even if the rules can do without the
// input. They may do without a role only if it is unavailable.
func isFatal(err error, optional bool) bool {
	return errors.Is(err, ErrNotInMemory) || (!optional && !request.IsUnavailable(err))
}

// checkToken refuses a token that names no input.
func (in *inputs) checkToken() error {
	q := in.question
	if !q.Bounds.HasToken() {
		return nil
	}
	// A token of the user's balance is accepted even if the rules have not read the balance.
	balance := decision.Input{Kind: decision.KindCreditBalance, Key: q.User}
	keys := []request.Key{in.service.keyOf(q, balance)}
	for i := range in.entries {
		keys = append(keys, in.entries[i].Key)
	}
	return q.Bounds.CheckToken(keys...)
}

// freshness counts the inputs that the rules have used as answers, and combines them. It ends the
// use of the inputs.
func (in *inputs) freshness(counter *dispatch.Dispatcher) dispatch.CombinedFreshness {
	hasStandIn := false
	for i := range in.entries {
		if in.notes[i].lastRun == 0 {
			in.entries[i].Err = errNotNeeded
		} else if in.entries[i].StandsIn {
			hasStandIn = true
		}
	}
	f := counter.Combine(in.entries, in.question.tokenStates())
	if in.question.isBatch { // the dispute of one operation must not hide the stand-in of the others
		f.StandsIn = hasStandIn
	}
	return f
}
