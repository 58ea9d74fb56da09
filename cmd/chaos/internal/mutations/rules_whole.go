package mutations

// grantMutations break the rule that an event grants nothing by itself.
func grantMutations() []mutation {
	const file = "cache/grant.go"
	return []mutation{
		{
			"grant-trusted", "C4: an event grants nothing by itself",
			[]edit{always(file, "!s.widens(before, sideOfDraft(d))")},
			inNodes("TestGrantCases"),
		},
		{
			"grant-in-doubt", "C4: an entry in doubt vouches for no event",
			[]edit{always(file, "e.Generation == s.generation()")},
			unitTest{"cache", "TestReplayOfAValueInDoubtGrantsNothing"},
		},
		{
			"grant-after-grant", "C4: one grant vouches for no other",
			[]edit{never(file, "other != nil && !before.Unknown")},
			unitTest{"cache", "TestEventGrantsNothing"},
		},
		{
			"grant-import", "C4: nor does an imported event grant anything",
			[]edit{never("cache/import.go", "s.widens(unknownSide(), sideOfDraft(&d))")},
			unitTest{"cache", "TestImportedEventGrantsNothing"},
		},
		{
			"grant-old-read", "C4: a read from before a grant is not its other side",
			[]edit{never("cache/revoked.go", "r.start < c.grant.at")},
			unitTest{"cache", "TestOvertakenReadIsNoSideOfALaterGrant"},
		},
		{
			"grant-busy-wallet", "C4: a busy wallet is FRESH after the read that shows its top-up",
			[]edit{never("cache/event.go", "ev.followsShownGrant(&d)")},
			inNodes("TestGrantCases"),
		},
		{
			"grant-revokes-at-once", "C4: an event that also grants revokes without a read",
			[]edit{never("rpc/internal/entitlement/dispute.go", "e.Origin.Earlier")},
			inNodes("TestGrantCases"),
		},
	}
}

// spanMutations break the rule that a yes was true at one instant.
func spanMutations() []mutation {
	const file, tears = "cache/span.go", "rpc/internal/entitlement/tear.go"
	return []mutation{
		{
			"span-ignored", "C15: the inputs of a yes held together",
			[]edit{always(tears, "isWhole || in.areCopies")},
			inNodes("TestWholeCases"),
		},
		{
			"span-settles", "C15: no proof covers a commit while its service may still publish",
			[]edit{always(file, "s.kind.Relayed")},
			inNodes("TestWholeCases"),
		},
		{
			"span-earlier", "C15: a yes that the earlier value gave needs no read",
			[]edit{never(tears, "in.heldEarlier(operation)")},
			inNodes("TestWholeCases"),
		},
		{
			"span-peer", "C15: spans travel between nodes",
			[]edit{never("rpc/peerservice.go", "read.GetForDecision() || res.Since != 0")},
			inNodes("TestWholeCases"),
		},
		{
			"span-change", "C15: a known change ends a span, even if the value comes back",
			[]edit{never(file, "s.predatesChange(old.Verified, old.Generation)")},
			unitTest{"cache", "TestOnlyKnownStepsContinueASpan"},
		},
		{
			"span-unseen", "C15: so does a change that no event has shown",
			[]edit{always(file, "isAnnounced && old.Generation == s.generation()")},
			unitTest{"cache", "TestOnlyKnownStepsContinueASpan"},
		},
		{
			"span-blind", "C15: after two events without values, the earlier state is unknown",
			[]edit{always(file, "c.blindAt < e.Verified")},
			inNodes("TestWholeCases"),
		},
		{
			"span-dispute", "C15: the origin's side of a dispute begins a span if it widens",
			[]edit{never("cache/result.go", "s.widensOtherSide(old, r)")},
			inNodes("TestWholeCases"),
		},
		{
			"span-removal", "C15: an item that a list removes begins a span",
			[]edit{skip("cache/list.go", "s.dateRemoval(e)")},
			unitTest{"cache", "TestItemThatAListRemovesGetsANewSpan"},
		},
		{
			"span-import", "C15: an imported span settles no earlier",
			[]edit{never("cache/import.go", "x.SettlesIn > 0")},
			unitTest{"cache", "TestSpanSettlesAfterAnImport"},
		},
		{
			"span-watch", "C15: a watch sends a new value after the drops of its commit",
			[]edit{never("shard/watch.go", "w.owes(c, &a)")},
			inNodes("TestWholeCases"),
		},
		{
			"span-read", "C15: a read that overtakes the feed gives no copy",
			[]edit{never("rpc/internal/feed/feed.go", "f.IsBehind(res)")},
			inNodes("TestWholeCases"),
		},
		{
			"span-fence", "C15: a fence gives a library the copy of a first read",
			[]edit{skip("rpc/internal/session/read.go", "r.follower.feed.CatchUp(ctx, &res)")},
			inNodes("TestFirstReadOfAnItemGivesACopy"),
		},
		{
			"span-inputs", "C15: the inputs of a small tenant have no value of half a commit",
			[]edit{never("shard/watchcopies.go", "c.Settles > w.inputs.passed")},
			inNodes("TestNewLibraryGetsNoHalfOfACommit"),
		},
		{
			"span-inputs-wait", "C15: those inputs wait until all of them have settled",
			[]edit{always("shard/watchcopies.go", "w.inputs.passed >= w.copiesAt")},
			unitTest{"shard", "TestCopiesOfAColdTenantAreComplete"},
		},
		{
			"span-hot-reader", "C15: a decision uses the copies of one moment",
			[]edit{always("rpc/internal/hot/reader.go", "r.Tenant.newInputs.Load() == r.newInputs")},
			unitTest{"rpc/internal/hot", "TestReaderNoticesANewCopy"},
		},
	}
}
