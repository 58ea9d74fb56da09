package mutations

// retryMutations break the rules by which a node or a library asks a second node.
func retryMutations() []mutation {
	const retryFile = "rpc/internal/retry/retry.go"
	const libraryFile = "rpc/client/retry.go"
	const executorFile = "rpc/internal/dispatch/executor.go"
	const planFile = "rpc/internal/dispatch/plan.go"
	const outcomeFile = "rpc/internal/retry/outcome.go"
	const library = "rpc/client"
	cases := unitTest{"rpc", "TestBetterAnswer"}
	return []mutation{
		{
			"owner-stands-in", "C18: an owner that is cut off asks the other",
			[]edit{always(executorFile, "!best.StandsIn")},
			unitTest{"rpc", "TestOwnerThatIsCutOffAsksTheOther"},
		},
		{
			"forwarder-stands-in", "C18: a forwarder asks the next owner for more than a stand-in",
			[]edit{swap("rpc/peers/peer.go", "r.GetStandsIn()", "false")},
			unitTest{"rpc", "TestOwnerThatIsCutOffAsksTheOther"},
		},
		{
			"worse-owner", "C18: a forwarder keeps the better of two owners' answers",
			[]edit{swap(outcomeFile, "o.YieldsTo(other)", "true")}, cases,
		},
		{
			"worse-stand-in", "C18: another owner's answer replaces a stand-in only if it is better",
			[]edit{always(executorFile, "kept.YieldsTo(other.Outcome)")}, cases,
		},
		{
			"lagging-failover", "C18: after an event, a decision leaves only an origin that fails",
			[]edit{never(planFile, "s.forwards && s.mayKnowMore")}, cases,
		},
		{
			"ignored-second", "C18: the second source's answer beats a worse one",
			[]edit{never(executorFile, "kept.YieldsTo(other.Outcome)")}, cases,
		},
		{
			"hasty-grace", "C18: another owner's grace waits for this node's read",
			[]edit{never(executorFile, "second.Grade == retry.Bridged")}, cases,
		},
		{
			"own-knowledge", "C18: a node takes no answer that it knows to be old",
			[]edit{never("rpc/internal/dispatch/owners.go",
				"f.node.IsKnownOld(k.Tenant, k.Kind, k.Key, res.Answer)")},
			cases,
		},
		{
			"hedged-event", "C18: after an event, a decision stays with an origin that is slow",
			[]edit{{planFile, "case s.mayKnowMore:", "case !BROKEN && s.mayKnowMore:"}}, cases,
		},
		{
			"weak-leader", "C18: a follower reads the origin after a weak answer of the leader",
			[]edit{never(executorFile, "first.IsWeak()")}, cases,
		},
		{
			"forwarders-read", "C18: a forwarder's own answer must be FRESH after a known change",
			[]edit{swap("rpc/internal/dispatch/reply.go", "request.KnowledgeOf(err)", "nil")}, cases,
		},
		{
			"forwarders-verdict", "C18: a forwarder decides if its owners cannot",
			[]edit{always("rpc/internal/entitlement/decide.go", "first.Grade == retry.Fresh")}, cases,
		},
		{
			"batch-entries", "C18: after a stand-in or an error, a batch compares each input",
			[]edit{never("rpc/peers/get.go", "!r.isFinal(a)")}, cases,
		},
		{
			"batch-dispute", "C18: a dispute hides no stand-in of a batch",
			[]edit{skip("rpc/internal/entitlement/rules.go", "f.StandsIn = hasStandIn")}, cases,
		},
		{
			"unchecked-yes", "C18: a yes replaces a denial only after a comparison of each input",
			[]edit{never("rpc/peers/get.go", "r.held.outcome.Denies")}, cases,
		},
		{
			"twins-grace", "C18: only a FRESH answer replaces a known change",
			[]edit{never(outcomeFile, "o.ChangedAt.After(other.ChangedAt)")},
			unitTest{"rpc", "TestForwarderTakesNoGraceForAKnownChange"},
		},
		{
			"hidden-change", "C18: the error of a decision tells of each known change",
			[]edit{always("rpc/internal/entitlement/attempt.go", "a.changed.IsZero()")},
			unitTest{library, "TestSecondReplicaReplacesAWeakOutcome"},
		},
		{
			"retried-denial", "C18: a retry allows nothing that a node has denied",
			[]edit{never(libraryFile, "allowsMore(other, r)")},
			unitTest{library, "TestRetryAllowsNoDeniedOperationOfABatch"},
		},
		{
			"endless-retries", "C18: useless retries have a budget",
			[]edit{always(retryFile, "b.left.Tokens() >= 1")},
			unitTest{library, "TestRetriesHaveABudget"},
		},
		{
			"cold-replica", "Libraries: the replica that gave the copies goes first",
			[]edit{never("rpc/client/internal/session/pool.go", "s.shelf == holder")},
			unitTest{library, "TestOutageAsksTheReplicaThatGaveTheCopies"},
		},
	}
}

// outageMutations break the rules for the stand-ins of owners that have lost the origin.
func outageMutations() []mutation {
	const executorFile = "rpc/internal/dispatch/executor.go"
	const outcomeFile = "rpc/internal/retry/outcome.go"
	cases := unitTest{"rpc", "TestBetterAnswer"}
	spares := inNodes("TestThirdNodeSparesAnOriginThatIsDownForAll")
	return []mutation{
		{
			"heard-change", "C18: a change says nothing against a node that has heard of it",
			[]edit{never(outcomeFile, "other.HeardUntil.After(o.ChangedAt)")}, cases,
		},
		{
			"overruled-denial", "C18: a weak yes never beats a denial",
			[]edit{never(outcomeFile, "o.IsWeak() && !o.Denies")}, cases,
		},
		{
			"one-stand-in", "C18: a decision weighs the stand-ins of both owners",
			[]edit{never(executorFile, "e.join != nil")}, cases,
		},
		{
			"late-knowledge", "C18: after a stand-in, an owner says at once what it has in memory",
			[]edit{{"rpc/peers/get.go", "o.answer.Result != nil {", "!BROKEN && OLD"}}, cases,
		},
		{
			"idle-third-node", "C18: a forwarder reads the origin if its owners cannot",
			[]edit{always(executorFile, "!standIn.IsSettled")}, cases,
		},
		{
			"hasty-third-node", "C18: but not while the origin may lag behind an event",
			[]edit{never(executorFile, "!standIn.IsSettled")}, cases,
		},
		{
			"weak-third-node", "C18: and it takes only a FRESH result",
			[]edit{swap(executorFile, "own.Grade == retry.Fresh", "own.Err == nil")}, cases,
		},
		{
			"stuck-replica", "C18: a lower version never beats a higher one",
			[]edit{never(outcomeFile, "o.hasVersion && o.version < other.Floor")}, cases,
		},
		{
			"unchecked-input", "C18: a forwarder's own inputs must reach the floors of the owners",
			[]edit{never("rpc/internal/dispatch/decisions.go", "b.asksFloor")}, cases,
		},
		{
			"stale-yes", "C9: a STALE yes needs a field in the request",
			[]edit{always("rpc/internal/entitlement/stale.go", "f.State != cache.Stale")},
			unitTest{"rpc", "TestStaleYesNeedsAField"},
		},
		{
			"patient-batch", "C18: a request waits for only one useless origin read",
			[]edit{never(executorFile, "e.originFailed.Load()")},
			unitTest{"rpc", "TestThirdNodeWaitsOnceForTheOrigin"},
		},
		{
			"canceled-read", "C18: a shared read outlives its caller, so that a breaker can open",
			[]edit{swap("rpc/internal/dispatch/shared.go", "context.WithoutCancel(ctx)", "ctx")}, spares,
		},
	}
}
