package rpc_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// inDispute returns the answer for an item that the origin contradicts. An empty side is absent.
// The fake answers only reads that may wait.
func inDispute(event, origin string) cache.Answer {
	return cache.Answer{
		Value: []byte(event), Absent: event == "", State: cache.Provisional, Source: cache.SourceOrigin,
		Origin: &cache.Side{Value: []byte(origin), Absent: origin == ""},
	}
}

// waited returns the keys for which a decision has waited until their sides agree.
func waited(n *rpctest.Node) (keys []string) {
	for _, r := range n.Reads() {
		if !r.Options.BothSides {
			keys = append(keys, r.Key)
		}
	}
	return keys
}

const (
	activeRep    = `{"status":"active","roles":["rep"]}`
	suspendedRep = `{"status":"suspended","roles":["rep"]}`

	permitsAll     = `{"permissions":["*"]}`
	permitsNothing = `{"permissions":[]}`
)

func TestYesNeedsBothSides(t *testing.T) {
	for _, test := range []struct {
		name, kind, key, event, origin string
		reason                         string // empty: yes
		waits                          bool
	}{
		{"replayed", "user-status", "ann", activeRep, suspendedRep, "user_inactive", true},
		{"suspended", "user-status", "ann", suspendedRep, activeRep, "user_inactive", true},
		{"deleted", "user-status", "ann", activeRep, "", "user_unknown", true},
		{"both say no", "user-status", "ann", "", suspendedRep, "user_unknown", false},
		{"rolled back", "role", "rep", permitsAll, permitsNothing, "operation_not_permitted", true},
		{"another role", "role", "viewer", permitsAll, permitsNothing, "", false},
		{
			"debit", "credit-balance", "ann", `{"availableCredits":90}`, `{"availableCredits":100}`, "",
			false,
		},
		{
			"last debit", "credit-balance", "ann", `{"availableCredits":0}`, `{"availableCredits":100}`,
			"credits_insufficient", true,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			everyWay(t, func(t *testing.T, m *member, owner *rpctest.Node) {
				owner.Set("t", test.kind, test.key, inDispute(test.event, test.origin))
				a, err := m.client(t).Authorize(t.Context(), "t", createLead, "ann")
				reason, _, _ := strings.Cut(strings.Join(a.Reasons, ""), ":")
				if err != nil || a.Allowed != (test.reason == "") || reason != test.reason ||
					a.Freshness.GetState() != tenantryv1.Freshness_PROVISIONAL {
					t.Errorf("got %+v, %v", a, err)
				}
				if keys := waited(owner); slices.Equal(keys, []string{test.key}) != test.waits {
					t.Errorf("waited for %v", keys)
				}
			})
		})
	}
}

// The tenant may move while a decision waits. Another read would then wait again at the new owner.
func TestDecisionWaitsOnlyOnce(t *testing.T) {
	everyWay(t, func(t *testing.T, m *member, owner *rpctest.Node) {
		owner.Set("t", "user-status", "ann", inDispute(activeRep, suspendedRep))
		reads := 0
		owner.Wait = func(_ context.Context, e rpctest.Entry) {
			if reads++; reads == 2 {
				owner.Fail(e.Tenant, e.Kind, e.Key, cache.ErrBehind)
			}
		}
		a, err := m.client(t).Authorize(t.Context(), "t", createLead, "ann")
		if err != nil || a.Allowed || a.Freshness.GetState() != tenantryv1.Freshness_PROVISIONAL {
			t.Errorf("got %+v, %v", a, err)
		}
		if reads != 2 {
			t.Errorf("got %d reads, want one for both sides and one that waits", reads)
		}
	})
}

// Only the named side refuses five units, for one operation and for many.
func TestEachInputNeedsBothSides(t *testing.T) {
	const (
		team      = `{"status":"active","roles":["rep"],"account":"team"}`
		otherTeam = `{"status":"active","roles":["rep"],"account":"poor"}`
		rich      = `{"availableCredits":100}`
		poor      = `{"availableCredits":10}`
	)
	options := func(_ string, c *rpc.Config) {
		c.Decisions = handlertest.Deciding(rpc.DecisionOptions{
			Payer: rpc.PayerAccount, Plan: true, Unlimited: true,
		})
	}
	for _, test := range []struct{ name, kind, key, allows, refuses string }{
		{"account", "user-status", "ann", team, otherTeam},
		{"plan", "plan", "t", permitsAll, permitsNothing},
		{"unlimited", "credit-balance", "team", `{"availableCredits":0,"unlimited":true}`, poor},
		{"quantity", "credit-balance", "team", rich, poor},
		{"cost", "credit-config", createLead, `{"cost":20}`, `{"cost":21}`},
	} {
		for name, sides := range map[string][2]string{
			"event": {test.refuses, test.allows}, "origin": {test.allows, test.refuses},
			"neither": {test.allows, test.allows},
		} {
			bubbleWith(t, 2, options, func(t *testing.T, ms *members) {
				owner := ms.all[1]
				seedAuthorize(owner.node)
				owner.node.Set("t", "user-status", "ann", fresh(team))
				owner.node.Set("t", "plan", "t", fresh(permitsAll))
				owner.node.Set("t", "credit-balance", "team", fresh(rich))
				owner.node.Set("t", "credit-balance", "poor", fresh(poor))
				owner.node.Set("t", test.kind, test.key, inDispute(sides[0], sides[1]))

				for _, asked := range ms.all { // the first one fetches the inputs of many operations
					c := asked.client(t).WithQuantity("5")
					one, oneErr := c.Authorize(t.Context(), "t", createLead, "ann")
					all, allErr := c.AuthorizeMany(t.Context(), "t", []string{"crm.read", createLead}, "ann")
					if oneErr != nil || allErr != nil {
						t.Fatalf("%s, %s: %v, %v", test.name, name, oneErr, allErr)
					}
					for _, a := range append(all[1:], one) {
						if a.Allowed != (name == "neither") ||
							a.Freshness.GetState() != tenantryv1.Freshness_PROVISIONAL {
							t.Errorf("%s, %s: got %+v", test.name, name, a)
						}
					}
					if keys := waited(owner.node); name == "neither" && len(keys) > 0 {
						t.Errorf("%s: waited for %v", test.name, keys)
					}
				}
			})
		}
	}
}

func TestDecisionTakesTheAgreement(t *testing.T) {
	everyWay(t, func(t *testing.T, m *member, owner *rpctest.Node) {
		owner.Set("t", "user-status", "ann", inDispute(activeRep, suspendedRep))
		reads := 0
		owner.Wait = func(_ context.Context, e rpctest.Entry) {
			if reads++; reads == 2 {
				owner.Set(e.Tenant, e.Kind, e.Key, fresh(activeRep))
			}
		}
		a, err := m.client(t).Authorize(t.Context(), "t", createLead, "ann")
		if f := a.Freshness; err != nil || !a.Allowed || f.GetState() != tenantryv1.Freshness_FRESH ||
			f.GetSource() != tenantryv1.Freshness_ORIGIN {
			t.Errorf("got %+v, %v", a, err)
		}
	})
}

// A replayed event arrives while the entry is in doubt, so the other side is unknown at first.
func TestDecisionNoticesThatTheUnknownSideIsAbsent(t *testing.T) {
	bubble(t, 2, func(t *testing.T, ms *members) {
		owner := ms.all[1].node
		seedAuthorize(owner)
		replayed := inDispute(activeRep, "")
		replayed.Origin = &cache.Side{Unknown: true, Earlier: true}
		owner.Set("t", "user-status", "ann", replayed)
		var reads atomic.Int32
		owner.Wait = func(_ context.Context, e rpctest.Entry) {
			if e.Kind == "user-status" && reads.Add(1) == 2 { // this one waits for agreement
				owner.Set(e.Tenant, e.Kind, e.Key, inDispute(activeRep, ""))
				time.Sleep(1950 * time.Millisecond)
				owner.Fail(e.Tenant, e.Kind, e.Key, cache.ErrBehind)
			}
		}
		a, err := ms.all[1].client(t).Authorize(t.Context(), "t", createLead, "ann")
		if err != nil || a.Allowed {
			t.Errorf("got %+v, %v; want a no", a, err)
		}
	})
}

// The event may be right about one input, and the origin about another.
func TestYesNeedsEveryCombinationOfSides(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		roles := [2][]int{}
		for side := range roles {
			roles[side] = rapid.SliceOfNDistinct(rapid.IntRange(0, 3), 0, 4, rapid.ID).Draw(r, "roles")
		}
		permits := rapid.SliceOfN(rapid.IntRange(0, 3), 4, 4).Draw(r, "a bit for each side")
		alwaysPermits := func(role int) bool { return permits[role] == 3 }
		want := slices.ContainsFunc(roles[0], alwaysPermits) &&
			slices.ContainsFunc(roles[1], alwaysPermits)
		user := func(roles []int) string {
			names := strings.ReplaceAll(strings.Trim(fmt.Sprint(roles), "[]"), " ", `","`)
			return strings.Replace(`{"status":"active","roles":["`+names+`"]}`, `""`, "", 1)
		}
		role := func(bit int) string { return []string{permitsNothing, permitsAll}[bit] }
		var allowed bool
		var err error
		bubble(t, 2, func(t *testing.T, ms *members) {
			owner := ms.all[1]
			owner.node.Set("t", "user-status", "ann", inDispute(user(roles[0]), user(roles[1])))
			for i, bits := range permits {
				owner.node.Set("t", "role", fmt.Sprint(i), inDispute(role(bits&1), role(bits>>1)))
			}
			a, failed := owner.client(t).Permits(t.Context(), "t", createLead, "ann")
			allowed, err = a.Allowed, failed
		})
		if err != nil || allowed != want {
			r.Fatalf("allowed %t, %v", allowed, err)
		}
	})
}

func TestTooManyDisputesAreNoYes(t *testing.T) {
	everyWay(t, func(t *testing.T, m *member, owner *rpctest.Node) {
		owner.Set("t", "user-status", "ann",
			fresh(`{"status":"active","roles":["0","1","2","3","4","5","6"]}`))
		for i := range 7 {
			owner.Set("t", "role", fmt.Sprint(i), inDispute(permitsAll, permitsAll))
		}
		if a, err := m.client(t).Permits(t.Context(), "t", createLead, "ann"); err == nil {
			t.Errorf("got %+v", a)
		}
	})
}

// loading is a node that has just got its tenants from another, which has received an event.
type loading struct {
	rpc.Node
}

func (l loading) PreviousHolders(tenant string) []shard.Peer { return l.OtherOwners(tenant) }

func (loading) Definition(kind string) (shard.KindVersion, bool) {
	return shard.KindVersion{Kind: kind}, true
}

// informedHolder is a node that has only the status of an event in memory.
type informedHolder struct {
	rpc.Node

	status string
}

func (h informedHolder) Peek(_ string, d shard.KindVersion, _ string) (cache.Answer, bool) {
	return cache.Answer{Value: []byte(h.status), State: cache.Provisional}, d.Kind == "user-status"
}

func TestPeekedEventNeedsTheOriginToo(t *testing.T) {
	for _, sides := range [][2]string{
		{activeRep, suspendedRep}, {suspendedRep, activeRep}, {activeRep, activeRep},
	} {
		bubbleWith(t, 3, func(name string, c *rpc.Config) {
			if name == "n2" {
				c.Node = loading{c.Node}
			} else {
				c.Node = informedHolder{c.Node, sides[0]}
			}
		}, func(t *testing.T, ms *members) {
			owner := ms.all[1]
			seedAuthorize(owner.node)
			owner.node.Set("t", "user-status", "ann",
				cache.Answer{Value: []byte(sides[1]), Source: cache.SourceOrigin})
			a, err := owner.client(t).Authorize(t.Context(), "t", createLead, "ann")
			if err != nil || a.Allowed != (sides[0] == sides[1]) {
				t.Errorf("%v: got %+v, %v", sides, a, err)
			}
		})
	}
}
