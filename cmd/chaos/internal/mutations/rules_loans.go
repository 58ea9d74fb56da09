package mutations

// loanMutations break the rules by which a busy tenant reads the origin beyond its share.
func loanMutations() []mutation {
	const (
		guard   = "cache/origin/internal/guard"
		loans   = guard + "/loans.go"
		limit   = "rpc/internal/limit"
		batches = limit + "/batches.go"
	)
	return []mutation{
		{
			"loan-slow", "a slow answer earns no loan",
			[]edit{before(loans, "return min(ifQuick, 1, ifSlow)", "ifSlow = 1")},
			unitTest{guard, "TestLoansSpareSmallOrigin"},
		},
		{
			"loan-at-once", "an origin that answers at once lends nothing useful",
			[]edit{before(loans, "return min(ifQuick, 1, ifSlow)", "ifQuick *= 1000")},
			unitTest{guard, "TestLoansFollowTheLatency"},
		},
		{
			"loan-savings", "a tenant saves no loans in a calm time",
			[]edit{skip(loans, "l.earned = min(l.earned, 1)")},
			unitTest{guard, "TestLoansSpareSmallOrigin"},
		},
		{
			"loan-batch", "a batch keeps few reads waiting for a slow origin",
			[]edit{always(batches, "time.Since(began) < b.batches.origin.Timeout/4")},
			unitTest{limit, "TestBatchesShareSparePlaces"},
		},
	}
}
