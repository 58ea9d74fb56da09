package measure

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

// BenchmarkSaaSDecision compares the CPU time of a decision under saas, with plans, to one under
// crm-live. At a node, the client is "redis-benchmark -c 8 -P 16". The Go library asks 250,000
// different questions, so that the rules run for nearly each.
func BenchmarkSaaSDecision(b *testing.B) {
	origin := nodetest.StartOrigin(b, http.HandlerFunc(serveAccounts))
	start := func(config string) *nodetest.Process {
		return nodetest.Rig{Origin: origin, Config: "origin: {max_lag: 0s}\n" + config}.Start(b)
	}
	saas := start("kinds: {preset: saas}\ndecisions: {plan: true}")
	live := start("kinds: {preset: crm-live}")
	b.Run("node", func(b *testing.B) {
		const calls = 160_000
		d := duel{callers: 1, calls: 1, keys: calls}
		d.ours, d.yardstick = decisionsAt(b, saas, calls), decisionsAt(b, live, calls)
		d.run(b)
		d.report(b, "cpu-µs", func(r round) float64 { return cpuPerCall(r) / calls })
	})
	b.Run("library", func(b *testing.B) {
		d := duel{callers: 1, calls: 100_000, keys: 1}
		d.ours, d.yardstick = decisionsFromCopies(b, saas), decisionsFromCopies(b, live)
		d.run(b)
		d.report(b, "cpu-µs", cpuPerCall)
	})
}

// decisionsAt returns a side whose one call is a run of redis-benchmark.
func decisionsAt(b *testing.B, node *nodetest.Process, calls int) side {
	nodetest.Until(b, "the answer is a fresh yes from memory", func() bool {
		a, err := node.Client.Authorize(b.Context(), "123", "crm.leads.0", "000000000001")
		return err == nil && a.Allowed && freshFromMemory(a.Freshness)
	})
	return side{cpu: node.CPU, call: func(int) error {
		pipeline(b, node, calls, "TENANTRY.AUTHORIZE 123 crm.leads.0 __rand_int__")
		return nil
	}}
}

const pricedOperations = 250

// decisionsFromCopies returns a side whose client has copies of all inputs.
func decisionsFromCopies(b *testing.B, node *nodetest.Process) side {
	c := nodetest.NewClient(b, client.Config{
		Nodes: []string{node.URL}, NearCache: client.NearCache{Tenants: []string{"*"}},
		Logger: slog.New(slog.DiscardHandler),
	})
	var operations, users []string
	for i := range pricedOperations {
		operations = append(operations, fmt.Sprint("crm.leads.", i))
	}
	for i := range pipedUsers {
		users = append(users, fmt.Sprintf("%012d", i))
	}
	ctx := b.Context()
	for i, user := range users {
		nodetest.Until(b, "copies say yes", func() bool {
			a, err := c.Authorize(ctx, "123", operations[i%len(operations)], user)
			return err == nil && a.Allowed && a.Freshness.GetSource() == tenantryv1.Freshness_NEAR
		})
	}
	return side{cpu: ownCPU, call: func(int) error {
		_, err := c.Authorize(ctx, "123", operations[rand.N(len(operations))], users[rand.N(len(users))])
		return err
	}}
}

// serveAccounts is [serveUsers] for both presets, with a plan and more costs. Each user has an
// account with the same name, and each role has an exception.
func serveAccounts(w http.ResponseWriter, r *http.Request) {
	var items []string
	list, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/api/tenants/123/"), "/")
	switch list {
	case "user-status", "credit-balances", "users":
		for i := range pipedUsers {
			items = append(items, fmt.Sprintf(`{"userId":"%012[1]d","account":"%012[1]d",`+
				`"accountId":"%012[1]d","status":"active","roles":["deals","leads"],`+
				`"availableCredits":100,"version":1}`, i))
		}
	case "roles":
		for _, role := range []string{"deals", "leads"} {
			items = append(items, fmt.Sprintf(`{"roleId":%[1]q,"permissions":[%[2]s"crm.%[1]s.*"],`+
				`"except":["crm.%[1]s.delete"],"version":1}`,
				role, strings.Repeat(`"crm.contacts.merge",`, 9)))
		}
	case "credit-configs":
		for i := range pricedOperations {
			items = append(items,
				fmt.Sprintf(`{"operationCode":"crm.leads.%d","creditCost":2.5,"version":1}`, i))
		}
	case "plan":
		fmt.Fprint(w, `{"permissions":["crm.contacts.*","crm.deals.*","crm.leads.*"],"version":1}`)
		return
	}
	writeItems(w, items, strings.TrimSuffix(key, "/credits"))
}
