package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/bench"
)

func TestBench(t *testing.T) {
	t.Parallel()
	resp := freeAddress(t)
	s := newStack(t, "TENANTRY_LISTEN_RESP="+resp)
	cfg, err := loadConfig(environment{}, s.config)
	if err != nil {
		t.Fatal(err)
	}
	once := func(args string) result {
		return tenantry("", strings.Fields("bench --tenants 123 --rate 100 --for 200ms --timeout 1m "+
			"--server "+s.server+" "+args)...)
	}
	// A stall can outlast a run, which then sends nothing.
	run := func(args string) (got result) {
		until(t, args+" sends its requests", func() bool {
			got = once(args)
			return !strings.Contains(got.out, " 20 were never sent")
		})
		return got
	}
	origin, redis := " --origin "+string(cfg.Origin.URL), " --server redis://"+resp
	// Only balances come from the origin, and the first run finds none in memory.
	for i, args := range []string{
		origin, redis + " --skip-credits", redis + " --kind role", "--kind role --warm-up 50ms",
		"--near-cache --skip-credits --users user-1 --operations crm.leads.create",
	} {
		var r bench.Report
		var got result
		var waited float64
		until(t, args+" sends its requests", func() bool {
			r, got = bench.Report{}, once(args+" -o json")
			if err := json.Unmarshal([]byte(got.out), &r); err != nil || got.status != 0 {
				t.Fatalf("%s: %v, %+v", args, err, got)
			}
			waited += r.Waited
			return r.Generator.Unsent == 0 && (r.Origin == nil || r.Origin.Generator.Unsent == 0)
		})
		if r.Requests != 20 || r.Errors != 0 || r.P50 <= 0 || r.P99 < r.P50 ||
			r.Fresh == 0 || i == 0 && (waited == 0 || r.Origin.Requests == 0 || r.Origin.Errors != 0) {
			t.Errorf("%s: %s", args, got.out)
		}
	}

	path := filepath.Join(t.TempDir(), "bench.html")
	run("--html "+path+origin).expect(t, 0, "users: 20, operations: 10", "reading the lists")
	page, _ := os.ReadFile(path)
	if strings.Count(string(page), "<svg") != 4 ||
		regexp.MustCompile(`src=|href="[^d]|<script|NaN|Inf`).Match(page) {
		t.Errorf("want four plots and no other file:\n%s", page)
	}

	for args, want := range map[string]string{
		"--rate 0": "--rate", "--for 0s": "--for", "--zipf NaN": "--zipf", "--origin x": "--origin",
		"--concurrency -1": "--concurrency", "--html " + path + "/x": "--html", "-o xml": "--output",
		"--tenants a/b": "a/b", "--tenants nobody": "nobody", "--kind user": "with a list",
		"--kind role --skip-credits": "--kind", redis + " --route": "--route",
		redis + " --kind nothing": "nothing", "--server redis://:secret@" + resp: "--token-file",
	} {
		run(args).expect(t, exitUsage, "", want)
	}
	tenantry("", "bench").expect(t, exitUsage, "", "--tenants")
	nobody := freeAddress(t)
	for _, args := range []string{
		"--server ", "--server redis://", "--origin http://", "--users a --operations b --server ",
	} {
		run(args+nobody).expect(t, exitUnreachable, "", nobody)
	}
}
