package main

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
	"github.com/tenantry/tenantry/cmd/chaos/internal/flood"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

func neighborCommand() command {
	return command{
		name:  "neighbor",
		short: "Show that a flood of a tenant or client costs nobody else",
		long: `Runs a node with limits, and steady reads of some tenants. Another tenant, and then another
client, misuses the node in one way after the other. Before each flood, the same flood goes to a
bare server, so that the processor is as busy. Exit status 1 if a read had a wrong answer or none,
if their 99th percentile is more than 1.5 times as long as before, or if more than 2 % fewer reads
are from memory. The rates leave idle time on two cores.

In small-origin, the flood and the cache misses of a second tenant share four workers of the
origin, which take 300 ms for a request. Exit status 1 also if one of those misses failed.

Floods: ` + strings.Join(flood.Names(), ", ") + `.`,
		example: "  chaos neighbor\n  chaos neighbor --hold 1s --slower 0 -o json",
		flags:   "hold slower faults",
		nodes:   []int{1}, tenants: []int{20},
		faults: flood.Names(), together: true,
		settings: func(s *engine.Settings) {
			s.Hold, s.Slower, s.Items, s.Hot = 10*time.Second, 1.5, 17, 5
			s.Writes, s.Reads, s.Readers = 10, 200, 24
			s.Direct, s.Options, s.Files = true, flood.Limits, flood.Files
			s.Plaintext = true // the floods and the bare server speak no TLS
		},
		Scenario: engine.Scenario{
			Warm: true, Fill: true,
			Steps:  engine.Floods,
			Derive: engine.CompareWithBare,
			Columns: "quiet p99 ms, p99 ms, times p99, quiet hits %, hits %, reads, errors, refused, " +
				"misses, failed misses, node CPU, resident MB",
			Checks: []engine.Check{
				engine.AtMost("errors", 0), engine.AtMost("fewer hits", 2), notSlower,
				engine.AtMost("failed misses", 0),
			},
		},
	}
}

// bareCommand runs the yardstick of neighborCommand.
func bareCommand() *cobra.Command {
	return &cobra.Command{
		Use: testbed.BareCommand + " ADDRESS REDIS", Hidden: true, Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return testbed.ServeBare(cmd.Context(), args[0], args[1])
		},
	}
}
