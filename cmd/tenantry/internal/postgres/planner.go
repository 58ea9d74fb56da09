package postgres

import (
	"encoding/json"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/queryplan"
)

// lookUpSettings make the planner look up each row by an index, if it can.
func lookUpSettings() []string {
	return []string{useIndexes, "enable_hashjoin=off", "enable_mergejoin=off"}
}

// PlanSettings make the planner use each index that it can, as it would for large tables.
func PlanSettings() []string { return append(lookUpSettings(), "enable_material=off") }

// ExplainInto returns the statement that fills in the plan of a query.
func ExplainInto(n *queryplan.Node, sql string) Statement {
	plans := [1]struct {
		Plan *queryplan.Node `json:"Plan"`
	}{{n}}
	decode := func(row [][]byte) error { return json.Unmarshal(row[0], &plans) }
	return Statement{"explain (verbose, format json) " + sql, nil, decode}
}

// LargeBytes is the size of a few thousand rows.
const LargeBytes = 256 << 10
