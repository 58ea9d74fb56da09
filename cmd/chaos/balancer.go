package main

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

func balancerCommand() command {
	return command{
		name:  "balancer",
		short: "Add and restart nodes behind a TCP balancer, under callers that keep their connections",
		long: `Runs three nodes behind a balancer that picks a node once for each connection, as a
Service of Kubernetes does. Callers ask for decisions over HTTP/1.1. Each keeps its connection until
an answer ends it, and repeats no call. One node joins, and a minute later all are restarted one by
one. Exit status 1 if a call failed, or if a node has less than two thirds of its share of the calls
after that minute.`,
		example: "  chaos balancer\n  chaos balancer --nodes 5 -o json",
		flags:   "quiet settle redis",
		nodes:   []int{3}, tenants: []int{100}, minNodes: 2,
		settings: func(s *engine.Settings) {
			s.Quiet = 3 * time.Second
			s.Settle = 30 * time.Second
			s.Writes = 20
			s.Reads = 40
			s.Readers = 8
		},
		variant: direct,
		Scenario: engine.Scenario{
			Warm:    true,
			Steps:   engine.BehindBalancer,
			Columns: "lasted s, errors, kept calls, kept failed, connections, least share %",
			Checks: []engine.Check{
				engine.AtMost("errors", 0), engine.KeptCallsAnswered, engine.AtLeast("kept calls", 1),
				engine.SharedCalls,
			},
		},
	}
}
