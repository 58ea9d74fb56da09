package main

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

func librariesCommand() command {
	return command{
		name:  "libraries",
		short: "Restart, freeze, and kill nodes under the client libraries",
		long: `Runs three nodes while applications read and decide through the Go library and the
TypeScript library, and values change. Restarts all nodes one by one, stops one for a while, and
kills one. Exit status 1 if an answer was wrong, or if any call of a library failed.`,
		example: "  chaos libraries\n  chaos libraries --nodes 5 --libraries 20000 -o json",
		flags:   "hold quiet settle redis libraries saas hot-decisions",
		nodes:   []int{3}, tenants: []int{100}, minNodes: 2,
		settings: func(s *engine.Settings) {
			s.Hold, s.Quiet, s.Settle = 6*time.Second, 3*time.Second, 30*time.Second
			s.Libraries, s.LiveBalances, s.Writes, s.Reads, s.Readers = 8000, true, 20, 40, 8
			addHotTenants(s)
		},
		Scenario: engine.Scenario{
			Warm: true,
			Steps: func(r *engine.Run) []engine.Step {
				return []engine.Step{
					engine.Wait("start", r.Quiet), engine.Restart("restart all", r.Binary),
					engine.Freeze(2), engine.Kill(1),
				}
			},
			Columns: "lasted s, library calls, copies, library failed, library slowest s",
			Checks: []engine.Check{
				engine.AtMost("library failed", 0), engine.AtLeast("library calls", 100),
				engine.UsedLibraries,
			},
		},
	}
}
