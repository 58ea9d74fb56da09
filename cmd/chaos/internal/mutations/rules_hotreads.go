package mutations

import "github.com/tenantry/tenantry/cmd/chaos/internal/engine"

const readCopies = "rpc/internal/dispatch/copies.go"

// hotReadMutations break the rules for the copies that plain reads get.
func hotReadMutations() []mutation {
	newerValue := inNodes("TestNewerValueEndsACopy")
	return append([]mutation{
		{
			"copy-bounded", "C17: a read that limits the age goes to an owner",
			[]edit{swap(readCopies, "b.LimitsAge() || b.decision", "b.decision")},
			newerValue,
		},
		{
			"copy-session", "C17: a library's session gets no copy",
			[]edit{never(readCopies, "b.library")},
			newerValue,
		},
		{
			"copy-tracked", "C17: a Redis client with a near cache gets no copy",
			[]edit{skip("rpc/resp/reads.go", "r.isTracked = rd.near.on")},
			newerValue,
		},
		{
			"copy-peer", "C17: another node gets no copy",
			[]edit{skip(readCopies, "b = b.WithoutCopy()")},
			inNodes("TestPeerGetsNoCopy"),
		},
		{
			"copy-no-events", "C17: a plain read of a kind without events goes to an owner",
			[]edit{always(readCopies, "d.node.HearsOfChanges(kind)")},
			inNodes("TestKindWithoutEventsGetsNoCopy"),
		},
		{
			"copy-overtaken", "C17: an answer with another value ends the copy",
			[]edit{always(hotFill, "old.hasValueOf(res)")},
			newerValue,
		},
		{
			"copy-overtaken-in-hop", "C17: so does one in a batch or a pipeline",
			[]edit{skip("rpc/internal/dispatch/turns.go",
				"d.copies.Observe(k, res, sent.start, d.isPlain(k.Kind, &b))")},
			inNodes("TestPipelineDoesNotStepBack"),
		},
		{
			"copy-older-answer", "C17: no earlier read brings that copy back",
			[]edit{always(hotFill, "s.floor.admits(state, start)")},
			inStore("TestNoCopyIsOlderThanAnEarlierAnswer"),
		},
		{
			"copy-after-verdict", "C17: a decision that limits the age ends older copies of its inputs",
			[]edit{never(hotCopies, "(c.lacksVerdict || c.hasOtherBalance)")},
			inNodes("TestCurrentDecisionEndsTheCopyOfItsBalance"),
		},
		{
			"copy-changed-back", "C17: so does a verdict that the copies agree with, for later changes",
			[]edit{skip(hotCopies, "s.copies.Raise(q.Tenant, &owners.Freshness)")},
			inNodes("TestValueThatChangesBackKeepsItsCopy"),
		},
		{
			"copy-lost-change", "C17: a change ends the copy of a plain read",
			[]edit{before(hotTenant, "t.changes.count.Add(1)", "return")},
			trial{"", hotReads},
		},
		{
			"copy-after-repair", "C17: an operator's repair ends the copies at the node that was asked",
			[]edit{skip("rpc/internal/dispatch/copies.go", "d.copies.Forget(tenant, keys...)")},
			inNodes("TestRepairEndsACopy"),
		},
		{
			"copy-as-input", "C17: a decision uses no copy of a plain read",
			[]edit{always(hotSlot, "e.isInput")},
			inNodes("TestDecisionUsesNoCopyOfAPlainRead"),
		},
		{
			"copy-replaces-input", "C17: unless it replaces an input, from the memory of an owner",
			[]edit{always(hotFill, "servesAsInput(res)")},
			inStore("TestWhichPlainAnswersReplaceAnInput"),
		},
		{
			"copy-reload", "C17: a reload of any kind ends the copies",
			[]edit{swap(hotTenant, "t.definitions.Equal(t.store.dispatcher.Definitions())",
				"t.definitions.Decisions() == t.store.dispatcher.Definitions().Decisions()")},
			inNodes("TestReloadEndsTheCopiesOfReads"),
		},
		{
			"copy-whole-ttl", "C17: a copy tells what is left of its TTL",
			[]edit{skip(hotReader, "res.TTL -= elapsed")},
			inNodes("TestCopyHasAnHonestAgeAndTTL"),
		},
	}, hotReadCostMutations()...)
}

// hotReadCostMutations break the rules that bound the costs of those copies.
func hotReadCostMutations() []mutation {
	return []mutation{
		{
			"copy-unknown-keys", "Hot cache: an unknown key heats no tenant, and takes no room",
			[]edit{never(hotFill, "res.Absent")},
			inNodes("TestUnknownKeysTakeNoRoom"),
		},
		{
			"copy-scan", "Hot cache: only a key that comes again heats a tenant",
			[]edit{always(hotFill, "s.repeats.has(k)")},
			inNodes("TestUselessReadsHeatNoTenant"),
		},
		{
			"copy-evicts-inputs", "Hot cache: the inputs of decisions go last",
			[]edit{swap(hotTenant, "rankOf(s, e)", "forReads")},
			inNodes("TestProfilesKeepNoInputOut"),
		},
		{
			"copy-strangers", "Hot cache: unknown users go first",
			[]edit{swap(hotTenant, "isOfUser || !s.isInput", "!s.isInput")},
			inStore("TestAbsentUsersGoFirst"),
		},
		{
			"copy-empty-slots", "Hot cache: so do the inputs that no owner has in memory",
			[]edit{skip(hotFill, "t.pools[valueless].take(s)")},
			inNodes("TestUnknownUsersPushOutNoValue"),
		},
		{
			"copy-tenants", "Hot cache: plain reads heat a tenant only if that evicts no input",
			[]edit{always(hotFill, "s.hasRoomForReads()")},
			inNodes("TestTenantsOfReadsPushOutNoInput"),
		},
		{
			"copy-busy-wallet", "Hot cache: a later state replaces a copy, also during changes",
			[]edit{skip(hotFill, "coveredFrom = now")},
			inNodes("TestBusyWalletGetsItsCopyBack"),
		},
		{
			"copy-idle-inputs", "Hot cache: an input without a copy keeps no other out",
			[]edit{never(hotTenant, "s.inputAt(now) == nil")},
			inStore("TestExpiredInputsMakeRoom"),
		},
		{
			"copy-waste", "Hot cache: hits pay for the copies of reads that come to nothing",
			[]edit{swap(hotFill, "wantsCopy && t.plainReads.allowsFill()", "wantsCopy")},
			inStore("TestScanOfAHotTenantEndsItsFills"),
		},
		{
			"copy-unreported", "Hot cache: owners learn of the plain reads of copies",
			[]edit{skip(hotReader, "t.reads.add([]*slot{found}, now, t.began)")},
			inNodes("TestOwnerCountsTheReadsOfCopies"),
		},
	}
}

// hotReads is hotCaches with plain reads in place of decisions.
func hotReads(s *engine.Settings) {
	hotCaches(s)
	s.HotDecisions = 0
	s.HotReads = 300
}
