package mutations

import (
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
)

// cacheMutations break the rules for entries, events, and reads of the origin.
func cacheMutations() []mutation {
	marks := []edit{skip("cache/event.go", "s.list.load.NoteChange(c.Key, c.Versioned)")}
	return []mutation{
		{
			"proof", "C0: FRESH needs a recent proof",
			[]edit{always("cache/freshness.go", "now.Sub(proof) <= f.bus.cfg.ProofTTL")},
			unitTest{"cache", "TestFreshByProofOrBound"},
		},
		{
			"subscribe", "C1: no generation before the channels are confirmed",
			[]edit{
				always("cache/internal/table/entry.go", "g.OfKind() != 0"),
				{"cache/tenant.go", ") BeginGeneration() {", "OLD if BROKEN { return };"},
			},
			trial{"bus-cut bus-silent", func(s *engine.Settings) {
				s.Writes, s.Hold = 100, 800*time.Millisecond
			}},
		},
		{
			"lease", "C2: an event revokes the leases of its entry",
			[]edit{skip("cache/flight.go", "f.revoked = true")},
			trial{"origin-late", fewTenants},
		},
		{
			"marks", "C2: an event leaves a mark for the list in flight", marks,
			unitTest{"cache", "TestEventsDuringAList"},
		},
		{
			"floor", "C3: an invalidation leaves its version as a floor",
			[]edit{skip("cache/event.go", "d.Floor = max(old.HighestVersion(), ev.Version)")},
			unitTest{"cache", "TestHandoffKeepsTheFloor"},
		},
		{
			"confirm", "C4: an unversioned value is provisional until confirmed",
			[]edit{always("cache/event.go", "s.kind.ConfirmAfter == 0")},
			trial{"flood", fewTenants},
		},
		{
			"etag", "C4: an event's value drops the ETag",
			[]edit{
				never("cache/validators.go", "!e.Is(table.Trusted) || e.AwaitsCheck()"),
				before("cache/event.go", "d.Value = ev.Value", "if old != nil { d.ETag = old.ETag() }"),
			},
			unitTest{"cache", "TestUnversionedValueIsConfirmed"},
		},
		{
			"generation", "C6: a read counts for the generation in which it began",
			[]edit{before("cache/flight.go", "t.flights.remove(f)",
				"f.generation = t.stores.get(f.item.kind).generation()")},
			unitTest{"cache", "TestReadDoesNotClearALaterDoubt"},
		},
		{
			"marks-handoff", "C2: an event leaves a mark for the import in progress", marks,
			unitTest{"cache", "TestEventsDuringAnImport"},
		},
		{
			"completeness", "C10: an event for an absent key leaves a stub",
			[]edit{never("cache/event.go", "ev.Versioned || s.needsStub()")},
			unitTest{"cache", "TestCompletenessIsVoided"},
		},
		{
			"second-read", "C6: an entry whose second read is late stops being FRESH",
			[]edit{skip("cache/walk.go", "d.Expires = min(d.Expires, at.Add(s.bound()))")},
			unitTest{"cache", "TestEntryWhoseSecondReadIsLateStopsBeingFresh"},
		},
		{
			"outage", "C9: an entry outlasts the origin only while the bus is proven",
			[]edit{always("cache/fallback.go", "s.isProven(e.Generation, proof, now)")},
			unitTest{"cache", "TestEntriesOutlastTheOrigin"},
		},
		{
			"topic", "C5: a refused event is a doubt of the kinds of its topic",
			[]edit{skip("shard/tenant.go", "t.cache.DoubtKinds(kinds)")},
			unitTest{"shard", "TestRefusedEventConcernsTheKindsOfItsTopic"},
		},
		{
			"renewal", "C2: an import renews no entry that an event has touched",
			[]edit{always("cache/import.go", "i.store.table.Get(key) == r.old && !i.HasChanged(key)")},
			unitTest{"cache", "TestImportRenewsCurrentEntries"},
		},
	}
}

// queueMutations break the rules for the reads that are due.
func queueMutations() []mutation {
	return []mutation{
		{
			"overdue", "C4: an overdue check ends the trust in its entry",
			[]edit{always("cache/freshness.go", "!e.Next.IsCheck()")},
			unitTest{"cache", "TestOverdueCheckEndsTheTrust"},
		},
		{
			"overdue-copy", "C4: a copy ends when the check of its entry is overdue",
			[]edit{skip("cache/read.go", "end = min(end, s.overdueAt(e))")},
			unitTest{"cache", "TestOverdueCheckEndsTheTrust"},
		},
		{
			"overdue-import", "C4: an import puts off no check",
			[]edit{never("cache/import.go", "x.FromEvent && x.Unsettled")},
			unitTest{"cache", "TestImportPutsOffNoCheck"},
		},
		{
			"overdue-full", "C4: a full queue is no outage",
			[]edit{never("cache/reread.go", "err != nil && !isExcused")},
			unitTest{"cache", "TestOnlyAFailingOriginExcusesACheck"},
		},
		{
			"overdue-revoked", "C4: a revoked read is no check",
			[]edit{never("cache/reread.go", "res.revoked")},
			unitTest{"cache", "TestRevokedCheckBringsNoTrustBack"},
		},
		{
			"turns", "C4: the due reads of one tenant do not wait behind those of another",
			[]edit{always("cache/reread.go", "s.kind.ListOnly")},
			unitTest{"cache", "TestTenantsTakeTurns"},
		},
	}
}

// spellingMutations break the rules for nodes that differ in tenants.case or key_case.
func spellingMutations() []mutation {
	return []mutation{
		{
			"other-spelling", "C8: a node answers no node that means other items by a name",
			[]edit{never("rpc/internal/request/names.go", "isAmbiguous(message, ours, theirs)")},
			unitTest{"rpc", "TestNodesWithAnotherSpelling"},
		},
		{
			"reloaded-spelling", "C8: calls of other nodes tell the current spelling",
			[]edit{never("rpc/peers/peers.go", "to.spelling != spelling")},
			unitTest{"rpc", "TestNodesWithAnotherSpelling"},
		},
		{
			"respelled-copies", "Near caches: a new spelling of keys ends all copies",
			[]edit{skip("rpc/internal/feed/hub.go", "h.restart(now)")},
			unitTest{"rpc", "TestNewSpellingDropsCopies"},
		},
		{
			"misspelled-tenant", "C1: a node holds a tenant only in the spelling of its channels",
			[]edit{never("shard/tenantset.go", "s.fold(name) != name")},
			unitTest{"shard", "TestOnlyOwnSpellingIsActivated"},
		},
		{
			"plain-tenant", "C1: the events of acme put ACME in doubt",
			[]edit{skip("shard/events.go", "n.passToSpellings(e)")},
			unitTest{"shard", "TestChangeReachesOtherSpellingsOfItsTenant"},
		},
		{
			"plain-connection", "C5: a doubt of the connection of acme concerns ACME",
			[]edit{skip("shard/events.go", "n.wide.doubt(conn, n.Now())")},
			unitTest{"shard", "TestSpellingRestsOnEachOfItsConnections"},
		},
		{
			"plain-key", "C2: an event of ann invalidates ANN",
			[]edit{skip("cache/event.go", "s.invalidateSpellings(c.Key)")},
			unitTest{"cache", "TestEventReachesOtherSpellingsOfItsKey"},
		},
	}
}
