package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/shard"
)

// plansPerRound limits the origin reads of one round of a [planCheck].
const plansPerRound = 8

var errNoPlans = errors.New("this node enforces plans, unlike the ready nodes, and finds none " +
	"for their tenants, so it would deny every request; give the tenants their plans, or write " +
	"decisions: {plan: false}")

// planCheck stops the first node that would enforce plans, if the service lacks them. The members
// read no plans, so an [originCheck] has no item to compare. One plan of any of their tenants is
// enough, because the others may have canceled theirs.
type planCheck struct {
	origin *origin.Reader
	member *member
	log    *slog.Logger

	untried     []string  // tenants of the members
	hasFailed   bool      // it lasts, so that an outage that begins later admits no node
	silentSince time.Time // zero while the members answer
}

// run makes one round. It returns why the node must wait, or nil. OriginWorks says that this node
// has read an item of another kind.
func (c *planCheck) run(ctx context.Context, s *settings, originWorks bool) error {
	plan, others := s.kinds.Kind("plan"), c.member.readyOthers()
	if !s.decisions.Plan || len(others) == 0 {
		return nil
	}
	if len(c.untried) == 0 {
		isEnforced, silence := c.member.enforcePlans(ctx, others)
		if isEnforced {
			return nil
		}
		if silence == nil {
			c.untried, silence = c.member.tenantsInUse(ctx, others)
		}
		if len(c.untried) == 0 {
			return c.withoutTenants(silence)
		}
	}
	c.silentSince = time.Time{}

	var tenant string
	var failure error
	for range min(plansPerRound, len(c.untried)) {
		tenant, c.untried = c.untried[0], c.untried[1:]
		if failure = c.read(ctx, s, plan, tenant); failure == nil {
			return nil
		}
		if !originWorks && !c.hasFailed && !errors.Is(failure, cache.ErrAbsent) {
			return nil // an outage, which the rollout may cure
		}
		originWorks = true
	}
	if !c.hasFailed {
		c.log.Warn("this node finds no plan", "tenant", tenant, "error", failure)
	}
	c.hasFailed = true
	return errNoPlans
}

// withoutTenants ends a round in which the members have named no tenant. As in an [originCheck],
// silent members get some time.
func (c *planCheck) withoutTenants(silence error) error {
	if c.hasFailed {
		return errNoPlans
	}
	if c.silentSince.IsZero() {
		c.silentSince = time.Now()
	}
	if silence == nil || time.Since(c.silentSince) >= memberPatience {
		return nil
	}
	return fmt.Errorf("this node has not tested the plans yet: %w", silence)
}

// read returns why a tenant has no plan that decisions can use, or nil.
func (c *planCheck) read(ctx context.Context, s *settings, plan *kinds.Kind, tenant string) error {
	var value []byte
	if plan.HasItems() {
		value = plan.Cache().Items.Value(tenant, tenant)
	} else {
		doc, err := c.origin.Get(ctx, tenant, plan.Cache(), tenant, "")
		if err != nil {
			return err
		}
		value = doc.Value
	}
	if value == nil {
		return cache.ErrAbsent
	}
	return rpc.Rules{Options: s.decisions}.Check(plan.Name(), tenant, value)
}

// enforcePlans reports whether any of the members does. The error says that none has answered.
func (m *member) enforcePlans(ctx context.Context, others []shard.Peer) (bool, error) {
	var silence error
	hasAnswer := false
	for _, other := range others {
		call, cancel := context.WithTimeout(ctx, askTimeout)
		state, err := m.peers.Cluster(other).GetNode(call, &tenantryv1.GetNodeRequest{})
		cancel()
		if state.GetDecisions().GetOptions().GetPlan() {
			return true, nil
		}
		hasAnswer = hasAnswer || err == nil
		silence = cmp.Or(silence, silenceOf(other, err))
	}
	if hasAnswer {
		return false, nil
	}
	return false, silence
}

// tenantsInUse returns the busiest tenants of the members that have any item.
func (m *member) tenantsInUse(ctx context.Context, others []shard.Peer) ([]string, error) {
	holdings, err := m.survey(ctx, others)
	var tenants []string
	for _, h := range holdings {
		if !slices.Contains(tenants, h.tenant) {
			tenants = append(tenants, h.tenant)
		}
	}
	return tenants, err
}
