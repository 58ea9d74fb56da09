package main

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// defaults returns settings with the default configuration of nodes and a moderate load, after
// the given changes.
func defaults(changes ...func(*engine.Settings)) (s engine.Settings) {
	s.Seed, s.Calm, s.Items = 1, true, 3
	s.Heartbeat, s.ProofTTL, s.Bound = time.Second, 3*time.Second, 4*time.Second
	s.TTL, s.MaxStale = time.Hour, 5*time.Minute
	s.Writes, s.Reads, s.Readers = 50, 200, 24
	s.MaxLag, s.Audits = testbed.DefaultMaxLag, testbed.DefaultAudits
	s.Redis, s.RedisServer = testbed.Standalone, "redis-server"
	s.OriginType = testbed.HTTP
	s.Heal = 3 * time.Minute // a node names some faults of PostgreSQL for a minute after their end
	for _, change := range changes {
		change(&s)
	}
	return s
}

// hotDecisions is a rate that puts some tenants into the hot caches of up to six nodes.
const hotDecisions = 150

// addHotTenants adds decisions to a scenario of reads. They get the timeout of the libraries: one
// in a dispute waits 2 s at an owner, and as long at the next if it loses the first.
func addHotTenants(s *engine.Settings) {
	s.HotDecisions = hotDecisions
	s.DecisionTimeout = 5 * time.Second
}

// direct saves the CPU time of the proxies, for a scenario in which no link fails.
func direct(s *engine.Settings) { s.Direct = s.Redis == testbed.Standalone }

// commands returns the commands that run scenarios. The first is the root command.
func commands() []command {
	return []command{
		chaosCommand(), soakCommand(), recoveryCommand(), wakeCommand(), e2eCommand(), moveCommand(),
		upgradeCommand(), handoffCommand(), splitCommand(), secureCommand(),
		alertsCommand(), neighborCommand(), librariesCommand(), fiftyCommand(), balancerCommand(),
	}
}

// answers are the columns that count reads by their answer.
const answers = "reads, fresh, provisional, stale, failed"

func soakCommand() command {
	return command{
		name:  "soak",
		short: "Show that a node does not grow over time",
		long: `Runs a node under a steady load without faults, and measures it many times. Every entry
expires during the run. Exit status 1 if a read had a wrong answer or none, or if memory or
goroutines grow: if the median of the last third of the measurements is more than 5 % (and 20
goroutines) above the median of the middle third. Every change is published, so it also fails if an
audit disagrees.`,
		example: "  chaos soak\n  chaos soak --for 1m --tenants 100 -o json",
		flags:   "for hot times slack redis decisions",
		nodes:   []int{1}, tenants: []int{2000},
		settings: func(s *engine.Settings) {
			s.For, s.Times, s.TTL = 10*time.Minute, 30, 5*time.Minute
			s.Hot, s.Writes, s.Reads, s.Readers, s.SlowOrigin = 50, 400, 1000, 48, 10
		},
		Scenario: engine.Scenario{
			Steps: func(r *engine.Run) (steps []engine.Step) {
				interval := r.For / time.Duration(r.Times)
				for n := range r.Times {
					end := (interval * time.Duration(n+1)).Round(time.Millisecond)
					steps = append(steps, engine.Wait(end.String(), interval))
				}
				return steps
			},
			Columns: "resident MB, heap MB, goroutines, open files, active tenants, entries, charged MB, " +
				"events, reads, failed, origin lists, origin items, audited, disagreed",
			Checks: []engine.Check{
				engine.AtMost("failed", 0), engine.Steady("goroutines", 20), engine.AuditsAgreed,
				func(r *engine.Run, row *engine.Row) string {
					return engine.Steady("resident MB", r.Slack)(r, row)
				},
			},
		},
	}
}

func recoveryCommand() command {
	holds := map[string]time.Duration{
		"bus-cut": 2 * time.Second, "bus-freeze": 6 * time.Second, // the node must notice the silence
	}
	return command{
		name:  "recovery",
		short: "Measure how nodes with many tenants recover from a fault",
		long: `Activates all tenants on two nodes, and injects a fault of the bus. Measures how long they
need to notice it. From the end of the fault, measures how long it takes until 99 % of the critical
reads in each half second are fresh, until they are from memory (normal), and until no tenant is in
doubt. Counts the requests to the origin.

Exit status 1 if an answer broke the promise. With --writes 0 and two items, each item exists and
none changes. The status is then also 1 if redis-kill-pubsub cost both nodes together more than one
conditional request for each list, and a second one for a list that they read within
origin.max_lag.`,
		example: "  chaos recovery\n  chaos recovery --tenants 100 --faults bus-cut -o json",
		flags:   "for quiet faults settle resyncs items",
		nodes:   []int{2}, tenants: []int{100, 1000, 10_000},
		faults: []string{"redis-kill-pubsub", "bus-cut", "bus-freeze", "redis-restart"},
		settings: func(s *engine.Settings) {
			s.For, s.Settle, s.Quiet = 10*time.Minute, 10*time.Minute, 5*time.Second
			s.Items, s.Writes, s.Reads, s.Readers = 2, 10, 1000, 32
		},
		// Only faults of the links need proxies, which take CPU time.
		variant: func(s *engine.Settings) { s.Direct = !strings.HasPrefix(s.Faults[0], "bus-") },
		Scenario: engine.Scenario{
			Warm: true,
			Steps: func(r *engine.Run) []engine.Step {
				fault := r.Faults[0]
				return []engine.Step{
					engine.Rest(), engine.Wait("before", r.Quiet), engine.Recover(fault, holds[fault]),
				}
			},
			Derive: func(r *engine.Run, first, row *engine.Row) {
				if v := row.Values; row == first {
					v["items/s"] = (v["origin items"] + v["origin balances"]) / v["measured s"]
					return
				}
				engine.TimeToFresh(r, row)
			},
			Columns: "tenants, entries, lasted s, to doubt s, to 99 % fresh s, normal s, " +
				"to no doubt s, items/s, lists, unsubscribed lists, different lists, early lists, " +
				"surplus lists, without ETag, items, most lists/s, most requests/s, reads, failed",
			Checks: []engine.Check{revalidated, sparedOrigin},
		},
	}
}

// revalidated checks that the node noticed the fault and recovered in time, and that it read the
// list of each critical kind again.
func revalidated(r *engine.Run, row *engine.Row) string {
	if row.Name == "before" {
		return ""
	}
	if missed := engine.AtMost("to doubt s", 2*r.Bound.Seconds())(r, row); missed != "" {
		return missed
	}
	if missed := engine.AtMost("to no doubt s", r.Settle.Seconds())(r, row); missed != "" {
		return missed
	}
	return engine.AtLeast("lists", float64(r.CriticalLists()))(r, row)
}

// sparedOrigin checks the cost of a dropped connection. While the bus is away for longer, nodes
// must read again within the bound, and cannot share their results. Events cause lists too, and so
// do reads of missing keys. Only the third item of a family can be missing without a write.
func sparedOrigin(r *engine.Run, row *engine.Row) string {
	if row.Name != "redis-kill-pubsub" || r.Writes > 0 || r.Items > 2 {
		return ""
	}
	return cmp.Or(engine.AtMost("surplus lists", 0)(r, row), engine.AtMost("without ETag", 0)(r, row))
}

func wakeCommand() command {
	return command{
		name:  "wake",
		short: "Check the answers of nodes that continue after a stop",
		long: `Runs single nodes side by side, each with its own bus and origin. Stops each with SIGSTOP
while all of its data changes, and continues it. Reads at once: with readers that waited, and with
new ones. Exit status 1 if an answer broke the promise.`,
		example: "  chaos wake\n  chaos wake --nodes 2 --times 4 --hold 5s -o json",
		flags:   "hold quiet times",
		nodes:   []int{10}, tenants: []int{4},
		settings: func(s *engine.Settings) {
			// At a multiple of the readers' timeout, all would give up just when the node wakes.
			s.Times, s.Hold, s.Quiet = 100, 10*time.Second, 3*time.Second
			s.Writes, s.Reads, s.Readers, s.SlowOrigin = 40, 150, 24, 10
			s.TTL, s.MaxStale = time.Minute, 5*time.Second
		},
		Scenario: engine.Scenario{
			Separate: true,
			Steps: func(r *engine.Run) []engine.Step {
				// The nodes start one after another, so that they do not wake at the same time.
				offset := (r.Hold + r.Quiet) * time.Duration(r.Index) / time.Duration(r.Count)
				steps := []engine.Step{engine.Wait("", r.Quiet+offset)}
				for range (r.Times + r.Count - 1 - r.Index) / r.Count {
					steps = append(steps, engine.Wake(), engine.Wait("", r.Quiet-time.Second))
				}
				return steps
			},
			Place:   engine.Woken,
			Columns: answers,
			Checks:  []engine.Check{engine.AtLeast("reads", 20)},
		},
	}
}

// stepColumns describe steps that change a cluster.
const stepColumns = "tenants, lasted s, reads, errors, node was down, machine stalled, " +
	"slowest s, wrong channels, settled s, p50 ms, p99 ms"

func e2eCommand() command {
	return command{
		name:  "e2e",
		short: "Add, kill, and freeze nodes of a cluster under load",
		long: `Runs five nodes while clients read through all of them and values change. Adds a node,
kills one, and stops one for a while. Exit status 1 if an answer was wrong, if a running node did
not answer a read, if a read took more than a second after the kill, or if a channel has too many
or too few subscribers in the end.`,
		example: "  chaos e2e\n  chaos e2e --nodes 3 --quiet 5s -o json",
		flags:   "hold quiet hot settle slowest redis hot-decisions hot-reads",
		nodes:   []int{5}, tenants: []int{200}, minNodes: 2,
		settings: func(s *engine.Settings) {
			s.Hold, s.Quiet, s.Settle = 10*time.Second, 15*time.Second, 30*time.Second
			s.Slowest, s.Hot = time.Second, 50
			addHotTenants(s)
			s.TTL, s.MaxStale = time.Minute, 5*time.Second
		},
		variant: direct,
		Scenario: engine.Scenario{
			Warm: true,
			Steps: func(r *engine.Run) []engine.Step {
				return []engine.Step{
					engine.Wait("start", r.Quiet), engine.Add(), engine.Kill(2), engine.Freeze(4),
				}
			},
			Columns: stepColumns,
			Checks: []engine.Check{
				engine.AtMost("errors", 0), engine.AtMost("wrong channels", 0), fastAfterKill,
			},
		},
	}
}

func fastAfterKill(r *engine.Run, row *engine.Row) string {
	if row.Name != "kill" {
		return ""
	}
	return engine.AtMost("slowest s", r.Slowest.Seconds())(r, row)
}

// rolling completes a command whose nodes join and leave without a failure.
func rolling(c command, steps func(*engine.Run) []engine.Step) command {
	c.flags += " quiet hot items settle slower handover redis hot-decisions hot-reads"
	c.minNodes, c.variant = 2, direct
	change := c.settings
	c.settings = func(s *engine.Settings) {
		s.Quiet, s.Settle, s.Items, s.Hot = 3*time.Second, time.Minute, 17, 200
		change(s)
	}
	c.Scenario = engine.Scenario{
		Warm: true, Fill: true,
		Steps: func(r *engine.Run) []engine.Step {
			// The start is the yardstick of staysWarm and notSlower. The second reads of the first
			// lists must be over before it.
			var rest time.Duration
			if r.BuiltIn || r.Slower > 0 {
				rest = r.MaxLag + r.Bound
			}
			first := []engine.Step{engine.Wait("", rest), engine.Wait("start", r.Quiet)}
			return append(first, steps(r)...)
		},
		Derive: compareWithStart,
		Columns: stepColumns + ", times p99, tenants taken, handed over, handed over/s, " +
			"failed handoffs, entries taken, MB taken, emptied s, CPU s, origin lists, " +
			"changed lists, origin items, usual items, fewest subscribers, without subscriber",
		Checks: []engine.Check{
			engine.AtMost("errors", 0), engine.AtMost("wrong channels", 0),
			engine.AtMost("without subscriber", 0), notSlower, movedTenants, staysWarm, engine.Wrote,
			engine.ProvenAgain,
		},
	}
	return c
}

// compareWithStart compares reads and requests to the origin with the first step. It also
// calculates how many tenants moved per second until the node was ready, or empty.
func compareWithStart(_ *engine.Run, first, row *engine.Row) {
	v := row.Values
	v["usual items"] = first.Values["origin items"] / first.Values["measured s"] * v["measured s"]
	if row == first {
		return
	}
	v["times p99"] = v["p99 ms"] / max(first.Values["p99 ms"], 1e-3)
	seconds := v["lasted s"]
	if row.Name == "drain" {
		seconds = v["emptied s"]
	}
	v["handed over/s"] = v["handed over"] / max(seconds, 1e-3)
}

func notSlower(r *engine.Run, row *engine.Row) string {
	if r.Slower == 0 {
		return ""
	}
	return engine.AtMost("times p99", r.Slower)(r, row)
}

// movedTenants fails a step that moved nothing, because it would prove nothing.
func movedTenants(_ *engine.Run, row *engine.Row) string {
	if row.Name == "start" || strings.HasPrefix(row.Name, engine.Migration) {
		return ""
	}
	for _, name := range []string{"handed over", "entries taken", "checks of subscribers"} {
		if row.Values[name] == 0 {
			return name + ": 0, want more"
		}
	}
	return ""
}

// staysWarm fails if two versions no longer hand over a kind of their presets, unless the release
// has changed it on purpose. One such kind costs up to four lists for each tenant. Usual changes
// cost less than one.
func staysWarm(r *engine.Run, row *engine.Row) string {
	if !r.BuiltIn || row.Name == "start" {
		return ""
	}
	changed := row.Values["changed lists"]
	return cmp.Or(
		engine.AtMost("changed lists", float64(4*len(r.Changed)*r.Tenants))(r, row),
		engine.AtMost("origin lists", changed+float64(2*r.Tenants))(r, row))
}

func moveCommand() command {
	return rolling(command{
		name:  "move",
		short: "Add, drain, and restart nodes of a cluster under load",
		long: `Runs nodes while clients read through all of them and values change. One node joins, one is
drained, and all are restarted one by one. Exit status 1 if an answer was wrong, if a read had no
answer, if the 99th percentile of a step is more than three times that of the start, if a tenant
had no subscriber at a time, or if a channel has too many or too few subscribers in the end.

The default size is for two cores. Nodes import as fast as they can, so a larger move slows down
all processes that share their cores.`,
		example: "  chaos move\n  chaos move --nodes 5 --tenants 2000 --items 17 -o json",
		nodes:   []int{3}, tenants: []int{100},
		settings: func(s *engine.Settings) {
			s.Quiet, s.Slower, s.Items = 10*time.Second, 3, 3
			addHotTenants(s)
		},
	}, func(r *engine.Run) []engine.Step {
		return []engine.Step{engine.Add(), engine.Drain(2), engine.Restart("restart all", r.Binary)}
	})
}

func upgradeCommand() command {
	return rolling(command{
		name:  "upgrade",
		short: "Upgrade the nodes of a cluster under load, and go back",
		long: `Runs nodes of the previous version while clients read and values change. Restarts all as
the new version, one by one, and then as the previous one. Exit status 1 for the reasons of "chaos
move", except that reads may be slower. With --preset, also if the nodes read many lists again.

The cluster must heal after each of the two steps.

With --origin postgres, the new version migrates the outbox first, and the previous one last. No
write may fail, and all nodes must rely on their proofs again after each step.`,
		example: "  chaos upgrade --previous bin/tenantry-previous --nodes 5 --tenants 2000 -o json",
		flags:   "previous preset changed decisions libraries origin postgres-bin pgbouncer current",
		nodes:   []int{3}, tenants: []int{300},
		settings: func(s *engine.Settings) {
			s.Decisions, s.Current, s.LiveBalances = 50, 10, true
			s.MeetsPrevious = true
			s.HotDecisions = hotDecisions
		},
	}, func(r *engine.Run) []engine.Step {
		up := engine.Restart("upgrade", r.Binary)
		up.Heals = true
		back := engine.Restart("go back", r.Previous)
		if r.OriginType != testbed.Postgres {
			return []engine.Step{up, back}
		}
		return []engine.Step{
			engine.ThenProven(engine.Migrate("", r.Binary)), engine.ThenProven(up),
			engine.ThenProven(back), engine.ThenProven(engine.Migrate(" back", r.Previous)),
		}
	})
}

func handoffCommand() command {
	return rolling(command{
		name:  "handoff",
		short: "Measure the handover of many tenants",
		long: `Runs clusters of three nodes with different numbers of active tenants under little load.
One node joins, and another is drained. Exit status 1 for the reasons of "chaos move", except that
reads may be slower.`,
		example: "  chaos handoff\n  chaos handoff --tenants 100,1000 --items 3 -o json",
		flags:   "tls",
		nodes:   []int{3}, tenants: []int{1000, 10_000},
		settings: func(s *engine.Settings) {
			s.Handover, s.Writes, s.Reads, s.Readers = 5*time.Minute, 10, 50, 8
		},
	}, func(*engine.Run) []engine.Step { return []engine.Step{engine.Add(), engine.Drain(2)} })
}

func splitCommand() command {
	return command{
		name:  "split",
		short: "Split a cluster into halves and heal it",
		long: `Cuts the links between every other node and the rest while all reach Redis and the origin,
and restores them. Clients read through all nodes. Exit status 1 if an answer was wrong or
missing, or if the halves do not form two rings, or one ring again, in time.`,
		example: "  chaos split\n  chaos split --nodes 6 --hold 1m -o json",
		flags:   "hold quiet hot settle hot-decisions hot-reads",
		nodes:   []int{4}, tenants: []int{200}, minNodes: 2,
		settings: func(s *engine.Settings) {
			s.Hold, s.Quiet, s.Settle = 40*time.Second, 15*time.Second, 30*time.Second
			s.Hot, s.TTL, s.MaxStale = 50, time.Minute, 5*time.Second
			addHotTenants(s)
		},
		Scenario: engine.Scenario{
			Warm: true,
			Steps: func(r *engine.Run) []engine.Step {
				return append([]engine.Step{engine.Wait("start", r.Quiet)}, engine.Split()...)
			},
			Place:   engine.Halves,
			Columns: answers + ", errors, slowest s, rings after s",
			Checks:  []engine.Check{engine.AtMost("errors", 0), halvesWork},
		},
	}
}

// halvesWork checks that both halves answered all of many reads, and that the rings formed in time.
func halvesWork(_ *engine.Run, row *engine.Row) string {
	v := row.Values
	switch {
	case v["rings after s"] < 0:
		return "the rings did not form in time"
	case strings.HasSuffix(row.Name, "half") && (v["reads"] < 1000 || v["failed"] > 0):
		return fmt.Sprintf("%.0f of %.0f reads failed, want 0 of 1000", v["failed"], v["reads"])
	}
	return ""
}

func secureCommand() command {
	return command{
		name:  "secure",
		short: "Replace the certificates, keys, and tokens of a cluster under load",
		long: `Runs three nodes with tokens, client certificates, encrypted gossip, and TLS to Redis while
clients read and values change. Restarts the nodes one by one to encrypt the calls between them.
Then replaces all certificates, the authority, the key of the gossip, and the token. Exit status 1
if an answer was wrong, if a read had no answer, if a change was not in force within 10 s, if a node
suspected another one, or if a node answered a stranger.`,
		example: "  chaos secure\n  chaos secure --nodes 5 --tenants 200 -o json",
		flags:   "quiet settle",
		nodes:   []int{3}, tenants: []int{100}, minNodes: 2,
		settings: func(s *engine.Settings) {
			s.Quiet, s.Settle, s.Readers = time.Second, 30*time.Second, 16
			s.MutualTLS = true
			s.PlaintextCalls = true
			addHotTenants(s)
		},
		Scenario: engine.Scenario{
			Warm: true,
			Steps: func(r *engine.Run) []engine.Step {
				return append([]engine.Step{engine.Wait("start", r.Quiet)}, engine.Secure()...)
			},
			Columns: "lasted s, in force s, reads, errors, node was down, machine stalled, slowest s, " +
				"suspects, refused gossip, let in",
			Checks: []engine.Check{
				engine.AtMost("errors", 0), engine.AtMost("wrong channels", 0), engine.AtMost("let in", 0),
				engine.NoSuspects, inForceInTime, refusedGossip,
			},
		},
	}
}

// inForceInTime checks the promise that nodes notice new files within ten seconds.
func inForceInTime(r *engine.Run, row *engine.Row) string {
	if row.Values["in force s"] < 0 {
		return fmt.Sprintf("the change is not in force after %v", r.Settle)
	}
	return engine.AtMost("in force s", 10)(r, row)
}

// refusedGossip checks that nodes refuse the gossip of strangers, and no other.
func refusedGossip(r *engine.Run, row *engine.Row) string {
	if row.Name == engine.Strangers {
		return engine.AtLeast("refused gossip", float64(r.Nodes))(r, row)
	}
	return engine.AtMost("refused gossip", 0)(r, row)
}

func alertsCommand() command {
	return command{
		name:  "alerts",
		short: "Check that each alert notices its fault",
		long: `Runs three encrypted nodes and a Prometheus with the rules in deploy/monitoring, while
clients read and values change. Injects faults. Exit status 1 if the expression of an alert did not
become true. Exit status 2 if one was true without its fault. The alerts themselves wait longer, so
that short faults wake nobody.`,
		example: "  chaos alerts\n  chaos alerts --tenants 100 -o json",
		flags:   "settle",
		nodes:   []int{3}, tenants: []int{20}, minNodes: 3,
		settings: func(s *engine.Settings) {
			s.MutualTLS, s.Settle = true, time.Minute
			s.Writes, s.Reads, s.Readers = 20, 100, 16
			s.TTL = 8 * time.Second // the origin is soon missed
			// After the grace, a yes is stale for the whole range of an expression. So stale yeses
			// become the majority, however few calls a busy machine makes.
			s.MaxStale = 11 * time.Second
			s.Grace = time.Second
			s.MaxLag = 2 * time.Second
		},
		Scenario: engine.Scenario{
			Warm: true,
			Steps: func(*engine.Run) []engine.Step {
				return engine.Alerts("deploy/monitoring/alerts.yaml",
					"origin-500+retries: TenantryDecisionsStale TenantryGraceInUse",
					"config-invalid: TenantryConfigInvalid",
					"certificate-old: TenantryCertificateExpires",
					"certificate-expired: TenantryCertificateExpired",
					"token-expired: TenantryTokenExpires TenantryRequestsRefused",
					"bad-events: TenantryEventsRefused",
					"cpu-limited: TenantryCPUOverloaded",
					"old-version+silent-change: TenantryVersionRegressions TenantryAnswersWrong",
					"missing-version: TenantryOriginBehind",
					"tenants-limited: TenantryTenantsRefused",
					"gossip-cut: TenantryMembersMissing",
					"peer-cut: TenantryMembersUnreachable",
					"node-kill: TenantryNodeNotReady",
					"memory-limited: TenantryMemoryHigh",
					"log-unread+retries: TenantryDecisionLogDrops",
					"database-silent: TenantryChangesUnproven",
					"bus-cut: TenantryBusDown TenantryTenantsInDoubt",
					"origin-cut: TenantryOriginFails TenantryAnswersStale TenantryRequestsFail",
					"bus-cut+origin-busy: TenantryRequestsSlow TenantryOriginQueue",
					"nodes-restart: TenantryDown",
				)
			},
			Columns: "true after s",
			Checks:  []engine.Check{engine.WasNoticed},
		},
	}
}
