package main

import (
	"io"
	"math"
	"strings"
	"testing"
)

func TestOverloadFailsAtEachGoal(t *testing.T) {
	for _, c := range []struct {
		cell   cell
		missed string
	}{
		{measured("refused", 9000), ""},
		{measured("served", 90).atLeast(90), ""},
		{measured("served", 89).atLeast(90), "MISSED  peak: served 89 (≥ 90)"},
		{measured("healed s", 3).atMost(3), ""},
		{measured("healed s", math.Inf(1)).atMost(3), "MISSED  peak: healed s never (≤ 3)"},
	} {
		var results table
		var out strings.Builder
		results.add("peak", []cell{c.cell})
		isMet := results.write(&out)
		if isMet != (c.missed == "") || !strings.Contains(out.String(), c.missed) {
			t.Errorf("%v: met is %t, with the output %q", c.cell, isMet, &out)
		}
	}
}

func TestOverloadRefusesWrongFlags(t *testing.T) {
	for flag, want := range map[string]string{
		"--rows=peek":   `unknown row "peek", want one of peak`,
		"--ways=http3":  `unknown way "http3", want one of http1`,
		"--quota=0":     "--quota must be",
		"--peak=1500ms": "--peak must be",
		"--factors=1,0": "--factors must be",
	} {
		var errs strings.Builder
		status := run([]string{"overload", flag}, io.Discard, &errs)
		if status != 2 || !strings.Contains(errs.String(), want) {
			t.Errorf("%s: status %d and %q, want 2 and %q", flag, status, &errs, want)
		}
	}
}
