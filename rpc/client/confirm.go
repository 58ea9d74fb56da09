package client

import (
	"context"
	"errors"

	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// errNoStands means that a node had no better answer than the no of this process.
var errNoStands = errors.New("the no stands")

// confirm lets one node decide a no of this process again, for the setting decisions.confirm_no.
// The error is [errNoStands], or the node's [ErrNotFound].
func confirm[Req, Res any, P verdict[Res]](ctx context.Context, c *call,
	method func(context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	ctx, cancel := c.withPatience(ctx)
	defer cancel()
	t := &trip{planned: true, once: true, token: c.token}
	ctx, stop := t.plan(ctx, c.pick(ctx, nil))
	defer stop()
	res, err := method(ctx, req)
	f := freshnessOf(res, err)
	hasOlderRules := err == nil && P(res).GetRules() < decision.Rules
	if f == nil || isStale(f) || hasOlderRules {
		return nil, errNoStands
	}
	return res, wrapError(err)
}
