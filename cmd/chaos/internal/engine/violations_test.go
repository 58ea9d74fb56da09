package engine

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/checker"
	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

func TestEveryViolationIsSavedWithItsStates(t *testing.T) {
	const violations = 100
	const role, user = 3, 6 // the items of k0, and their first entries
	r := newTestRun(Scenario{})
	r.checker.Whole = true
	suspended := r.Log.Draft(user, 0, false)
	for suspended.Active() || !suspended.HasRole() {
		suspended = r.Log.Draft(user, 0, false)
	}
	commit := func(drafts map[int]history.Commit) { r.Log.Committing(drafts)() }
	commit(map[int]history.Commit{user: r.Log.Draft(user, 0, false)})
	commit(map[int]history.Commit{user: suspended, role: r.Log.Draft(role, 0, false)})

	q := read(r.Log.Now(), r.Log.Now())
	q.Entry = user
	q.Decision = r.Log.AddDecision(&history.Decision{
		Role: role, Balance: 15, SkipCredits: true, Allowed: true,
	})
	for range violations {
		r.Log.Append([]history.Read{q})
	}
	r.check(history.Never)
	res := newReport([]*Run{r})
	if err := res.SaveViolations(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(res.ViolationsFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`breaks the rule "torn"`, "on user k0 and operation k0 without credits: allowed true",
		"user #41 is active and has the role; role #4 DOES NOT PERMIT",
		"user #40 IS SUSPENDED and has the role; role #42 permits",
	} {
		if got := strings.Count(string(text), want); got != violations {
			t.Errorf("%q occurs %d times, want %d:\n%.1500s", want, got, violations, text)
		}
	}
}

// The read never left the node, so no proxy saw it wait. Only a later sample of the metrics tells.
func TestFullQueueExplainsTheGrace(t *testing.T) {
	for outcome, want := range map[string]int{"ok": 1, "not_sent": 0, "cpu": 0} {
		synctest.Test(t, func(t *testing.T) {
			r := newTestRun(Scenario{})
			r.checker.Grace = time.Second
			time.Sleep(time.Minute)
			r.samples.queues.add(r.Log, "n1", nil)
			q := read(r.Log.Now(), r.Log.Now()+2*time.Second)
			q.State, q.Source, q.Age = history.Provisional, history.SourceOrigin, time.Minute
			r.Log.Append([]history.Read{q})
			time.Sleep(3 * time.Second)
			r.check(history.Never)

			series := `tenantry_origin_requests_total{kind="credit-config",outcome="` + outcome + `"}`
			r.samples.queues.add(r.Log, "n1", map[string]float64{series: 1})
			r.checkAgain()
			if r.broken[checker.RuleState] != want || len(r.broken) != want {
				t.Errorf("after a read with the outcome %s: violations %v, want %d", outcome, r.broken, want)
			}
		})
	}
}
