package rpc_test

import (
	"context"
	"slices"
	"testing"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// peekingNode has an outbox.
type peekingNode struct {
	holdingNode

	isUnchanged func(kinds []string) bool
}

func (n peekingNode) RowsUnchanged(_ context.Context, _ string, kinds []string) bool {
	return n.isUnchanged(kinds)
}

func servePeeking(t *testing.T, isUnchanged func(kinds []string) bool) *harness {
	h := serve(t, func(c *rpc.Config) {
		c.Node = peekingNode{holdingNode{c.Node}, isUnchanged}
		c.Decisions = handlertest.Deciding(rpc.DecisionOptions{Plan: true, FreeUnpriced: true})
		handlertest.ConfirmNo(c, func() bool { return true })
	})
	seedAuthorize(h.node)
	h.node.Set("t", "plan", "t", fresh(`{"permissions":["crm.leads.*","crm.write"]}`))
	h.node.Set("t", "credit-balance", "ann", fresh(`{"availableCredits":0}`))
	return h
}

func TestNoNeedsAProofOnlyAfterAChangeOfItsCause(t *testing.T) {
	inputs := []string{"user-status", "role", "plan", "credit-config", "credit-balance"}
	for _, c := range []struct {
		user, operation string
		causes          []string
	}{
		{"eve", "crm.write", []string{"user-status", "role"}},
		{"ann", "crm.write", []string{"user-status", "role"}},
		{"ann", "crm.read", []string{"plan"}},
		{"ann", "crm.other", []string{"user-status", "role", "plan"}},
		{"ann", "crm.leads.create", []string{"user-status", "credit-config", "credit-balance"}},
	} {
		for _, changed := range inputs {
			h := servePeeking(t, func(kinds []string) bool { return !slices.Contains(kinds, changed) })
			e := tenantryv1connect.NewEntitlementServiceClient(h1(t), h.url)
			res, err := e.Authorize(t.Context(), authorize(c.user, c.operation))
			if err != nil || res.GetAllowed() {
				t.Fatalf("%v: got %v, %v", c, res, err)
			}
			hasProof := slices.ContainsFunc(h.node.Reads(), func(r rpctest.Read) bool {
				return r.Options.NeedsProof && !r.Options.RowsUnchanged
			})
			want := slices.Contains(c.causes, changed)
			if hasProof != want || res.GetFreshness().GetCurrent() != want {
				t.Errorf("%v after a change of %s: proof %t, want %t; %v", c, changed, hasProof, want, res)
			}
		}
	}
}

// A proof may handle a payment between the first try and the peek.
func TestNoIsDecidedAgainAfterAPeek(t *testing.T) {
	nodes := make(chan *rpctest.Node, 1)
	h := servePeeking(t, func([]string) bool {
		(<-nodes).Set("t", "credit-balance", "ann", fresh(`{"availableCredits":9}`))
		return true
	})
	nodes <- h.node
	e := tenantryv1connect.NewEntitlementServiceClient(h1(t), h.url)
	res, err := e.Authorize(t.Context(), authorize("ann", "crm.leads.create"))
	if err != nil || !res.GetAllowed() {
		t.Errorf("got %v, %v", res, err)
	}
}

// An invitation arrives between the first try and the peek.
func TestBatchWithoutAnyYesIsDecidedAgain(t *testing.T) {
	for _, c := range []struct {
		user      string
		wantPeeks int
	}{{"new", 1}, {"ann", 0}} {
		var h *harness
		peeks := 0
		h = servePeeking(t, func([]string) bool {
			peeks++
			ann, _ := h.node.Read(t.Context(), "t", "user-status", "ann", cache.ReadOptions{})
			h.node.Set("t", "user-status", "new", ann)
			return false
		})
		h.node.Set("t", "user-status", "new", cache.Answer{Absent: true})
		d := tenantryv1connect.NewDecisionServiceClient(h1(t), h.url)
		res, err := d.AuthorizeMany(t.Context(), &tenantryv1.AuthorizeManyRequest{
			Tenant: "t", UserId: c.user, Operations: []string{"crm.other", "crm.leads.create"},
			SkipCredits: true,
		})
		if err != nil || res.Results[0].Allowed || !res.Results[1].Allowed || peeks != c.wantPeeks {
			t.Errorf("%s: got %v, %v after %d peeks", c.user, res, err, peeks)
		}
	}
}
