package client

import (
	"context"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client/internal/near"
	"github.com/tenantry/tenantry/rpc/client/internal/session"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// fetch reads the missing inputs side by side, and reports whether this process may decide. It
// takes a second step if the roles or the account of the user were not known. All inputs and the
// settings come from one session, because nodes may define their kinds differently.
func (c *call) fetch(ctx context.Context, in *inputs, q *decision.Question,
	operations []string) bool {
	ctx, cancel := c.withPatience(ctx)
	defer cancel()
	s := c.pick(ctx, nil)
	if s == nil || s.Lease().GetRules() != decision.SessionRules {
		return false
	}
	store := c.client.sessions.store
	c.only, c.allInputs = s, store.HasRoom()
	in.view = c.pool.CopiesAt(s, c.tenant, c.now)
	options := s.Lease().Settings().Options
	var fetched []decision.Input
	for range 2 {
		reads := in.missingReads(q, operations, options)
		if len(reads) == 0 {
			break
		}
		if c.isPaused(reads) || !c.read(ctx, reads) {
			return false
		}
		c.now = store.Now()
		in.now, in.view = c.now, c.pool.CopiesAt(s, c.tenant, c.now)
		hasBalances := true
		for i := range reads {
			r := &reads[i]
			if in.source != tenantryv1.Freshness_ORIGIN {
				in.source = r.Result.GetFreshness().GetSource()
			}
			switch input := (decision.Input{Kind: r.Item.Kind, Key: r.Item.Key}); {
			case input.Kind != decision.KindCreditBalance:
				fetched = append(fetched, input)
			case near.IsFresh(r.Result):
				in.addBalance(input, r.Result)
			default:
				hasBalances = false
			}
		}
		if !c.checkCopies(in, fetched) || !hasBalances {
			return false
		}
	}
	in.age, in.missing = 0, false
	return true
}

func (in *inputs) addBalance(name decision.Input, r *tenantryv1.BatchGetResult) {
	if in.balances == nil {
		in.balances = make(map[decision.Input]*tenantryv1.BatchGetResult)
	}
	in.balances[name] = r
}

// isPaused reports whether one of the reads would probably leave no copy.
func (c *call) isPaused(reads []session.Read) bool {
	for i := range reads {
		if c.client.sessions.pauses.Has(c.tenant, reads[i].Item.Kind, c.now, c.allInputs) {
			return true
		}
	}
	return false
}

// checkCopies reports whether all fetched inputs are copies. It begins a pause for each other one.
func (c *call) checkCopies(in *inputs, fetched []decision.Input) (hasAll bool) {
	in.copies = in.view.Hold()
	defer in.copies.Release()
	hasAll = true
	for _, input := range fetched {
		if _, _, err := in.document(input); err != nil {
			c.client.sessions.pauses.Add(c.tenant, input.Kind, c.now, c.allInputs)
			hasAll = false
		}
	}
	return hasAll
}

func (in *inputs) missingReads(q *decision.Question, operations []string,
	o decision.Options) (reads []session.Read) {
	in.copies = in.view.Hold()
	defer in.copies.Release()
	skipsBalance := q.SkipsBalance(o, in.document)
	need := func(input decision.Input) decision.Fields {
		d, _, err := in.document(input)
		isSkipped := skipsBalance && input.Kind == decision.KindCreditBalance
		if err != nil && !isSkipped {
			reads = append(reads,
				session.Read{Item: tenantryv1.BatchGetItem{Kind: input.Kind, Key: input.Key}})
		}
		return d
	}
	for _, input := range q.AppendInputs(nil, operations, o) {
		for _, dependent := range q.Dependents(input, need(input), o) {
			need(dependent)
		}
	}
	return reads
}
