package main

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// missed returns the results of a command's checks for a row.
func missed(c command, row *engine.Row) (all []string) {
	r := &engine.Run{Settings: defaults(c.settings)}
	r.Nodes, r.Tenants = c.nodes[0], c.tenants[0]
	r.Writes = 0 // or the cost of a recovery is not checked
	for _, check := range c.Checks {
		if m := check(r, row); m != "" {
			all = append(all, m)
		}
	}
	return all
}

// Each limit of a scenario can be missed.
func TestChecksCanFail(t *testing.T) {
	moved := map[string]float64{
		"times p99": 3, "handed over": 700, "entries taken": 70_000, "checks of subscribers": 9,
	}
	for _, c := range []struct {
		command command
		row     string
		good    map[string]float64
		bad     map[string]float64 // one by one
	}{
		{e2eCommand(), "kill", map[string]float64{"slowest s": .9}, map[string]float64{
			"slowest s": 1.1, "errors": 1, "wrong channels": 1,
		}},
		{e2eCommand(), "start", map[string]float64{"slowest s": 2}, nil},
		{balancerCommand(), engine.Shared, map[string]float64{"kept calls": 1, "least share %": 67},
			map[string]float64{"kept calls": 0, "kept failed": 1, "least share %": 66, "errors": 1}},
		{moveCommand(), "drain", moved, map[string]float64{
			"times p99": 3.1, "handed over": 0, "entries taken": 0, "checks of subscribers": 0,
			"without subscriber": 1, "wrong channels": 1, "errors": 1,
		}},
		{upgradeCommand(), "upgrade", moved, map[string]float64{"without subscriber": 1, "errors": 1}},
		{secureCommand(), "remove token", map[string]float64{"in force s": 10}, map[string]float64{
			"in force s": 10.1, "suspects": 1, "refused gossip": 1, "errors": 1, "wrong channels": 1,
		}},
		{secureCommand(), "strangers", map[string]float64{"refused gossip": 3}, map[string]float64{
			"refused gossip": 2, "let in": 1, "in force s": -1,
		}},
		{splitCommand(), "first half", map[string]float64{"reads": 1000}, map[string]float64{
			"reads": 999, "failed": 1, "errors": 1, "rings after s": -1,
		}},
		{neighborCommand(), "resets", map[string]float64{"times p99": 1.5}, map[string]float64{
			"times p99": 1.6, "errors": 1, "fewer hits": 2.1, "failed misses": 1,
		}},
		{fiftyCommand(), "kill a zone", map[string]float64{"reads": 1}, map[string]float64{
			"reads": 0, "unanswered": 1, "wrong channels": 1, "without subscriber": 1,
		}},
		{wakeCommand(), "sent after the node woke", map[string]float64{"reads": 20}, map[string]float64{
			"reads": 19,
		}},
		{recoveryCommand(), "bus-cut", map[string]float64{
			"to doubt s": 8, "lists": 400,
		}, map[string]float64{"to doubt s": 8.1, "to no doubt s": 601, "lists": 399}},
		{recoveryCommand(), "redis-kill-pubsub", map[string]float64{"lists": 400}, map[string]float64{
			"surplus lists": 1, "without ETag": 1,
		}},
	} {
		row := func(name string, value float64) *engine.Row {
			row := &engine.Row{Name: c.row, Values: make(map[string]float64)}
			for name, v := range c.good {
				row.Set(name, v)
			}
			if name != "" {
				row.Set(name, value)
			}
			return row
		}
		if m := missed(c.command, row("", 0)); len(m) > 0 {
			t.Errorf("%s, %s: missed %q", c.command.name, c.row, m)
		}
		for name, value := range c.bad {
			if m := missed(c.command, row(name, value)); len(m) != 1 {
				t.Errorf("%s, %s: %s = %v: missed %q", c.command.name, c.row, name, value, m)
			}
		}
	}
}

func TestOnlyPromiseTurnsOffACheck(t *testing.T) {
	check := unlessOnlyPromise(engine.AtMost("errors", 0))
	row := &engine.Row{Values: map[string]float64{"errors": 1}}
	for _, onlyPromise := range []bool{false, true} {
		r := &engine.Run{}
		r.OnlyPromise = onlyPromise
		if m := check(r, row); (m == "") != onlyPromise {
			t.Errorf("--only-promise=%v: missed %q", onlyPromise, m)
		}
	}
}

func TestReadsMayBeSlower(t *testing.T) {
	row := &engine.Row{Name: "start", Values: map[string]float64{"times p99": 100}}
	if m := missed(upgradeCommand(), row); len(m) > 0 {
		t.Errorf("missed %q", m)
	}
}

func TestUpgradeOfPresetsStaysWarm(t *testing.T) {
	r := &engine.Run{}
	r.BuiltIn, r.Tenants = true, 40
	for lists, isWarm := range map[float64]bool{80: true, 81: false} {
		row := &engine.Row{Name: "upgrade", Values: map[string]float64{"origin lists": lists}}
		if m := staysWarm(r, row); (m == "") != isWarm {
			t.Errorf("%v lists: missed %q", lists, m)
		}
	}
}

func TestChangedKindHasItsOwnLimit(t *testing.T) {
	r := &engine.Run{}
	r.BuiltIn, r.Tenants, r.Changed = true, 40, []string{"roles"}
	for _, c := range []struct {
		changed, others float64
		isWarm          bool
	}{{160, 80, true}, {161, 0, false}, {0, 81, false}} {
		row := &engine.Row{Name: "upgrade", Values: map[string]float64{
			"changed lists": c.changed, "origin lists": c.changed + c.others,
		}}
		if m := staysWarm(r, row); (m == "") != c.isWarm {
			t.Errorf("%+v: missed %q", c, m)
		}
	}
}

func TestHandoffRates(t *testing.T) {
	first := &engine.Row{Name: "start", Values: map[string]float64{
		"p99 ms": 10, "measured s": 5, "origin items": 50,
	}}
	drain := &engine.Row{Name: "drain", Values: map[string]float64{
		"p99 ms": 30, "measured s": 8, "lasted s": 5, "emptied s": 4, "handed over": 800,
	}}
	compareWithStart(nil, first, drain)
	for name, want := range map[string]float64{
		"times p99": 3, "handed over/s": 200, "usual items": 80,
	} {
		if got := drain.Values[name]; got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

// Wrong arguments fail before anything starts.
func TestWrongArguments(t *testing.T) {
	for args, want := range map[string]string{
		"recovery --faults bus-cutt": "redis-restart", "--faults peer-cut": "node-kill",
		"e2e --nodes 1": "at least 2", "handoff --tenants 0": "at least 1",
		"wake --faults flood": "unknown flag", "upgrade": "previous",
		"--redis streams": "sharded", "--redis sentinel --faults slot-move": "sentinel-split",
		"bad-day --rows dorp": "redis-down", "bad-day --clients far": "plain or near",
		"mutations --only leese":        "lease",
		"handoff --tls --redis cluster": "standalone",
		"secure --plaintext":            "works without --tls",
		"--redis none":                  "needs --origin postgres",
		"--topics":                      "needs --origin postgres",
		"--origin mysql":                "http or postgres",
		"--pgbouncer pgbouncer":         "need --origin postgres",
		"--origin postgres --saas":      "without --saas", "--faults truncate": "origin-500",
		"--origin postgres --faults origin-500": "truncate",

		"--more-faults kinds-reload":                            "unknown fault",
		"--nodes 2 --faults kinds-reload --live-balances=false": "needs --live-balances",
		"upgrade --previous old --origin postgres --preset":     "without --preset",
	} {
		var out, errs strings.Builder
		status := run(strings.Fields(args), &out, &errs)
		if status != 2 || !strings.Contains(errs.String(), want) {
			t.Errorf("%s: exit status %d, want 2 and %q: %s", args, status, want, errs.String())
		}
	}
}
