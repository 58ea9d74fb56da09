package measure

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/nodetest"
)

// BenchmarkPipelinedDecisions measures the CPU time of all three nodes for a decision and for a
// GET, at an owner and through another node. The client is "redis-benchmark -c 8 -P 16". It asks
// for random users, and also repeats one question, which a node forwards only once for a pipeline.
// The results are medians over the iterations.
func BenchmarkPipelinedDecisions(b *testing.B) {
	origin := nodetest.StartOrigin(b, http.HandlerFunc(serveUsers))
	nodes := nodetest.Rig{Origin: origin, Config: "kinds: {preset: crm-live}"}.StartCluster(b, 3)
	ways := make(map[string]*nodetest.Process)
	for _, n := range nodes {
		nodetest.Until(b, "the answer is a fresh yes from memory", func() bool {
			a, err := n.Client.Authorize(b.Context(), "123", "crm.leads.create", "000000000001")
			if err != nil || !a.Allowed || !freshFromMemory(a.Freshness) {
				return false
			}
			if a.Freshness.GetNode() == n.Name {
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
				used := nodes.CPU()
				pipeline(b, ways[way], calls, command)
				unit := name + "-" + way + "-cpu-µs"
				rounds[unit] = append(rounds[unit], (nodes.CPU()-used).Seconds()*1e6/float64(calls))
			}
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, all := range rounds {
		b.ReportMetric(median(all), unit)
	}
}

// pipeline repeats a command. redis-benchmark fails at the first reply that is an error.
func pipeline(b *testing.B, p *nodetest.Process, calls int, command string) {
	host, port, _ := net.SplitHostPort(p.RESP)
	args := fmt.Sprintf("-q -c 8 -P 16 -h %s -p %s -r %d -n %d", host, port, pipedUsers, calls)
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
	writeItems(w, items, strings.TrimSuffix(key, "/credits"))
}
