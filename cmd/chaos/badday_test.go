package main

import (
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

func TestBadDayFailsAtEachGoal(t *testing.T) {
	day := badDay{name: "day", goals: []goal{atMost("normal s", 30), atLeast("most requests/s", 400)}}
	table := func(name string, value float64, violations map[string]int) (string, error) {
		row := &engine.Row{Values: map[string]float64{
			"normal s": 30, "most requests/s": 400, "wasted %": 2, "queue s": 1, "all decisions": 1,
		}}
		row.Set(name, value)
		var out strings.Builder
		report := &engine.Report{Rows: []*engine.Row{row}, Violations: violations}
		err := printDays(&out, []*dayRun{{badDay: day, report: report}}, 0)
		return out.String(), err
	}
	if out, err := table("requests", 1e6, nil); err != nil {
		t.Errorf("at the limits: %v\n%s", err, out)
	}
	for name, value := range map[string]float64{
		"normal s": math.Inf(1), "most requests/s": 399, "wasted %": 2.1, "queue s": 1.01,
		"all decisions": 0,
	} {
		out, err := table(name, value, nil)
		if !errors.Is(err, errFailed) || !strings.Contains(out, "MISSED  day: "+name) {
			t.Errorf("%s = %v: %v\n%s", name, value, err, out)
		}
	}
	if out, err := table("requests", 0, map[string]int{"fresh": 1}); !errors.Is(err, errFailed) {
		t.Errorf("a violation: %v\n%s", err, out)
	}
}
