package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// confirmPatience is the time after which a node gives up its own second try.
const confirmPatience = time.Second

// errNoStands means that a node had no better answer than the no of this process.
var errNoStands = errors.New("the no stands")

// confirm lets one node decide a no of this process again, for the setting decisions.confirm_no.
// The error is [errNoStands], or the node's [ErrNotFound].
func confirm[Req, Res any, P verdict[Res]](ctx context.Context, c *call,
	method func(context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	ctx, cancel := c.withDeadline(ctx)
	defer cancel()
	// An earlier deadline would reach the node, which uses only half of its time.
	deadline, _ := ctx.Deadline()
	timer := time.AfterFunc(min(confirmPatience, time.Until(deadline)/2), cancel)
	defer timer.Stop()

	t := &trip{planned: true, once: true, token: c.token}
	ctx, stop := t.plan(ctx, c.pick(ctx, nil))
	defer stop()
	res, err := method(ctx, req)
	f := freshnessOf(res, err)
	hasOlderRules := err == nil && P(res).GetRules() < decision.Rules
	if f == nil || isStale(f) || hasOlderRules {
		c.atNode = f != nil && !slices.Contains(verdictsOf(res), true)
		return nil, errNoStands
	}
	c.atNode = true
	return res, wrapError(err)
}
