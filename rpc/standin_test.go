package rpc_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/internal/retry"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// know gives a node the inputs that let ann read docs, or their failure.
//
//	fresh, suspended   the origin answers
//	grace, stale       memory stands in
//	cold, changed      the node has no value, and in the second case knows why
func (m *member) know(how string) {
	documents := map[rpctest.Entry]string{
		{Kind: "user-status", Key: "ann"}: `{"status":"active","roles":["reader"]}`,
		{Kind: "role", Key: "reader"}:     `{"permissions":["docs.read"]}`,
	}
	for e, value := range documents {
		a := cache.Answer{Value: []byte(value), Source: cache.SourceOrigin}
		switch how {
		case "suspended":
			a.Value = []byte(strings.Replace(value, "active", "suspended", 1))
		case "grace":
			a.State = cache.Provisional
		case "stale":
			a.State = cache.Stale
		case "cold", "changed":
			fault := &cache.FaultError{Reason: "connect"}
			m.node.Fail("acme", e.Kind, e.Key,
				&cache.UnavailableError{Err: fault, KnowsChange: how == "changed"})
			continue
		}
		a.StandsIn = a.State != cache.Fresh
		m.node.Set("acme", e.Kind, e.Key, a)
	}
}

// mayRead describes a node's decision about ann.
func (m *member) mayRead(ctx context.Context) string {
	res, err := m.entitlement().Authorize(ctx, &tenantryv1.AuthorizeRequest{
		Tenant: "acme", Operation: "docs.read", UserId: "ann", SkipCredits: true,
		AcceptStale: durationpb.New(time.Hour),
	})
	if err != nil {
		return connect.CodeOf(err).String()
	}
	return fmt.Sprint(res.GetFreshness().GetState(), " ", res.GetAllowed())
}

func TestOwnerThatIsCutOffAsksTheOther(t *testing.T) {
	for _, c := range []struct{ first, second, want string }{
		{"stale", "fresh", "FRESH true"},
		{"grace", "fresh", "FRESH true"},
		{"grace", "suspended", "FRESH false"},
		{"stale", "grace", "PROVISIONAL true"},
		{"grace", "stale", "PROVISIONAL true"},
		{"grace", "grace", "PROVISIONAL true"},
		{"grace", "cold", "PROVISIONAL true"},
		{"stale", "cold", "STALE true"},
		{"cold", "grace", "PROVISIONAL true"},
		{"changed", "suspended", "FRESH false"},
	} {
		for i, asked := range []string{"a forwarder", "the first owner"} {
			t.Run(c.first+" and "+c.second+" at "+asked, func(t *testing.T) {
				bubble(t, 3, func(t *testing.T, ms *members) {
					ms.all[0].know("cold")
					ms.all[1].know(c.first)
					ms.all[2].know(c.second)
					if got := ms.all[i].mayRead(t.Context()); got != c.want {
						t.Errorf("got %s, want %s", got, c.want)
					}
				})
			})
		}
	}
}

// A forwarder knows of no change itself. It may still hold the tenant after a handoff.
func TestForwarderTakesNoGraceForAKnownChange(t *testing.T) {
	for _, others := range []string{"grace", "stale"} {
		bubble(t, 3, func(t *testing.T, ms *members) {
			ms.all[0].know(others)
			ms.all[1].know("changed")
			ms.all[2].know(others)
			if got := ms.all[0].mayRead(t.Context()); got != "unavailable" {
				t.Errorf("%s: the decision is %s", others, got)
			}
			read := &tenantryv1.GetRequest{Tenant: "acme", Kind: "role", Key: "reader"}
			_, err := ms.all[0].cache().Get(t.Context(), read)
			wantCode(t, err, connect.CodeUnavailable, "the origin is unavailable")
		})
	}
}

func TestStandInWaitsBrieflyForTheOtherOwner(t *testing.T) {
	for i, asked := range []string{"a forwarder", "the first owner"} {
		bubble(t, 3, func(t *testing.T, ms *members) {
			ms.all[0].know("cold")
			ms.all[1].know("grace")
			ms.all[2].know("fresh")
			ms.all[2].node.Wait = func(ctx context.Context, _ rpctest.Entry) { <-ctx.Done() }
			began := time.Now()
			got := ms.all[i].mayRead(t.Context())
			const steps = 2 // the status, and then the role
			if took := time.Since(began); got != "PROVISIONAL true" || took > steps*retry.OwnerPatience {
				t.Errorf("%s: %s after %v", asked, got, took)
			}

			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			if got := ms.all[i].mayRead(ctx); got != "PROVISIONAL true" {
				t.Errorf("%s, with a short deadline: %s", asked, got)
			}
		})
	}
}

// A batch of decisions reads the status, and then the role.
func TestThirdNodeWaitsOnceForTheOrigin(t *testing.T) {
	bubble(t, 3, func(t *testing.T, ms *members) {
		ms.all[0].node.Wait = hang(t)
		ms.all[1].know("grace")
		ms.all[2].know("grace")
		began := time.Now()
		got := ms.all[0].askAboutAnn(t.Context(), []string{"decisions"})
		if took := time.Since(began); got != "provisional yes" || took != retry.OwnerPatience {
			t.Errorf("%s after %v", got, took)
		}
	})
}

func TestOutageOfAllOwnersAddsFewReads(t *testing.T) {
	const decisions = 1000
	for i, asked := range []string{"a forwarder", "the first owner"} {
		bubble(t, 3, func(t *testing.T, ms *members) {
			askAll := func(want string) {
				for range decisions {
					if got := ms.all[i].mayRead(t.Context()); got != want {
						t.Fatalf("%s: got %s, want %s", asked, got, want)
					}
				}
			}
			ms.all[0].know("cold")
			ms.all[1].know("grace")
			ms.all[2].know("fresh")
			askAll("FRESH true") // useful retries have no limit
			ms.all[2].node.Reads()
			ms.all[2].know("grace")
			askAll("PROVISIONAL true")
			if got := len(ms.all[2].node.Reads()); got == 0 || got > decisions/4 {
				t.Errorf("%s: the second owner had %d reads for %d decisions", asked, got, decisions)
			}
		})
	}
}

// relayingNode has kinds that change only by commits.
type relayingNode struct{ rpc.Node }

func (relayingNode) LacksCommitProof() bool    { return false }
func (relayingNode) MayHaveEvents(string) bool { return false }

// A firewall drops the first owner's packets to the database.
func TestCurrentDecisionLeavesAnOwnerThatHangs(t *testing.T) {
	relays := func(_ string, c *rpc.Config) { c.Node = relayingNode{c.Node} }
	for i, asked := range []string{"a forwarder", "the first owner"} {
		bubbleWith(t, 3, relays, func(t *testing.T, ms *members) {
			ms.all[1].know("fresh")
			ms.all[2].know("fresh")
			for range 20 { // a forwarder saves up for its hedges
				ms.all[i].mayRead(t.Context())
			}
			ms.all[1].node.Wait = func(ctx context.Context, _ rpctest.Entry) { <-ctx.Done() }
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			res, err := ms.all[i].entitlement().Authorize(ctx, &tenantryv1.AuthorizeRequest{
				Tenant: "acme", Operation: "docs.read", UserId: "ann", SkipCredits: true, Current: true,
			})
			if !res.GetAllowed() || !res.GetFreshness().GetCurrent() {
				t.Errorf("%s: got %v, %v", asked, res, err)
			}
		})
	}
}
