package engine

import (
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// newHotRun returns a run with five nodes. Its history has 1,000 plain reads, so about 600 reached
// no owner. It also has reads that no copy may answer.
func newHotRun(change func(*Settings)) *Run {
	s := newTestRun(Scenario{}).Settings
	s.Nodes = 5
	s.Redis = testbed.Standalone
	s.HotReads = 200
	s.Quiet = heatTime
	if change != nil {
		change(&s)
	}
	r := newRun(&Scenario{}, s, 0, 1)
	addStep(r, "start", time.Nanosecond, time.Minute)
	plain := read(time.Second, time.Second)
	bounded := plain
	bounded.Current = true
	failed := plain
	failed.Result = history.Timeout
	for range 1000 {
		r.Log.Append([]history.Read{plain, bounded, failed})
	}
	return r
}

func TestCopiesMustGiveAShareOfPlainReads(t *testing.T) {
	briefQuiet := func(s *Settings) { s.Quiet = time.Second }
	for _, c := range []struct {
		name       string
		change     func(*Settings)
		fromCopies float64
		wantPass   bool
	}{
		{"over a tenth", nil, 61, true},
		{"below a tenth", nil, 59, false},
		{"one between frequent faults", briefQuiet, 1, true},
		{"none between frequent faults", briefQuiet, 0, false},
		{"none with two nodes", func(s *Settings) { s.Nodes = 2 }, 0, true},
		{"none with replicas", func(s *Settings) { s.Redis = testbed.NoRedis }, 0, true},
		{"none without hot reads", func(s *Settings) { s.HotReads = 0 }, 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newHotRun(c.change)
			r.samples.hotReads.sum = c.fromCopies
			if res := newReport([]*Run{r}); res.Passed() != c.wantPass {
				t.Errorf("missed %q, want to pass: %v", res.Missed, c.wantPass)
			}
		})
	}
}

func TestReportShowsTheShareOfCopies(t *testing.T) {
	r := newHotRun(nil)
	r.samples.hotReads.sum = 450
	var out strings.Builder
	if err := newReport([]*Run{r}).Print(&out, "reads", r.Bound); err != nil {
		t.Fatal(err)
	}
	const want = "plain reads: about 600 at other nodes than owners, 450 from hot caches (75 %)"
	if !strings.Contains(out.String(), want) {
		t.Errorf("the report lacks %q:\n%s", want, &out)
	}
}

// Their tenants change most, so hot reads would lower the share of answers from memory.
func TestHotReadsAreLeftOutOfTheShareFromMemory(t *testing.T) {
	r := newTestRun(Scenario{})
	row := addStep(r, "start", time.Nanosecond, time.Minute)
	hot := read(warmTime, warmTime)
	hot.Hot = true
	hot.Source = history.SourceOrigin
	r.Log.Append([]history.Read{read(warmTime, warmTime), hot})
	newReport([]*Run{r})
	if got := row.Values[fromMemory]; got != 100 {
		t.Errorf("%v %% were from memory, want 100", got)
	}
}
