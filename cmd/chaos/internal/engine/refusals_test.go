package engine

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
)

// congestedRun has a full machine, and a congested first node, from 10 s to 12 s.
func congestedRun() *Run {
	r := newTestRun(Scenario{Checks: []Check{FewShed}})
	r.MayRefuse = true
	addStep(r, "start", time.Nanosecond, 0)
	r.full = []period{{10 * time.Second, 12 * time.Second}}
	r.samples.congestions = map[int]*congestion{0: {periods: r.full}}
	return r
}

func refusedRead() history.Read {
	q := read(11*time.Second, 11*time.Second)
	q.Result = history.Unreachable
	q.State = history.NoState
	return q
}

func TestOnlyRefusalsOfAFullMachineCountApart(t *testing.T) {
	unavailable := func(p history.Protocol, text string) func(*Run, *history.Read) {
		return func(r *Run, q *history.Read) {
			q.Protocol = p
			q.Result = history.Unavailable
			q.Error = r.Log.AddError(text)
		}
	}
	for _, c := range []struct {
		name   string
		change func(*Run, *history.Read)
		want   string
	}{
		{"a refused connection", func(*Run, *history.Read) {}, shed},
		{"busy", unavailable(history.REST, `{"reason":"busy"}`), shed},
		{"a library's dial", unavailable(history.TypeScript, "connect ECONNREFUSED"), shed},
		{"the origin's dial", unavailable(history.GoLibrary, "origin: connection refused"), "errors"},
		{"another 503", unavailable(history.REST, `{"reason":"no_owner"}`), "errors"},
		{"a timeout", func(_ *Run, q *history.Read) { q.Result = history.Timeout }, "errors"},
		{"another node", func(_ *Run, q *history.Read) { q.Node = 1 }, "errors"},
		{"an idle machine", func(r *Run, _ *history.Read) { r.full = nil }, "errors"},
		{"a calm node", func(r *Run, _ *history.Read) { r.samples.congestions = nil }, "errors"},
		{"a strict scenario", func(r *Run, _ *history.Read) { r.MayRefuse = false }, "errors"},
		{"a node that refuses on", func(r *Run, q *history.Read) {
			r.samples.congestions[0].periods = []period{{0, time.Minute}}
			*q = read(15*time.Second, 15*time.Second)
			q.Result = history.Unreachable
		}, "errors"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := congestedRun()
			q := refusedRead()
			c.change(r, &q)
			r.Log.Append([]history.Read{q})
			v := newReport([]*Run{r}).Rows[0].Values
			if v[c.want] != 1 || v[shed]+v["errors"] != 1 {
				t.Errorf("shed %v, errors %v, want only one in %s", v[shed], v["errors"], c.want)
			}
		})
	}
}

func TestManyRefusalsFailARun(t *testing.T) {
	for refused, wantPassed := range map[int]bool{5: true, 6: false} {
		r := congestedRun()
		for i := range 100 {
			q := read(time.Second, time.Second)
			if i < refused {
				q = refusedRead()
			}
			r.Log.Append([]history.Read{q})
		}
		if res := newReport([]*Run{r}); res.Passed() != wantPassed {
			t.Errorf("%d of 100 refused: passed is %t, missed %q", refused, !wantPassed, res.Missed)
		}
	}
}

func TestCongestionFollowsTheMetrics(t *testing.T) {
	var c congestion
	for i, sample := range []struct{ refusals, gauge float64 }{
		{0, 0}, {7, 0}, {7, 0}, {0, 0}, {2, 0}, {2, 0}, {2, 1}, {2, 0}, {2, 0},
	} {
		c.add(history.Time(i), map[string]float64{
			`tenantry_refused_total{limit="cpu"}`: sample.refusals, "tenantry_cpu_overloaded": sample.gauge,
		})
	}
	want := []period{{0, 1}, {3, 4}, {5, 6}, {6, 7}}
	if diff := cmp.Diff(want, c.periods, cmp.AllowUnexported(period{})); diff != "" {
		t.Errorf("periods (-want +got):\n%s", diff)
	}
}

func TestFullMachine(t *testing.T) {
	before := parseCPUTimes("cpu  100 0 100 100 0 0 0 0 50 0\ncpu0 1 1 1 1\n")
	for stat, want := range map[string]bool{
		"cpu  150 0 130 105 0 0 5 10 50 0": true,
		"cpu  150 0 130 110 10 0 0 0 50 0": false,
	} {
		if got := parseCPUTimes(stat).wasFullSince(before); got != want {
			t.Errorf("%q: full is %t, want %t", stat, got, want)
		}
	}
	if unknown := parseCPUTimes(""); unknown.wasFullSince(unknown) {
		t.Error("a machine without /proc/stat is full")
	}
}
