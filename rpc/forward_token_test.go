package rpc_test

import (
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// No node returns an older value than the one that the token came with.
func TestTokenIsValidOnEveryNode(t *testing.T) {
	versioned, unversioned := fresh("{}"), fresh("{}")
	unversioned.Versioned, unversioned.Version = false, 0
	own := cache.ReadOptions{AsOf: time.Minute, ReadBy: time.Minute}
	for name, test := range map[string]struct {
		answer     cache.Answer
		same, none cache.ReadOptions
	}{
		"versioned": {versioned, cache.ReadOptions{
			MinVersion: 7, AsOf: time.Minute, ReadBy: time.Minute,
		}, cache.ReadOptions{MinVersion: 7}},
		"unversioned": {unversioned, own, cache.ReadOptions{HasMaxAge: true}},
	} {
		t.Run(name, func(t *testing.T) {
			var clock atomic.Int64
			clock.Store(int64(time.Hour))
			setClock := func(_ string, c *rpc.Config) { c.Node = clockedNode{c.Node, &clock} }
			bubbleWith(t, 3, setClock, func(t *testing.T, ms *members) {
				ms.set("role", "a", test.answer)
				tokens := [][]byte{
					ms.all[1].get(t, &tenantryv1.GetRequest{Kind: "role", Key: "a"}).GetFreshness().GetToken(),
					ms.all[0].get(t, &tenantryv1.GetRequest{Kind: "role", Key: "a"}).GetFreshness().GetToken(),
				}
				for _, token := range tokens {
					ms.all[1].node.CachedReads()
					ms.all[0].get(t, &tenantryv1.GetRequest{Kind: "role", Key: "a", After: token})
					wantOptions(t, "forwarded", test.same, ms.all[1].node.CachedReads())
					ms.all[1].get(t, &tenantryv1.GetRequest{Kind: "role", Key: "a", After: token})
					wantOptions(t, "directly", test.same, ms.all[1].node.CachedReads())
					ms.all[1].Kill()
					ms.all[0].get(t, &tenantryv1.GetRequest{Kind: "role", Key: "a", After: token})
					wantOptions(t, "by the other owner", test.none, ms.all[2].node.CachedReads())
					ms.all[1].Work(0)
					time.Sleep(time.Second)
				}
				_, err := ms.all[0].cache().Get(t.Context(), &tenantryv1.GetRequest{
					Tenant: "acme", Kind: "role", Key: "b", After: tokens[1],
				})
				wantCode(t, err, connect.CodeInvalidArgument, "after: is the token of another entry")
				clock.Store(int64(time.Second)) // before the token's asOf
				_, err = ms.all[0].cache().Get(t.Context(), &tenantryv1.GetRequest{
					Tenant: "acme", Kind: "role", Key: "a", After: tokens[1],
				})
				wantCode(t, err, connect.CodeInvalidArgument, "after: is not a token")
			})
		})
	}
}

// clockedNode has a clock that a test can set.
type clockedNode struct {
	rpc.Node

	clock *atomic.Int64
}

func (n clockedNode) Now() time.Duration { return time.Duration(n.clock.Load()) }

func wantOptions(t *testing.T, how string, want cache.ReadOptions, reads []rpctest.Read) {
	t.Helper()
	if len(reads) != 1 {
		t.Fatalf("%s: read %v", how, reads)
	}
	if diff := cmp.Diff(want, reads[0].Options); diff != "" {
		t.Errorf("%s: %s", how, diff)
	}
}

// The token of a decision reaches each owner. Only the one that decided recognizes it as its own.
func TestTokenOfCombinedAnswer(t *testing.T) {
	bubble(t, 3, func(t *testing.T, ms *members) {
		ms.seed()
		down := &cache.UnavailableError{}
		ms.all[1].node.Fail("acme", "credit-balance", "u1", down)
		authorize := &tenantryv1.AuthorizeRequest{
			Tenant: "acme", Operation: "crm.leads.create", UserId: "u1",
		}
		res, err := ms.all[0].entitlement().Authorize(t.Context(), authorize)
		if err != nil || !res.GetAllowed() || res.GetCreditCost() != "3.10" {
			t.Fatal(res, err)
		}
		credits := &tenantryv1.CheckCreditsRequest{
			Tenant: "acme", Operation: "crm.leads.create", UserId: "u1",
		}
		check, err := ms.all[0].entitlement().CheckCredits(t.Context(), credits)
		if err != nil || !check.GetCanAfford() {
			t.Fatal(check, err)
		}
		want := map[string]cache.ReadOptions{
			"n2": {MinVersion: 7, Decision: true},
			"n3": {MinVersion: 7, Decision: true, AsOf: time.Minute, ReadBy: time.Minute},
		}
		for _, ask := range []func() error{
			func() error {
				authorize.After = res.GetFreshness().GetToken()
				_, err := ms.all[0].entitlement().Authorize(t.Context(), authorize)
				return err
			},
			func() error {
				credits.After = check.GetFreshness().GetToken()
				_, err := ms.all[0].entitlement().CheckCredits(t.Context(), credits)
				return err
			},
		} {
			ms.all[1].node.CachedReads()
			ms.all[2].node.CachedReads()
			if err := ask(); err != nil {
				t.Fatal(err)
			}
			for _, m := range ms.all[1:] {
				reads := m.node.CachedReads()
				if len(reads) == 0 {
					t.Errorf("%s read nothing", m.peer.Name)
				}
				for _, r := range reads {
					r.Options.BothSides = false
					r.Options.HasOtherSource = false
					if r.Key != "none" && r.Options != want[m.peer.Name] { // an absent role has no version
						t.Errorf("%s: got %+v", m.peer.Name, r)
					}
				}
			}
		}
	})
}
