package main

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// cacheMutations break the rules for entries, events, and reads of the origin.
func cacheMutations() []mutation { //nolint:funlen // a table
	marks := []edit{{"cache/event.go", "s.load.noteChange(c.Key, c.Versioned)", ""}}
	return []mutation{
		{
			"proof", "C0: FRESH needs a recent proof",
			[]edit{{"cache/freshness.go", "now.sub(proof) <= f.cfg.ProofTTL", "true"}},
			[]string{"node-stop"}, func(s *engine.Settings) {
				s.Tenants, s.Hot, s.For, s.Hold = 6, 6, long, 900*time.Millisecond
			},
		},
		{
			"subscribe", "C1: no generation before the channels are confirmed",
			[]edit{
				{"cache/freshness.go", "return uint32(g) != 0", "return true"},
				{"cache/tenant.go", ") BeginGeneration() {", ") BeginGeneration() { return;"},
			},
			[]string{"bus-cut", "bus-silent"}, func(s *engine.Settings) {
				s.For, s.Writes, s.Hold = long, 100, 800*time.Millisecond
			},
		},
		{
			"lease", "C2: an event revokes the leases of its entry",
			[]edit{{"cache/flight.go", "f.revoked = true", "f.revoked = false"}},
			[]string{"origin-late"}, fewTenants,
		},
		{
			"marks", "C2: an event leaves a mark for the list in flight", marks,
			[]string{"origin-late-lists"}, func(s *engine.Settings) {
				s.Tenants, s.Hot, s.Writes, s.Readers = 60, 60, 250, 64
				s.Hold, s.TTL, s.For = time.Minute, 4*time.Second, long
			},
		},
		{
			"floor", "C3: an invalidation leaves its version as a floor",
			[]edit{{"cache/event.go", "e.floor = max(old.highestVersion(), c.Version)",
				"e.floor = old.floor"}},
			[]string{"flood"}, nil,
		},
		{
			"confirm", "C4: an unversioned value is provisional until confirmed",
			[]edit{{"cache/event.go", "s.kind.ConfirmAfter > 0", "false"}},
			[]string{"flood"}, fewTenants,
		},
		{
			"etag", "C4: an event's value drops the ETag",
			[]edit{
				{"cache/flight.go", "!e.has(fromEvent|negative|stub)", "true"},
				{"cache/event.go", "payload{key: c.Key, value: c.Value}",
					`payload{key: c.Key, value: c.Value, etag: func() string {
						if old == nil { return "" }
						return old.etag()
					}()}`},
			},
			[]string{"flood"}, fewTenants,
		},
		{
			"generation", "C6: a read counts for the generation in which it began",
			[]edit{{"cache/flight.go", "t.flights.remove(f)",
				"t.flights.remove(f); f.generation = t.generation()"}},
			[]string{"bus-cut"}, func(s *engine.Settings) {
				s.Tenants, s.Hot, s.Writes, s.Readers = 40, 40, 300, 64
				s.Hold, s.Quiet, s.For = 250*time.Millisecond, 2200*time.Millisecond, long
				s.SlowOrigin, s.Concurrency = 900, 256
			},
		},
		{
			"marks-handoff", "C2: an event leaves a mark for the import in progress", marks,
			[]string{"node-join-late"}, func(s *engine.Settings) {
				s.Nodes, s.Tenants, s.Hot, s.Writes, s.Readers = 2, 120, 120, 400, 64
				s.Hold, s.Quiet, s.For = 1600*time.Millisecond, 100*time.Millisecond, long
			},
		},
		{
			"completeness", "C10: an event for an absent key leaves a stub",
			[]edit{{"cache/event.go", "c.Versioned || s.needsStub()", "false"}},
			nil, func(s *engine.Settings) {
				s.Calm, s.Churn, s.TTL, s.Writes, s.For = true, true, 6*time.Second, 120, long
			},
		},
	}
}
