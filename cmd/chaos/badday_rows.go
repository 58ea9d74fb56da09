package main

import (
	"context"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
	"github.com/tenantry/tenantry/cmd/chaos/internal/workload"
)

// badDay is a row of the table.
type badDay struct {
	name, what string
	// change turns the usual day into this one.
	change func(*engine.Day, *engine.Settings)
	goals  []goal
	// noDecisions means that the row has no variant with near caches.
	noDecisions bool
	// alone means that the row needs two cores, so that no other row runs beside it.
	alone bool
}

// goal is a limit for a value of a row.
type goal struct {
	value   string
	limit   float64
	atLeast bool
}

func atMost(value string, limit float64) goal  { return goal{value, limit, false} }
func atLeast(value string, limit float64) goal { return goal{value, limit, true} }

// commonGoals apply to every row.
func commonGoals() []goal {
	return []goal{atMost("wasted %", 2), atMost("queue s", 1), atLeast("all decisions", 1)}
}

// workers returns an origin whose workers each serve ten requests a second on average. The third
// busiest tenant is slow.
func workers(n int) origin.Limit {
	return origin.Limit{
		Workers: n, Work: 100 * time.Millisecond, Sigma: 0.5, SlowTenant: origin.Tenant(2),
	}
}

// usualDay has an origin of 200 requests a second, and 100 decisions a second.
func usualDay(tenants int) (engine.Day, engine.Settings) {
	day := engine.Day{
		Limit: workers(20), Traffic: []workload.Traffic{engine.Zipf(tenants, 100)},
		Changes: engine.AllChange, Watch: time.Minute, LossesFor: time.Minute,
	}
	return day, defaults(func(s *engine.Settings) {
		s.Nodes, s.Tenants, s.Direct = 2, tenants, true
		s.Shape = &origin.Shape{Users: 20, Roles: 3, Costs: 10, Configs: 2}
		s.Writes, s.Reads, s.Readers = 0, 0, 0
	})
}

// badDays returns all rows, the longest first.
func badDays() []badDay {
	return []badDay{{
		name: "outage", what: "the origin is down for 7 minutes, and max_outage is 1 h",
		change: originOutage, goals: []goal{atMost("lost %", 1)},
	}, {
		name: "quiet", what: "nothing happens, and each tenant asks once a minute",
		change: quietDay, goals: []goal{atMost("requests/decision", 0.5), atMost("not from memory", 0)},
	}, {
		name: "redis-down", what: "Redis is down for 30 s",
		change: redisDown, goals: []goal{atMost("lost %", 10), atMost("normal s", 35)},
	}, {
		// A recovery takes max_lag + lists / rate: 10 s + 900 × 4 / 190, or 29 s.
		name: "drop", what: "Redis drops all subscribers once",
		change: func(d *engine.Day, _ *engine.Settings) { d.Incident = dropSubscribers },
		goals:  []goal{atMost("lost %", 2), atMost("normal s", 30)},
	}, {
		// After 45 s, 6 % of the decisions are still the first of their tenant.
		name: "restart", what: "all nodes restart",
		change: restartAll, goals: []goal{atMost("lost %", 5), atLeast("later from memory %", 90)},
	}, {
		name: "import", what: "an import publishes 50 events with only keys for each tenant",
		change: importAll, goals: []goal{atMost("lost %", 2)},
	}, {
		name: "malformed", what: "a malformed event for 25,000 users with 150 decisions a second",
		change: malformedEvent, goals: []goal{atMost("lost %", 5), atMost("normal s", 15)},
	}, {
		name: "tenfold", what: "like drop, with ten times the capacity", change: tenfoldCapacity,
		alone: true,
		goals: []goal{atMost("lost %", 2), atMost("normal s", 15), atLeast("most requests/s", 400)},
	}, {
		name: "changing", what: "like drop; the capacity is half after 5 s, and double after 15 s",
		change: changingCapacity,
		goals:  []goal{atMost("lost %", 2), atMost("normal s", 15), atLeast("most requests/s", 300)},
	}, {
		name: "pages", what: "lists of 12 pages, 5 requests a second, and 429 with Retry-After",
		change: limitedPages, goals: []goal{atMost("normal s", 45)},
	}, {
		name: "first", what: "the first decision of a tenant, without audits", change: firstDecisions,
		goals: []goal{atMost("lost %", 0), atMost("requests/tenant", 10), atMost("rounds", 1)},
	}, {
		name: "batches", what: "16 cold batches of 50 items of one tenant",
		change: coldBatches, goals: []goal{atMost("lost %", 0)}, noDecisions: true,
	}}
}

func dropSubscribers(ctx context.Context, s *engine.Stage) error {
	return s.Inject(ctx, "redis-kill-pubsub", 0)
}

func nothing(context.Context, *engine.Stage) error { return nil }

// originOutage changes only the witness. No node may answer for an entry that an event declared
// old, and a service that is down changes nothing.
func originOutage(d *engine.Day, s *engine.Settings) {
	s.MaxOutage, s.Direct = time.Hour, false
	d.Changes, d.Watch, d.LossesFor = engine.WitnessChanges, 30*time.Second, 0
	d.Incident = func(ctx context.Context, s *engine.Stage) error {
		return s.Inject(ctx, "origin-cut", 7*time.Minute)
	}
}

// quietDay outlasts the TTL of balances.
func quietDay(d *engine.Day, s *engine.Settings) {
	d.Traffic = []workload.Traffic{engine.InTurn(s.Tenants, float64(s.Tenants)/60)}
	d.Changes, d.Incident = engine.NoChanges, nothing
	d.Watch, d.LossesFor = 7*time.Minute, 7*time.Minute
}

func redisDown(d *engine.Day, _ *engine.Settings) {
	d.LossesFor = 0
	d.Incident = func(ctx context.Context, s *engine.Stage) error {
		return s.StopRedis(ctx, 30*time.Second)
	}
}

func restartAll(d *engine.Day, _ *engine.Settings) {
	d.LossesFor = 45 * time.Second
	d.Incident = func(ctx context.Context, s *engine.Stage) error {
		return s.Inject(ctx, "nodes-restart", 0)
	}
}

func importAll(d *engine.Day, _ *engine.Settings) {
	d.Incident = func(ctx context.Context, s *engine.Stage) error { s.Import(ctx); return nil }
}

func malformedEvent(d *engine.Day, s *engine.Settings) {
	s.Shape.LargeUsers, d.Only = 25_000, origin.Large
	d.Traffic = append(d.Traffic, engine.OneTenant(origin.Large, 150))
	d.Incident = func(ctx context.Context, s *engine.Stage) error {
		return s.PublishMalformed(ctx, origin.Large)
	}
}

func tenfoldCapacity(d *engine.Day, _ *engine.Settings) {
	d.Limit, d.Incident = workers(200), dropSubscribers
}

// changingCapacity ends its incident with the last change.
func changingCapacity(d *engine.Day, _ *engine.Settings) {
	d.Watch, d.LossesFor = 45*time.Second, 45*time.Second
	d.Incident = func(ctx context.Context, s *engine.Stage) error {
		err := dropSubscribers(ctx, s)
		testbed.Sleep(ctx, 5*time.Second)
		s.Origin.SetLimit(workers(10))
		testbed.Sleep(ctx, 10*time.Second)
		s.Origin.SetLimit(workers(40))
		return err
	}
}

// coldDay has no active tenants, no traffic, and no changes.
func coldDay(d *engine.Day) { d.Cold, d.Traffic, d.Changes = true, nil, engine.NoChanges }

// limitedPages asks for random users. So it is normal only when statuses and balances have loaded.
func limitedPages(d *engine.Day, s *engine.Settings) {
	coldDay(d)
	s.Shape.LargeUsers, d.Limit.PerSecond = 12_000, 5
	d.Traffic, d.Incident = []workload.Traffic{engine.OneTenant(origin.Large, 1)}, nothing
}

// firstDecisions waits for the reads after origin.max_lag. It has no slow tenant and a short tail
// of latencies, because a slow miss also asks the other owner, and reads its item beside the list.
func firstDecisions(d *engine.Day, s *engine.Settings) {
	coldDay(d)
	s.Tenants, s.Audits, d.Watch = 20, 0, 2*s.MaxLag
	d.Limit.SlowTenant, d.Limit.Sigma = "", 0.25
	d.Incident = func(ctx context.Context, s *engine.Stage) error {
		traffic := engine.InTurn(s.Tenants, 2)
		traffic.Count = s.Tenants
		s.Decide(ctx, traffic)
		return nil
	}
}

func coldBatches(d *engine.Day, s *engine.Settings) {
	coldDay(d)
	s.Shape.LargeUsers, d.Watch = 16*50, time.Second
	d.Incident = func(ctx context.Context, s *engine.Stage) error {
		s.ReadProfiles(ctx, 50)
		return nil
	}
}
