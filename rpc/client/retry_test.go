package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// replica is a node that follows a database alone.
type replica struct {
	*rpctest.Node

	host     *rpctest.Host
	unproven atomic.Bool
}

func (r *replica) LacksCommitProof() bool  { return r.unproven.Load() }
func (*replica) MayHaveEvents(string) bool { return false }

// know changes what the replica has for the inputs of ann's decision:
//
//	fresh, suspended         the origin answers
//	grace, stale, stale-no   memory stands in
//	cold, changed, disputed  the replica has no value, and in the last two cases knows why
func (r *replica) know(how string) {
	for item, value := range documents {
		if how == "suspended" || how == "stale-no" {
			value = strings.Replace(value, "active", "suspended", 1)
		}
		a := fresh(value)
		fault := &cache.UnavailableError{Err: &cache.FaultError{Reason: "connect"}}
		switch how {
		case "grace":
			a.State = cache.Provisional
		case "stale", "stale-no":
			a.State = cache.Stale
		case "cold", "changed":
			// The rules miss another input first.
			fault.KnowsChange = how == "changed" && item.Kind == "credit-balance"
			r.Fail("acme", item.Kind, item.Key, fault)
			continue
		case "disputed":
			r.Fail("acme", item.Kind, item.Key, cache.ErrBehind)
			continue
		}
		r.Set("acme", item.Kind, item.Key, a)
	}
	r.LoseEvent("acme")
	time.Sleep(time.Millisecond)
}

// replicas are r0, r1, and r2 in a bubble.
type replicas struct {
	*testing.T
	network rpctest.Network
	all     []*replica
}

func withReplicas(t *testing.T, test func(*replicas)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		rs := &replicas{T: t}
		for i := range 3 {
			n, config := liveNode(t, fmt.Sprint("r", i))
			r := &replica{Node: n}
			config.Node = r
			config.Cluster = nil
			r.host = rs.network.Serve(config.Process.Name, rpc.NewHandler(config))
			rs.all = append(rs.all, r)
		}
		test(rs)
	})
}

// client returns a client of the first n replicas.
func (rs *replicas) client(n int, config client.Config) *client.Client {
	for i := range n {
		config.Nodes = append(config.Nodes, fmt.Sprint("http://r", i))
	}
	if config.Transport == nil {
		config.Transport = &rs.network
	}
	return new(logBuffer).client(rs.T, config)
}

// holder warms a client, and returns the replica that gave its copies, and the other one.
func (rs *replicas) holder(lib *client.Client) (holder, other *replica) {
	a, err := lib.Authorize(rs.Context(), "acme", "leads.create", "ann")
	if err != nil {
		rs.Fatal(err)
	}
	if a.Freshness.GetNode() == "r0" {
		return rs.all[0], rs.all[1]
	}
	return rs.all[1], rs.all[0]
}

// askEveryWay describes the outcomes of the methods that decide. They must be the same. It accepts
// a stale yes.
func askEveryWay(t *testing.T, lib *client.Client) string {
	t.Helper()
	lib = lib.WithAcceptStale(time.Hour)
	describe := func(a client.Authorization, err error) string {
		if isUnavailable(err) {
			return "unavailable"
		}
		return fmt.Sprint(a.Freshness.GetState(), " ", a.Allowed)
	}
	one := describe(lib.Authorize(t.Context(), "acme", "leads.create", "ann"))
	all, err := lib.AuthorizeMany(t.Context(), "acme", []string{"leads.create"}, "ann")
	all = append(all, client.Authorization{})
	if many := describe(all[0], err); many != one {
		t.Errorf("a batch is %s, but one decision %s", many, one)
	}
	return one
}

var withSessions = map[string]client.Config{
	"sessions":   {Sessions: true},
	"near cache": {NearCache: everyTenant},
}

func TestSecondReplicaReplacesAWeakOutcome(t *testing.T) {
	for _, c := range []struct{ first, second, want string }{
		{"stale", "fresh", "FRESH true"},
		{"stale", "suspended", "FRESH false"},
		{"stale", "grace", "PROVISIONAL true"},
		{"stale", "cold", "STALE true"},
		{"stale", "changed", "unavailable"},
		{"stale", "stale-no", "STALE false"},
		{"cold", "fresh", "FRESH true"},
		{"cold", "grace", "PROVISIONAL true"},
		{"cold", "cold", "unavailable"},
		{"grace", "cold", "PROVISIONAL true"},
		{"stale-no", "fresh", "STALE false"},
		{"changed", "suspended", "FRESH false"},
		{"changed", "grace", "unavailable"},
		{"changed", "stale", "unavailable"},
		{"disputed", "grace", "unavailable"},
	} {
		for name, config := range withSessions {
			t.Run(c.first+" then "+c.second+" with "+name, func(t *testing.T) {
				withReplicas(t, func(rs *replicas) {
					lib := rs.client(2, config)
					first, second := rs.holder(lib)
					first.know(c.first)
					second.know(c.second)
					if got := askEveryWay(rs.T, lib); got != c.want {
						rs.Errorf("got %s, want %s", got, c.want)
					}
				})
			})
		}
	}
}

// The order of the two further replicas is up to the library.
func TestThirdReplicaUndoesNoRefusal(t *testing.T) {
	for _, first := range []string{"stale", "cold"} {
		for _, refusal := range []string{"changed", "stale-no"} {
			for refuser := 1; refuser <= 2; refuser++ {
				withReplicas(t, func(rs *replicas) {
					lib := rs.client(3, client.Config{NearCache: everyTenant})
					a, _ := lib.Authorize(rs.Context(), "acme", "leads.create", "ann")
					holder := int(a.Freshness.GetNode()[1] - '0')
					rs.all[holder].know(first)
					rs.all[(holder+refuser)%3].know(refusal)
					rs.all[(holder+3-refuser)%3].know("stale")
					if a, _ := lib.Authorize(rs.Context(), "acme", "leads.create", "ann"); a.Allowed {
						rs.Errorf("%s, and %s at replica +%d: %+v", first, refusal, refuser, a)
					}
				})
			}
		}
	}
}

func TestClientWithoutSessionsFindsTheHealthyReplica(t *testing.T) {
	for _, how := range []string{"stale", "cold", "changed"} {
		withReplicas(t, func(rs *replicas) {
			lib := rs.client(3, client.Config{})
			rs.all[0].know(how)
			rs.all[1].know(how)
			for range 200 {
				if got := askEveryWay(rs.T, lib); got != "FRESH true" {
					rs.Fatalf("%s: got %s", how, got)
				}
			}
			if got := lib.Stats().Failovers; got == 0 || got > 2 {
				rs.Errorf("%s: %d retries, want the healthy replica to get the calls", how, got)
			}
		})
	}
}

func TestReadsAskASecondReplica(t *testing.T) {
	const balance = "credit-balance"
	for _, c := range []struct{ first, second, want string }{
		{"stale", "fresh", "FRESH"},
		{"stale", "grace", "STALE"}, // the first may know of a change
		{"stale", "changed", "STALE"},
		{"cold", "grace", "PROVISIONAL"},
		{"changed", "fresh", "FRESH"},
		{"changed", "grace", "STATE_UNSPECIFIED"},
	} {
		for name, config := range withSessions {
			withReplicas(t, func(rs *replicas) {
				lib := rs.client(2, config)
				first, second := rs.holder(lib)
				first.know(c.first)
				second.know(c.second)
				one, _ := lib.Get(rs.Context(), "acme", balance, "ann")
				all, err := lib.BatchGet(rs.Context(), "acme",
					client.Item{Kind: "user", Key: "gone"}, client.Item{Kind: balance, Key: "ann"})
				if err != nil || !errors.Is(all[0].Err, client.ErrNotFound) {
					rs.Fatal(all, err)
				}
				for _, got := range []client.Entry{one, all[1].Entry} {
					if got.Freshness.GetState().String() != c.want {
						rs.Errorf("%+v with %s: got %v", c, name, got.Freshness)
					}
				}
			})
		}
	}
}

func TestRetryAllowsNoDeniedOperationOfABatch(t *testing.T) {
	withReplicas(t, func(rs *replicas) {
		lib := rs.client(2, client.Config{Sessions: true})
		first, second := rs.holder(lib)
		first.know("stale")
		lib = lib.WithAcceptStale(time.Hour)
		operations := []string{"leads.create", "deals.create"}
		all, err := lib.PermitsMany(rs.Context(), "acme", operations, "ann")
		if err != nil || !all[0].Allowed || all[1].Allowed || all[0].Freshness.GetState() != 1 {
			rs.Errorf("with the same rights: %+v, %v", all, err)
		}
		second.Set("acme", "role", "rep", fresh(`{"permissions":["*"]}`))
		all, err = lib.PermitsMany(rs.Context(), "acme", operations, "ann")
		if err != nil || all[1].Allowed {
			rs.Errorf("with a new right: %+v, %v", all, err)
		}
	})
}

func TestRetriesHaveABudget(t *testing.T) {
	withReplicas(t, func(rs *replicas) {
		lib := rs.client(2, client.Config{Timeout: time.Second})
		rs.all[0].know("stale")
		rs.all[1].know("stale")
		for range 500 {
			askEveryWay(rs.T, lib)
		}
		if got := lib.Stats().Failovers; got != 100 {
			rs.Errorf("%d retries for 1,000 decisions, want 100", got)
		}
	})
}

func TestFirstOutcomeOutlastsAFrozenSecondReplica(t *testing.T) {
	withReplicas(t, func(rs *replicas) {
		lib := rs.client(2, client.Config{Sessions: true})
		first, second := rs.holder(lib)
		first.know("stale")
		second.host.Freeze()
		ctx, cancel := context.WithTimeout(rs.Context(), 200*time.Millisecond)
		defer cancel()
		a, err := lib.WithAcceptStale(time.Hour).Authorize(ctx, "acme", "leads.create", "ann")
		if !a.Allowed || ctx.Err() != nil {
			rs.Errorf("got %+v, %v; the context has %v", a, err, ctx.Err())
		}
	})
}

// The preferred replica was down when the tenant came into use, and is empty since.
func TestOutageAsksTheReplicaThatGaveTheCopies(t *testing.T) {
	withReplicas(t, func(rs *replicas) {
		lib := rs.client(2, client.Config{NearCache: everyTenant})
		preferred, survivor := rs.holder(lib)
		preferred.host.Kill()
		time.Sleep(time.Second)
		askEveryWay(rs.T, lib)
		preferred.host.Work(0)
		time.Sleep(time.Minute)

		// The replicas lose their proofs a moment apart, and the database hangs.
		preferred.know("cold")
		preferred.Wait = func(ctx context.Context, _ rpctest.Entry) { <-ctx.Done() }
		survivor.know("grace")
		survivor.unproven.Store(true)
		for _, pause := range []time.Duration{time.Second, 50 * time.Second, 0} {
			if got := askEveryWay(rs.T, lib); got != "PROVISIONAL true" {
				rs.Errorf("got %s", got)
			}
			time.Sleep(pause)
			preferred.unproven.Store(true)
		}
	})
}

func TestCopiesLeaveAReplicaThatIsCutOff(t *testing.T) {
	withReplicas(t, func(rs *replicas) {
		lib := rs.client(2, client.Config{NearCache: everyTenant})
		cutOff, healthy := rs.holder(lib)
		cutOff.know("grace")
		cutOff.unproven.Store(true)
		healthy.know("suspended")
		time.Sleep(3 * time.Second)
		if got := askEveryWay(rs.T, lib); got != "FRESH false" || lib.Stats().LocalDecisions == 0 {
			rs.Errorf("got %s, and %+v", got, lib.Stats())
		}

		rs.Log("in a later outage, the replica that knows more has the grace")
		healthy.unproven.Store(true)
		healthy.know("stale-no")
		time.Sleep(time.Minute)
		if got := askEveryWay(rs.T, lib); got != "STALE false" {
			rs.Errorf("got %s", got)
		}
	})
}

// unfairBalancer leads sessions to r0, and all other requests to r1.
type unfairBalancer struct{ next http.RoundTripper }

func (b unfairBalancer) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.URL.Host = "r1"
	if strings.Contains(req.URL.Path, "SessionService") {
		req.URL.Host = "r0"
	}
	return b.next.RoundTrip(req)
}

func TestQuestionFollowsItsReadsThroughABalancer(t *testing.T) {
	withReplicas(t, func(rs *replicas) {
		lib := rs.client(1, client.Config{NearCache: everyTenant, Transport: unfairBalancer{&rs.network}})
		warm, cold := rs.holder(lib)
		warm.know("grace")
		cold.know("cold")
		if got := askEveryWay(rs.T, lib); got != "PROVISIONAL true" {
			rs.Errorf("got %s", got)
		}
		credits, err := lib.CheckCredits(rs.Context(), "acme", "leads.create", "ann")
		if !credits.CanAfford {
			rs.Errorf("got %+v, %v", credits, err)
		}
		warm.Set("acme", "credit-balance", "ann", cache.Answer{Absent: true, State: cache.Provisional})
		_, err = lib.CheckCredits(rs.Context(), "acme", "leads.create", "ann")
		if !errors.Is(err, client.ErrNotFound) || client.Reason(err) != "absent" {
			rs.Errorf("without a balance: %v", err)
		}

		rs.Log("if only the replica of the session is cut off, the balancer gets its chance")
		warm.know("stale")
		warm.unproven.Store(true)
		cold.know("fresh")
		time.Sleep(time.Second)
		if got := askEveryWay(rs.T, lib); got != "FRESH true" {
			rs.Errorf("got %s", got)
		}
	})
}

func TestLargeBatchesFitIntoASession(t *testing.T) {
	withReplicas(t, func(rs *replicas) {
		lib := rs.client(1, client.Config{NearCache: everyTenant, Transport: unfairBalancer{&rs.network}})
		warm, cold := rs.holder(lib)
		warm.know("grace")
		cold.know("cold")
		operations := make([]string, 200)
		for i := range operations {
			operations[i] = fmt.Sprintf("leads.%0250d", i)
		}
		for range 100 { // 5 MB together
			go func() {
				if _, err := lib.PermitsMany(rs.Context(), "acme", operations, "ann"); err != nil {
					rs.Error(err)
				}
			}()
		}
		time.Sleep(time.Minute)
	})
}
