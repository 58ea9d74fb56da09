package mutations

// retryMutations break the rules by which a node or a library asks a second node.
func retryMutations() []mutation {
	const retryFile = "rpc/internal/retry/retry.go"
	const libraryFile = "rpc/client/retry.go"
	const library = "rpc/client"
	return []mutation{
		{
			"owner-stands-in", "C18: an owner that is cut off asks the other",
			[]edit{always("rpc/internal/dispatch/miss.go", "!res.StandsIn")},
			unitTest{"rpc", "TestOwnerThatIsCutOffAsksTheOther"},
		},
		{
			"forwarder-stands-in", "C18: a forwarder asks the next owner for more than a stand-in",
			[]edit{swap("rpc/peers/peer.go", "r.GetStandsIn()", "false")},
			unitTest{"rpc", "TestOwnerThatIsCutOffAsksTheOther"},
		},
		{
			"twins-grace", "C18: only a FRESH answer replaces a known change",
			[]edit{never(retryFile, "o.NeedsFresh")},
			unitTest{"rpc", "TestForwarderTakesNoGraceForAKnownChange"},
		},
		{
			"hidden-change", "C18: the error of a decision tells of each known change",
			[]edit{always("rpc/internal/entitlement/dispute.go", "changed == nil")},
			unitTest{library, "TestSecondReplicaReplacesAWeakOutcome"},
		},
		{
			"retried-denial", "C18: a retry allows nothing that a node has denied",
			[]edit{never(libraryFile, "allowsMore(other, res)")},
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
