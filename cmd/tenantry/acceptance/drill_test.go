package acceptance

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// The values of redis.mode in the drill.
const (
	withRedis    = "standalone"
	withoutRedis = "none"
)

// TestDrill runs each event in a production of its own, and prints a table. It needs an idle
// machine. REDIS=none uses replicas.
//
// A plain query and both libraries get the same questions about 20 tenants in memory. The libraries
// have near caches, and call HAProxy unless the event says otherwise. A decision is lost if it
// fails, is a stale yes, or takes over 5 s. It is provisional if only the grace period allowed it.
// The last two columns count further questions, which the grace period does not cover: those with
// current, and those for a tenant that changes twice a second.
func TestDrill(t *testing.T) {
	mode := cmp.Or(os.Getenv("REDIS"), withRedis)
	if mode != withRedis && mode != withoutRedis {
		t.Fatalf("REDIS is %q, want %s or %s", mode, withRedis, withoutRedis)
	}
	events := slices.DeleteFunc(slices.Clone(drillEvents), func(e drillEvent) bool {
		return e.onlyMode != "" && e.onlyMode != mode
	})
	rows := make([]string, len(events))
	t.Cleanup(func() { fmt.Print("\n", drillHeader, strings.Join(rows, ""), "\n") })
	for i, e := range events {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			p := newProduction(t)
			if e.prepare != nil {
				e.prepare(p)
			}
			p.deploy(mode)
			questions := warmQuestions()
			if e.needsColdReplica && mode == withoutRedis {
				questions = slices.DeleteFunc(questions, func(q question) bool { return !q.want })
			}
			load := startTraffic(p, questions)
			defer func() { // an event that cannot finish has a row too
				load.stop()
				rows[i] = judgeEvent(t, e, load)
			}()

			keepAsking(2 * time.Second)
			if e.expiry != nil {
				e.expiry.run(p)
				return
			}
			e.run(p)
			p.awaitProofs()
			keepAsking(pastBound)
			nodetest.Until(t, "all answers are fresh again", p.isWarm)
		})
	}
}

// keepAsking lets the traffic run.
func keepAsking(d time.Duration) {
	time.Sleep(d) // sleep: an event has a duration
}

const drillHeader = "| event | what happens | asked | query lost | Go lost | Node.js lost " +
	"| provisional | slowest ms | `current` lost | just changed lost |\n" +
	"| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |\n"

// judgeEvent fails the test if the event has cost too much, and returns its row of the table.
func judgeEvent(t *testing.T, e drillEvent, load *traffic) string {
	query := load.count(warm, plainQuery)
	both := load.count(warm, goApp, nodeApp)
	what := e.what
	mustAnswer := []group{warm, withCurrent, justChanged}
	switch {
	case e.expiry != nil:
		what += fmt.Sprintf(" `%s` warns, and `%s` pages.", e.expiry.warning, e.expiry.page)
		mustAnswer = nil
	case e.needsGrace:
		mustAnswer = []group{warm}
	}
	for _, g := range mustAnswer {
		if got := load.count(g, goApp, nodeApp); got.lost > 0 {
			t.Errorf("the group %q lost %v decisions: %v", g, got, got.failures)
		}
	}
	if both.provisional > 0 && !e.needsGrace {
		t.Errorf("%d yeses were provisional, but this event must not need the grace", both.provisional)
	}
	if e.maxWrite > 0 && load.slowestWrite > e.maxWrite {
		t.Errorf("a write took %v, want at most %v", load.slowestWrite, e.maxWrite)
	}
	if t.Failed() {
		what = "FAILED: " + what
	}
	return fmt.Sprintf("| `%s` | %s | %d | %d | %d | %d | %d | %d | %d | %d |\n", e.name, what,
		query.asked, query.lost, load.count(warm, goApp).lost, load.count(warm, nodeApp).lost,
		both.provisional, both.slowest.Milliseconds(),
		load.count(withCurrent, goApp, nodeApp).lost, load.count(justChanged, goApp, nodeApp).lost)
}
