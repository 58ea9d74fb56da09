package measure

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/rpc/client"
)

// BenchmarkLibraries compares both libraries with other ways to decide for the crowd inside an
// application, by the CPU time of its process. It checks each answer. The rows "half" have half the
// room that the crowd needs, and ask about the tenant of rank r with a weight of 1/r.
func BenchmarkLibraries(b *testing.B) {
	node, questions := startCrowd(b), crowdQuestions()
	skewed := skew(questions, 2*len(questions))
	tenants, file := handWritten(b, questions, skewed)
	library := crowdClient(b, node, 0)
	ask := func(c *client.Client, q *crowdQuestion) error {
		a, err := c.Authorize(b.Context(), q.tenant, q.operation, q.user)
		if err != nil {
			return err
		}
		return q.check(a.Allowed)
	}
	fill := func(b *testing.B) {
		all := duel{callers: 32, calls: len(questions)}
		all.round(b, &side{call: func(i int) error { return ask(library, &questions[i]) }})
	}
	count, loops := len(questions), duel{callers: 1, calls: 1}

	b.Run("go", func(b *testing.B) {
		ctx := b.Context()
		allowed := func(q *crowdQuestion) error {
			isAllowed, err := library.Allowed(ctx, q.tenant, q.operation, q.user)
			if err != nil {
				return err
			}
			return q.check(isAllowed)
		}
		authorize := func(q *crowdQuestion) error { return ask(library, q) }
		byHand := func(q *crowdQuestion) error { return q.check(tenants.allows(q)) }
		casbin := buildProgram(b, "casbin")
		cached, plain := startContestant(b, casbin, file), startContestant(b, casbin, file)
		fill(b)
		// Authorize stands between other processes, so that no other side pays for its garbage.
		loops.compare(b, []entrant{
			{"map", inLoop(questions, byHand), count},
			{"allowed", inLoop(questions, allowed), count},
			{"cached-casbin", cached.side("cached", count), count},
			{"authorize", inLoop(questions, authorize), count},
			{"casbin", plain.side("plain", count/4), count / 4},
		})
		b.ReportMetric(float64(library.Stats().Bytes)/(1<<20), "MiB")
	})
	b.Run("half", func(b *testing.B) {
		fill(b)
		half, next := crowdClient(b, node, library.Stats().Bytes/2), skewed
		reportLocal(b, count, func(count int) float64 {
			before := half.Stats().LocalDecisions
			some := duel{callers: 8, calls: count}
			some.round(b, &side{call: func(i int) error { return ask(half, &questions[next[i]]) }})
			next = next[count:]
			return float64(half.Stats().LocalDecisions - before)
		})
	})
	b.Run("nodejs", func(b *testing.B) {
		js := startContestant(b, "node", crowdInNodeJS, file, node.URL)
		size := js.run("fill", count)
		loops.compare(b, []entrant{
			{"map", js.side("map", count), count},
			{"allowed", js.side("library", count), count},
			{"authorize", js.side("authorize", count), count},
		})
		b.ReportMetric(size/(1<<20), "MiB")
		reportLocal(b, count, func(count int) float64 { return js.run("half", count) })
	})
}

const crowdInNodeJS = "../../../rpc/client-ts/test/bench-crowd.mjs"

func crowdClient(b *testing.B, node *nodetest.Process, size int64) *client.Client {
	return nodetest.NewClient(b, client.Config{
		Nodes: []string{node.URL}, Token: client.StaticToken("any"), Timeout: time.Minute,
		NearCache: client.NearCache{Tenants: []string{"*"}, Bytes: size},
		Logger:    slog.New(slog.DiscardHandler),
	})
}

// inLoop returns a side whose call asks all questions in this process.
func inLoop(questions []crowdQuestion, ask func(*crowdQuestion) error) side {
	return side{cpu: ownCPU, call: func(int) error {
		for i := range questions {
			if err := ask(&questions[i]); err != nil {
				return err
			}
		}
		return nil
	}}
}

// reportLocal reports the share of decisions that wait for no request, after as many to warm up.
func reportLocal(b *testing.B, count int, countLocal func(count int) float64) {
	countLocal(count)
	b.ReportMetric(100*countLocal(count)/float64(count), "no-request-%")
}

// skew returns the indexes of random questions, whose tenants follow Zipf's law.
func skew(questions []crowdQuestion, count int) (indexes []int) {
	byTenant := make(map[string][]int)
	for i, q := range questions {
		byTenant[q.tenant] = append(byTenant[q.tenant], i)
	}
	sums, sum := make([]float64, askedTenants()), 0.0
	for i := range sums {
		sum += 1 / float64(i+1)
		sums[i] = sum
	}
	for range count {
		rank, _ := slices.BinarySearch(sums, sum*rand.Float64())
		own := byTenant[crowdTenant(rank)]
		indexes = append(indexes, own[rand.N(len(own))])
	}
	return indexes
}

// lockedMap is what an application would write by hand.
type lockedMap struct {
	mu      sync.RWMutex
	Tenants map[string]*mapTenant
}

type mapTenant struct {
	Users    map[string]mapUser  `json:"users"`
	Roles    map[string][]string `json:"roles"`
	Costs    map[string]float64  `json:"costs"`
	Balances map[string]float64  `json:"balances"`
}

type mapUser struct {
	Status string   `json:"status"`
	Roles  []string `json:"roles"`
}

func (m *lockedMap) allows(q *crowdQuestion) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	t := m.Tenants[q.tenant]
	covers := func(permission string) bool {
		prefix, isWildcard := strings.CutSuffix(permission, "*")
		return permission == q.operation || (isWildcard && strings.HasPrefix(q.operation, prefix))
	}
	permits := func(role string) bool { return slices.ContainsFunc(t.Roles[role], covers) }
	user := t.Users[q.user]
	return user.Status == "active" && slices.ContainsFunc(user.Roles, permits) &&
		t.Balances[q.user] >= t.Costs[q.operation]
}

// handWritten returns the crowd as a JSON file for other processes, and as a map. The map comes
// from the file, so that each tenant has its own memory.
func handWritten(b *testing.B, questions []crowdQuestion, skewed []int) (*lockedMap, string) {
	tenants := make(map[string]mapTenant)
	for i := range askedTenants() {
		t := mapTenant{map[string]mapUser{}, crowdRoles, crowdCosts, map[string]float64{}}
		for j := range crowdUsers {
			m := crowdMember(i, j)
			t.Users[m.id], t.Balances[m.id] = mapUser{m.status, m.roles}, m.credits
		}
		tenants[crowdTenant(i)] = t
	}
	file, m := writeCrowd(b, tenants, questions, skewed), new(lockedMap)
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, m)
	}
	if err != nil {
		b.Fatal(err)
	}
	return m, file
}

// writeCrowd returns a JSON file for a contestant.
func writeCrowd(b *testing.B, tenants map[string]mapTenant, questions []crowdQuestion,
	skewed []int) string {
	var asked []map[string]any
	for _, q := range questions {
		asked = append(asked, map[string]any{
			"tenant": q.tenant, "operation": q.operation, "user": q.user, "allowed": q.allowed,
		})
	}
	text, err := json.Marshal(map[string]any{"tenants": tenants, "questions": asked, "skewed": skewed})
	if err != nil {
		b.Fatal(err)
	}
	return nodetest.WriteFile(b, "crowd.json", string(text))
}

// contestant is a process that answers questions on command.
type contestant struct {
	*nodetest.Process
	command string
	in      io.Writer
	out     io.Reader
}

func startContestant(b *testing.B, command ...string) contestant {
	c := exec.CommandContext(b.Context(), command[0], command[1:]...)
	c.Stderr = os.Stderr
	in, _ := c.StdinPipe()
	out, _ := c.StdoutPipe()
	if err := c.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Wait() })
	return contestant{&nodetest.Process{Process: c.Process, TB: b}, c.String(), in, out}
}

// run sends a command, and returns the number that the process prints.
func (c contestant) run(way string, count int) (number float64) {
	fmt.Fprintln(c.in, way, count)
	if _, err := fmt.Fscanln(c.out, &number); err != nil && !c.TB.Failed() {
		c.TB.Errorf("%s: %s: %v", c.command, way, err)
	}
	return number
}

// side returns a side for a way that prints the CPU time so far in microseconds.
func (c contestant) side(way string, count int) side {
	return side{
		cpu:  func() time.Duration { return time.Duration(c.run(way, 0)) * time.Microsecond },
		call: func(int) error { c.run(way, count); return nil },
	}
}
