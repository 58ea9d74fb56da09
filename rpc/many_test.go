package rpc_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/peers"
)

// setRoles gives Ann some roles, and returns a menu. Each role permits a part of it, and the last
// role is unknown. Some operations cost more than she has, and some have no cost.
func (ms *members) setRoles(random *rand.Rand, count int) (menu []string) {
	set := func(kind, key string, value any) {
		text, _ := json.Marshal(value)
		ms.set(kind, key, fresh(string(text)))
	}
	for i := range decision.MaxOperations {
		menu = append(menu, fmt.Sprintf("crm.%d.%d", i%20, i/20))
		if i%7 != 0 {
			set("credit-config", menu[i], map[string]int{"cost": random.IntN(7)})
		}
	}
	var roles []string
	for i := range count {
		roles = append(roles, fmt.Sprint("role-", i))
		if i < count-1 {
			wildcard := fmt.Sprintf("crm.%d.*", random.IntN(10))
			set("role", roles[i], map[string]any{"permissions": []string{wildcard, menu[random.IntN(200)]}})
		}
	}
	set("user-status", "ann", map[string]any{"status": "active", "roles": roles})
	set("user-status", "bob", map[string]any{"status": "suspended", "roles": roles})
	for _, user := range []string{"ann", "bob"} {
		set("credit-balance", user, map[string]int{"availableCredits": 5})
	}
	return menu
}

func (m *member) authorizeMany(t *testing.T, user string,
	operations []string) *tenantryv1.AuthorizeManyResponse {
	t.Helper()
	res, err := tenantryv1connect.NewDecisionServiceClient(m.http, m.url).AuthorizeMany(t.Context(),
		&tenantryv1.AuthorizeManyRequest{Tenant: "acme", UserId: user, Operations: operations})
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func TestBatchAgreesWithSingleDecisions(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, roles := range []int{2, 40, decision.MaxRoles} {
		bubble(t, 2, func(t *testing.T, ms *members) {
			menu := ms.setRoles(random, roles)
			menu[1] = menu[0]
			forwarded := ms.all[0].authorizeMany(t, "ann", menu)
			owned := ms.all[1].authorizeMany(t, "ann", menu)
			if len(forwarded.GetFreshness().GetToken())+len(owned.GetFreshness().GetToken()) > 0 {
				t.Error("a batch has a token")
			}
			yeses := 0
			for i := 0; i < len(menu); i += 1 + random.IntN(5) {
				one, err := ms.all[1].entitlement().Authorize(t.Context(),
					&tenantryv1.AuthorizeRequest{Tenant: "acme", UserId: "ann", Operation: menu[i]})
				want := &tenantryv1.AuthorizeManyResult{
					Operation: menu[i], Allowed: one.GetAllowed(), Reasons: one.GetReasons(), Role: one.GetRole(),
					Roles: one.GetRoles(), CreditCost: one.GetCreditCost(), AvailableCredits: "5",
				}
				a, b := forwarded.GetResults()[i], owned.GetResults()[i]
				if err != nil || !proto.Equal(a, want) || !proto.Equal(b, want) {
					t.Fatalf("%d roles: got %v and %v, want %v, %v", roles, a, b, want, err)
				}
				if one.GetAllowed() {
					yeses++
				}
			}
			if yeses == 0 {
				t.Errorf("%d roles allow nothing", roles)
			}
		})
	}
}

func TestBatchTakesAtMostTwoCalls(t *testing.T) {
	confirming := func(_ string, c *rpc.Config) {
		settings := c.Decisions()
		settings.ConfirmNo = true
		c.Decisions = func() rpc.DecisionSettings { return settings }
	}
	bubbleWith(t, 2, confirming, func(t *testing.T, ms *members) {
		menu := ms.setRoles(rand.New(rand.NewPCG(1, 2)), decision.MaxRoles)
		var calls atomic.Int32
		ms.changeAnswers(ms.all[1], func(*tenantryv1.PeerServiceGetResponse) { calls.Add(1) })
		for user, want := range map[string]int32{"ann": 1, "bob": 2} { // an owner confirms Bob's no
			results := ms.all[0].authorizeMany(t, user, menu).GetResults()
			hasYes := slices.ContainsFunc(results, (*tenantryv1.AuthorizeManyResult).GetAllowed)
			if got := calls.Swap(0); got != want || hasYes != (user == "ann") {
				t.Errorf("%s: %d calls, want %d; a yes: %v", user, got, want, hasYes)
			}
		}
	})
}

// The reads of other callers share the call, and a late answer counts as a failure of the node.
func TestOwnerDefersTheBatchesThatWouldDelayACall(t *testing.T) {
	bubble(t, 2, func(t *testing.T, ms *members) {
		owner, menu := ms.all[1], ms.setRoles(rand.New(rand.NewPCG(1, 2)), 2)
		req := &tenantryv1.PeerServiceGetRequest{NoWait: true}
		for _, operations := range append(slices.Repeat([][]string{menu}, 6), menu[:1]) {
			req.Reads = append(req.Reads, &tenantryv1.PeerRead{
				Tenant: "acme", Question: &tenantryv1.PeerQuestion{
					Type: tenantryv1.PeerQuestion_TYPE_AUTHORIZE, UserId: "ann", Operations: operations,
					IsBatch: len(operations) > 1,
				},
			})
		}
		ctx, call := connect.NewClientContext(t.Context())
		call.RequestHeader().Set(peers.SecretHeader, clusterSecret)
		res, err := tenantryv1connect.NewPeerServiceClient(owner.http, owner.url).Get(ctx, req)
		var got []int
		for _, r := range res.GetResults() {
			got = append(got, len(r.GetVerdicts()))
		}
		if want := []int{200, 200, 200, 200, 200, 0, 1}; !slices.Equal(got, want) || err != nil {
			t.Errorf("got %v verdicts, %v; want %v", got, err, want)
		}
	})
}

// A missing verdict must not pass for a yes, or shift the others.
func TestBatchWithTooFewVerdictsIsNoAnswer(t *testing.T) {
	bubble(t, 3, func(t *testing.T, ms *members) {
		menu := ms.setRoles(rand.New(rand.NewPCG(1, 2)), 2)
		ms.changeAnswers(ms.all[1], func(res *tenantryv1.PeerServiceGetResponse) {
			if r := res.GetResults()[0]; r.Verdicts != nil {
				r.Verdicts = r.Verdicts[1:]
			}
		})
		if node := ms.all[0].authorizeMany(t, "ann", menu).GetFreshness().GetNode(); node != "n3" {
			t.Errorf("the answer is from %s", node)
		}
	})
}
