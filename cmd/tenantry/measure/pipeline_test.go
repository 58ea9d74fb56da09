package measure

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// BenchmarkPipelinedGet measures the CPU time of a GET at an owner, and at redis-server with the
// same keys and values, in turns. The client is "redis-benchmark -c 8 -P 16". SERVERS names further
// servers, such as "redis8=/opt/redis/bin/redis-server valkey9=valkey-server". The results are
// medians over the iterations.
func BenchmarkPipelinedGet(b *testing.B) {
	url := nodetest.StartOrigin(b, http.HandlerFunc(serveUsers))
	nodes := nodetest.Rig{Origin: url}.StartCluster(b, 3)
	var owner *nodetest.Process
	nodetest.Until(b, "an owner answers from memory", func() bool {
		e, err := nodes[0].Client.Get(b.Context(), "123", "user-status", "000000000001")
		if err != nil {
			return false
		}
		owner = nodes.Named(e.Freshness.GetNode())
		return freshFromMemory(e.Freshness)
	})
	var keys []string
	for i := range pipedUsers {
		keys = append(keys, fmt.Sprintf("123:user-status:%012d", i))
	}
	servers := map[string]*nodetest.Process{"ours": owner}
	for server := range strings.FieldsSeq("redis=redis-server " + os.Getenv("SERVERS")) {
		name, program, ok := strings.Cut(server, "=")
		if !ok || servers[name] != nil {
			b.Fatalf("SERVERS has %q; write NAME=PROGRAM with a new name", server)
		}
		servers[name] = startCopy(b, program, owner, keys)
	}
	const calls = 160_000
	rounds := make(map[string][]float64)
	for b.Loop() {
		took := make(map[string]float64)
		for name, s := range servers {
			used := s.CPU()
			pipeline(b, s, calls, "GET 123:user-status:__rand_int__")
			took[name] = (s.CPU() - used).Seconds() * 1e6 / calls
		}
		for name, cpu := range took {
			rounds[name+"-cpu-µs"] = append(rounds[name+"-cpu-µs"], cpu)
			if name != "ours" {
				rounds[name+"-ratio"] = append(rounds[name+"-ratio"], took["ours"]/cpu)
			}
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, all := range rounds {
		b.ReportMetric(median(all), unit)
	}
}

// startCopy starts a program like redis-server, and gives it the entries of a node.
func startCopy(b *testing.B, program string, of *nodetest.Process,
	keys []string) *nodetest.Process {
	port := redistest.FreePort(b)
	s := nodetest.Spawn(b, nil, program, "--bind", "127.0.0.1", "--port", port, "--save", "",
		"--dir", b.TempDir())
	s.RESP = "127.0.0.1:" + port
	from := redis.NewClient(&redis.Options{Addr: of.RESP})
	defer from.Close()
	to := redis.NewClient(&redis.Options{Addr: s.RESP})
	defer to.Close()
	nodetest.Until(b, program+" answers", func() bool { return to.Ping(b.Context()).Err() == nil })
	for some := range slices.Chunk(keys, 100) {
		values, err := from.MGet(b.Context(), some...).Result()
		if err == nil {
			var pairs []any
			for i, value := range values {
				pairs = append(pairs, some[i], value)
			}
			err = to.MSet(b.Context(), pairs...).Err()
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	return s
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
