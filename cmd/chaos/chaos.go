package main

import (
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
	"github.com/tenantry/tenantry/cmd/chaos/internal/nemesis"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// chaosCommand injects faults into nodes with their default configuration, except for short TTLs.
// An event that only invalidates costs a read of the origin. With many more changes, fewer than
// 99.9 % of the reads would be from memory.
func chaosCommand() command {
	return command{
		name:  "chaos",
		short: "Try to make nodes break their promise",
		long: `Starts nodes, a redis-server, an origin, and proxies between them. Changes items, publishes
events, reads, and injects faults. Checks every answer against the data of the origin.

Exit status 1 if an answer broke the promise, or if too few answers were fresh. In a cluster
also if a running node did not answer a read while the origin worked. The output has the seed
and the shortest history of a violation, and names a file with all of them. Exit status 2 if the run
itself failed.

Nodes have tokens, TLS for clients and between nodes, and encrypted gossip, unless you add
--plaintext. After the last fault, all must become ready, reach each other, and report nothing as
degraded. Their load on the origin must return to twice its lowest level between faults, or less.
Exit status 1 also if that takes longer than --heal. That holds for the other commands too.

While the machine has no idle time, a node that lacks CPU time may refuse calls. They count as
"shed", and not as errors. Exit status 1 also if that happens to more than 5 % of the calls.

Clients ask for current answers right after some changes. These answers have a bound of 0. Exit
status 1 also if a protocol had none.

With three or more nodes, a few tenants get many decisions and reads. Exit status 1 also if hot
caches gave too few of the decisions, or of the plain reads. For nodes without a hot cache, set
--hot-decisions and --hot-reads to 0.

A fresh yes must hold in one state of the origin, and no yes may rest on an event alone. So in the
tenants of --scenes, commits widen and narrow a right at once, and events are rolled back or
replayed. With --origin postgres, such events need --topics.

With --for 0, each fault occurs once. kinds-restart and kinds-reload occur only if you name them.

--grace adds the fault blackout, in which no node reaches the origin or Redis until the grace is
over. Exit status 1 also if no read has used the grace.

With --only-promise, timeouts, the share of hits, and the load on the origin do not count, so the
machine may be busy. Exit status 1 only for a violation, a failed write, a cluster that does not
heal, or too few answers to judge.

With --origin postgres, the items are in a real PostgreSQL, and writers use only SQL. A fresh answer
may be one bound behind the COMMIT. Exit status 1 also if a write failed or was blocked, or if a
node does not answer from memory again within --settle of the quiet time after a fault. With
--null-tenants, some changes invalidate a key in all tenants, so lower --fresh. During
broken-reload, even a single node must answer each read and each decision. With --confirm-no,
customers join or pay, and must get in at their next request.

With --redis none, the nodes are replicas, and the libraries reach them through one address.

` + faultsHelp(),
		example: `  chaos --for 10m --seed 7
  chaos --for 1m --faults bus-freeze,node-stop -o json
  chaos --nodes 3 --for 2m --faults node-kill,gossip-cut,split
  chaos --nodes 3 --saas --overlap --more-faults kinds-restart,kinds-reload
  chaos --nodes 3 --for 5m --redis sharded --redis-server valkey-server
  chaos --nodes 2 --grace 10s --max-stale 20s
  chaos --nodes 3 --origin postgres --pgbouncer /usr/sbin/pgbouncer
  chaos --nodes 3 --origin postgres --redis none --confirm-no`,
		flags: "for hold quiet hot faults fresh overlap resyncs redis decisions libraries saas " +
			"origin postgres-bin pgbouncer settle only-promise more-faults current confirm-no ends " +
			"null-tenants poll relaxed-proofs busy-wallets grace hot-decisions hot-reads scenes topics",
		nodes: []int{1}, tenants: []int{1000},
		settings: func(s *engine.Settings) {
			s.Calm, s.For, s.Hold, s.Quiet = false, 10*time.Minute, 6*time.Second, 14*time.Second
			s.Hot, s.Writes, s.Reads, s.Readers, s.SlowOrigin = 250, 4, 1500, 48, 10
			s.Copies, s.Decisions, s.Libraries, s.LiveBalances = 8000, 150, 6000, true
			s.TTL, s.MaxStale, s.Resyncs, s.Fresh = time.Minute, 5*time.Second, 1500, 99.9
			s.HotDecisions = 300
			s.HotReads = 200
			s.Scenes = 4
			s.Settle, s.Current = 20*time.Second, 30
			s.Poll = 250 * time.Millisecond // as with the preset postgres
			s.RelaxedProofs = true
			s.MayRefuse = true
		},
		variant: func(s *engine.Settings) {
			if s.OnlyPromise {
				s.Fresh = 0
			}
		},
		Scenario: engine.Scenario{
			Steps: func(*engine.Run) []engine.Step { return []engine.Step{engine.Faults()} },
			Place: engine.ByFault,
			Columns: "times, " + answers + ", decisions, copies, critical %, reference %, " +
				"from memory %, node was down, machine stalled, shed, errors, slowest s, " +
				"library failed, unproven s",
			Checks: []engine.Check{
				engine.FreshFromMemory, engine.EnoughToJudge, engine.ReadCopies, engine.Decided,
				engine.UsedLibraries, engine.Wrote,
				unlessOnlyPromise(engine.AnsweredMost), unlessOnlyPromise(engine.FewShed),
				unlessOnlyPromise(answeredByCluster), unlessOnlyPromise(engine.ProvenAgain),
				unlessOnlyPromise(engine.OutlastedBrokenReload),
			},
		},
	}
}

// faultsHelp lists the faults.
func faultsHelp() string {
	single := nemesis.Names(&testbed.Config{Nodes: 1, Redis: testbed.Standalone})
	all := nemesis.Names(&testbed.Config{Nodes: 2, Redis: testbed.Standalone})
	postgres := nemesis.Defaults(&testbed.Config{
		Redis: testbed.Standalone, OriginType: testbed.Postgres,
	})
	replicas := nemesis.Defaults(&testbed.Config{Nodes: 2, Redis: testbed.NoRedis})
	lines := []string{
		"Faults: " + strings.Join(single, ", "),
		"Only with several nodes: " + strings.Join(all[len(single):], ", "),
		"With --origin postgres: " + strings.Join(postgres, ", "),
		"With --redis none, besides the faults of PostgreSQL: " + strings.Join(replicas, ", "),
	}
	for _, mode := range testbed.RedisModes()[1:] {
		if mode == testbed.NoRedis {
			continue
		}
		names := nemesis.Defaults(&testbed.Config{Redis: mode})
		lines = append(lines, "With --redis "+mode+": "+strings.Join(names, ", "))
	}
	return strings.Join(lines, ".\n") + ". Several nodes come and go during these."
}

// unlessOnlyPromise turns a check off for --only-promise.
func unlessOnlyPromise(check engine.Check) engine.Check {
	return func(r *engine.Run, row *engine.Row) string {
		if r.OnlyPromise {
			return ""
		}
		return check(r, row)
	}
}

// answeredByCluster checks that running nodes of a cluster answer every read. A single node may
// have no answer during a fault, except for one of Redis servers.
func answeredByCluster(r *engine.Run, row *engine.Row) string {
	if r.Nodes == 1 && (r.Redis == testbed.Standalone || r.Redis == testbed.NoRedis) {
		return ""
	}
	return engine.AtMost("errors", 0)(r, row)
}
