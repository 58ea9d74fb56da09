package engine

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// Samples come every 2 s. A fault lasts from second 6 to 8, and the wait begins at second 14.
func TestHealingJudgesTheLoad(t *testing.T) {
	for _, c := range []struct {
		name        string
		loads       []float64
		onlyPromise bool
		want        string
	}{
		{"it returns", []float64{900, 100, 120, 5, 5, 5, 800, 210}, false, ""},
		{"it stays high", []float64{900, 100, 120, 5, 5, 5, 800, 211}, false, "211 requests a second"},
		{"a busy machine", []float64{900, 100, 120, 5, 5, 5, 800, 800}, true, ""},
		{"no new sample", []float64{900, 100, 120, 5, 5, 5, 100}, false, "unknown"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTestRun(Scenario{})
				r.Heal = time.Minute
				r.Reads = 1
				r.OnlyPromise = c.onlyPromise
				for i, perSecond := range c.loads {
					begin := time.Duration(i) * sampleInterval
					r.samples.add(originLoad{begin, begin + sampleInterval, perSecond})
				}
				time.Sleep(6 * time.Second)
				end := r.Log.Begin(history.Fault{Type: "origin-cut"})
				time.Sleep(2 * time.Second)
				end()

				got := strings.Join(r.judgeHealing(nil, 14*time.Second).Broken, "; ")
				if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestRunNamesWhatStaysBroken(t *testing.T) {
	r := newTestRun(Scenario{})
	troubles := []testbed.Trouble{{Node: "n2", Text: "cannot call n1"}}
	r.healings = append(r.healings, r.judgeHealing(troubles, 0))
	res := newReport([]*Run{r})
	if res.Passed() {
		t.Error("the run has passed")
	}
	var out strings.Builder
	if err := res.Print(&out, "reads", r.Bound); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "NOT HEALED 0 s after the faults:\n  n2 cannot call n1\n") {
		t.Errorf("the report does not name the trouble:\n%s", &out)
	}
}
