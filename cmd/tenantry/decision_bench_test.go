package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/subscriber/redistest"
)

// BenchmarkPipelinedDecisions measures the CPU time of all three nodes for a decision and for a
// GET, at an owner and through another node. The client is "redis-benchmark -c 8 -P 16". It asks
// for random users, and also repeats one question, which a node forwards only once for a pipeline.
// The results are medians over the iterations.
func BenchmarkPipelinedDecisions(b *testing.B) {
	origin := httptest.NewServer(http.HandlerFunc(serveUsers))
	b.Cleanup(origin.Close)
	nodes := startNodes(b, redistest.Start(b).Addr(), origin.URL, "TENANTRY_KINDS_PRESET=crm-live")
	ways := make(map[string]*sizedNode)
	for _, n := range nodes {
		untilB(b, "the answer is a fresh yes from memory", func() bool {
			a, err := n.client.Authorize(b.Context(), "123", "crm.leads.create", "000000000001")
			if err != nil || !a.Allowed ||
				!strings.HasPrefix(freshnessText(a.Freshness), "fresh (source memory") {
				return false
			}
			if a.Freshness.GetNode() == n.name {
				ways["owner"] = n
			} else {
				ways["forwarded"] = n
			}
			return true
		})
	}
	commands := map[string]string{
		"get":      "GET 123:user-status:__rand_int__",
		"decision": "TENANTRY.AUTHORIZE 123 crm.leads.create __rand_int__",
		"repeated": "TENANTRY.AUTHORIZE 123 crm.leads.create 000000000001",
	}
	rounds := make(map[string][]float64)
	for b.Loop() {
		for way, calls := range map[string]int{"owner": 320_000, "forwarded": 80_000} {
			for name, command := range commands {
				used := nodes.cpu(b)
				ways[way].pipeline(b, calls, command)
				unit := name + "-" + way + "-cpu-µs"
				rounds[unit] = append(rounds[unit], (nodes.cpu(b)-used)*1e6/float64(calls))
			}
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, all := range rounds {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], unit)
	}
}

// pipeline repeats a command. redis-benchmark fails at the first reply that is an error.
func (n *sizedNode) pipeline(b *testing.B, calls int, command string) {
	args := fmt.Sprintf("-q -c 8 -P 16 -h 127.0.0.1 -p %s -r %d -n %d", n.respPort, pipedUsers, calls)
	c := exec.CommandContext(b.Context(), "redis-benchmark", strings.Fields(args+" "+command)...)
	if out, err := c.CombinedOutput(); err != nil {
		b.Fatalf("%s: %v\n%s", command, err, out)
	}
}

const pipedUsers = 1000

// serveUsers is the origin. Users are named as redis-benchmark writes random numbers.
// Each has two roles of ten permissions, and the last permission matches.
func serveUsers(w http.ResponseWriter, r *http.Request) {
	var items []string
	list, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/api/tenants/123/"), "/")
	switch list {
	case "user-status", "credit-balances", "users":
		for i := range pipedUsers {
			items = append(items, fmt.Sprintf(`{"userId":"%012d","status":"active",`+
				`"roles":["deals","leads"],"availableCredits":100,"version":1}`, i))
		}
	case "roles":
		for _, role := range []string{"deals", "leads"} {
			items = append(items, fmt.Sprintf(`{"roleId":%q,"permissions":[%s"crm.%s.*"],"version":1}`,
				role, strings.Repeat(`"crm.contacts.merge",`, 9), role))
		}
	case "credit-configs":
		items = []string{`{"operationCode":"crm.leads.create","creditCost":2.5,"version":1}`}
	}
	for _, item := range items {
		if strings.Contains(item, `"`+strings.TrimSuffix(key, "/credits")+`"`) {
			fmt.Fprint(w, item)
			return
		}
	}
	fmt.Fprintf(w, "[%s]", strings.Join(items, ","))
}
