package entitlement

import (
	"context"
	"errors"
	"slices"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// ErrNotInMemory means that a decision needs the origin, another node, or a proof.
var ErrNotInMemory = errors.New("an input of the decision is not in memory")

// errNotNeeded marks a stale or missing input that a verdict can do without.
var errNotNeeded = errors.New("the input is not at hand, and not needed")

// usualInputs is the number of inputs for a user with three roles and a plan.
const usualInputs = 7

// readInput reads one input of a decision.
type readInput func(request.Key) (dispatch.Result, error)

// decideFromMemory decides without waiting, or returns [ErrNotInMemory]. It activates the tenant.
func (s *Service) decideFromMemory(q *Question) (Decision, error) {
	d, err := s.decideFromEntries(q)
	if err == nil && (len(d.tears) > 0 || s.needsSecondTry(q, &d.Verdict)) {
		return Decision{}, ErrNotInMemory
	}
	return d, err
}

func (s *Service) decideFromEntries(q *Question) (Decision, error) {
	if s.mayBeInvented(q) {
		return Decision{}, ErrNotInMemory
	}
	bounds, settings := q.Bounds.ForDecision(), s.settings()
	read := func(k request.Key) (dispatch.Result, error) {
		res, ok, err := s.dispatcher.ReadCached(k, bounds)
		if err == nil && !ok {
			err = ErrNotInMemory
		}
		return res, err
	}
	if d, ok, err := s.refuseStranger(q, read); ok || err != nil {
		return d, err
	}
	inputs := make([]dispatch.Input, 0, usualInputs)
	direct := q.AppendInputs(make([]decision.Input, 0, usualInputs), settings.Options)
	for _, name := range slices.Backward(direct) { // the last is missing most often
		inputs = append(inputs, s.input(q, read, name))
		if errors.Is(inputs[len(inputs)-1].Err, ErrNotInMemory) {
			return Decision{}, ErrNotInMemory
		}
	}
	return s.decide(q, settings, inputs, read)
}

// decideFromReads reads each input from wherever it is. It asks the owners only with mayForward.
func (s *Service) decideFromReads(ctx context.Context, q *Question,
	mayForward bool) (d Decision, err error) {
	if s.mayBeInvented(q) {
		if d, ok, err := s.refuseStranger(q, s.passiveReader(ctx, q)); ok || err != nil {
			return d, err
		}
	}
	decide := func(read readInput) (Decision, error) {
		settings := s.settings()
		if d, ok, err := s.refuseStranger(q, read); ok || err != nil {
			return d, err
		}
		var inputs []dispatch.Input
		if q.Type.ChecksRoles() { // a credits check reads no balance for an unknown operation
			direct := q.AppendInputs(make([]decision.Input, 0, usualInputs), settings.Options)
			read = s.skippingBalance(q, settings.Options, read)
			inputs = s.readAll(ctx, q, settings.Options, direct, read)
		}
		if err := ctx.Err(); err != nil {
			return Decision{}, err
		}
		return s.decide(q, settings, inputs, read)
	}
	err = s.untilAgreed(ctx, q, mayForward, &d.Freshness, func(a *attempt) (err error) {
		read := a.read
		if q.Type == decision.Price { // it has no user to allow, so it shows an event at once
			read = withoutEarlierSide(read)
		}
		d, err = a.weigh(read, decide)
		d.isDisputed = len(a.decisive) > 0
		return err
	})
	return d, err
}

// reader returns a function that may wait for an input.
func (s *Service) reader(ctx context.Context, b dispatch.Bounds, mayForward bool) readInput {
	return func(k request.Key) (res dispatch.Result, err error) {
		defer request.Recover(func(panicked error) { err = panicked })
		return s.dispatcher.ReadInput(ctx, k, b, mayForward)
	}
}

// skippingBalance returns a reader that leaves out the balance, if memory shows that the question
// can do without it. The given reader repeats its answers, so a new price cannot meet a skipped
// balance.
func (s *Service) skippingBalance(q *Question, o decision.Options, read readInput) readInput {
	if q.Bounds.ShowsEverything() || !s.dispatcher.HasTenant(q.Tenant) {
		return read
	}
	bounds := q.Bounds.ForDecision()
	fromMemory := func(k request.Key) (dispatch.Result, error) {
		res, ok, err := s.dispatcher.ReadCached(k, bounds)
		if err != nil || !ok {
			return dispatch.Result{}, errNotNeeded
		}
		return res, nil
	}
	isFreeIn := func(source readInput) bool {
		return q.SkipsBalance(o, func(name decision.Input) (decision.Document, bool, error) {
			cost := s.input(q, source, name)
			return decision.Document{JSON: cost.Value}, !cost.Absent, cost.Err
		})
	}
	if !isFreeIn(fromMemory) || !isFreeIn(read) {
		return read
	}
	return func(k request.Key) (dispatch.Result, error) {
		if k.Kind == decision.KindCreditBalance {
			return dispatch.Result{}, errNotNeeded
		}
		return read(k)
	}
}

// readAll reads inputs and their dependents side by side. The rules would wait for one after the
// other.
func (s *Service) readAll(ctx context.Context, q *Question, o decision.Options,
	direct []decision.Input, read readInput) []dispatch.Input {
	inputs := make([]dispatch.Input, len(direct), max(len(direct), usualInputs))
	dependents := make([][]dispatch.Input, len(direct))
	dispatch.Parallel(ctx, q.Tenant, len(direct), func(i int) {
		inputs[i] = s.input(q, read, direct[i])
		document := decision.Document{JSON: inputs[i].Value}
		if names := q.Dependents(direct[i], document, o); len(names) > 0 {
			dependents[i] = make([]dispatch.Input, len(names))
			dispatch.Parallel(ctx, q.Tenant, len(names),
				func(j int) { dependents[i][j] = s.input(q, read, names[j]) })
		}
	})
	for _, more := range dependents {
		inputs = append(inputs, more...)
	}
	return inputs
}

// input reads an input. An invalid name of a role is a mistake in the user's status.
func (s *Service) input(q *Question, read readInput, name decision.Input) (in dispatch.Input) {
	in.Key = s.names.Key(q.key(name.Kind, name.Key))
	if name.Kind == decision.KindRole && request.ValidateKey("role", name.Key) != nil {
		in.Err = request.InvalidValue(q.key(decision.KindUserStatus, q.User), "roles")
		return in
	}
	in.Result, in.Err = read(in.Key)
	return in
}

// decide applies the rules, and counts their inputs as answers unless the yes is torn.
func (s *Service) decide(q *Question, settings decision.Settings, inputs []dispatch.Input,
	read readInput) (d Decision, err error) {
	d.Verdict, inputs, err = s.applyRules(q, settings, inputs, read)
	if err != nil {
		return d, err
	}
	d.tears = s.findTears(q, settings, &d.Verdict, inputs, read)
	if len(d.tears) == 0 {
		d.Freshness = s.dispatcher.Combine(inputs, !q.SkipsToken)
	}
	return d, nil
}

// applyRules returns a verdict. It reads and appends the inputs that it does not have yet.
func (s *Service) applyRules(q *Question, settings decision.Settings, inputs []dispatch.Input,
	read readInput) (decision.Verdict, []dispatch.Input, error) {
	var fatal error
	v, err := decision.Decide(q.Question, func() decision.Settings { return settings },
		func(name decision.Input, optional bool) (decision.Document, bool, error) {
			if optional && q.HidesBalance && !q.Type.ChecksRoles() { // others use skippingBalance
				return decision.Document{}, false, errNotNeeded
			}
			i, k := 0, s.names.Key(q.key(name.Kind, name.Key))
			for i < len(inputs) && (inputs[i].Key.Key != k.Key || inputs[i].Key.Kind != k.Kind) {
				i++
			}
			if i == len(inputs) {
				inputs = append(inputs, s.input(q, read, name))
			}
			in := &inputs[i]
			if in.Err != nil && isFatal(in.Err, optional) {
				fatal = in.Err
			}
			if optional && in.State == cache.Stale { // it would make a fresh yes stale
				in.Err = errNotNeeded
			}
			return decision.Document{JSON: in.Value}, !in.Absent, in.Err
		})
	if fatal != nil {
		return v, inputs, fatal
	}
	if e, ok := errors.AsType[*decision.UnusableError](err); ok {
		return v, inputs, request.InvalidValue(q.key(e.Kind, e.Key), e.Field)
	}
	if err == nil {
		err = s.checkToken(q, inputs)
	}
	return v, inputs, err
}

// isFatal reports whether the error of a read ends a decision even if the rules can do without the
// input. They may do without a role only if it is unavailable.
func isFatal(err error, optional bool) bool {
	return errors.Is(err, ErrNotInMemory) || (!optional && !request.IsUnavailable(err))
}

// checkToken refuses a token that names no input.
func (s *Service) checkToken(q *Question, inputs []dispatch.Input) error {
	if !q.Bounds.HasToken() {
		return nil
	}
	// A token of the user's balance is accepted even if the rules have not read the balance.
	keys := []request.Key{s.names.Key(q.key(decision.KindCreditBalance, q.User))}
	for i := range inputs {
		keys = append(keys, inputs[i].Key)
	}
	return q.Bounds.CheckToken(keys...)
}
