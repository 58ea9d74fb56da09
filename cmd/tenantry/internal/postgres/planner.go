package postgres

import (
	"context"
	"encoding/json"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/queryplan"
)

// lookUpSettings make the planner look up each row by an index, if it can.
func lookUpSettings() []string {
	return []string{useIndexes, "enable_hashjoin=off", "enable_mergejoin=off"}
}

// planSettings make the planner use each index that it can, as it would for large tables.
func planSettings() []string { return append(lookUpSettings(), "enable_material=off") }

// explainInto returns the statement that fills in the plan of a query.
func explainInto(n *queryplan.Node, sql string) statement {
	plans := [1]struct {
		Plan *queryplan.Node `json:"Plan"`
	}{{n}}
	decode := func(row [][]byte) error { return json.Unmarshal(row[0], &plans) }
	return statement{"explain (verbose, format json) " + sql, nil, decode}
}

// LargeBytes is the size of a few thousand rows.
const LargeBytes = 256 << 10

// PlanQuery returns the plan for all rows of a kind with tables, as if its tables were large.
func PlanQuery(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (*queryplan.Node, error) {
	for isFirst := true; ; isFirst = false {
		f, err := InspectQuery(ctx, conn, k)
		if err != nil {
			return nil, err
		}
		plan := new(queryplan.Node)
		explain := explainInto(plan, "select item from ("+k.Query()+") item")
		err = f.read(ctx, conn, planSettings(), append(zoneOfTimes(k), explain))
		if !isFirst || !needsNewFootprint(err) {
			return plan, err
		}
	}
}

// PlanLookUp returns the plan of an entry's look-up, as if its tables were large.
func PlanLookUp(ctx context.Context, conn *pgconn.PgConn, sql string) (*queryplan.Node, error) {
	plan := new(queryplan.Node)
	return plan, read(ctx, conn, append(planSettings(), "row_security=on"), explainInto(plan, sql))
}

// PlanRead returns the plan of a read for any name, as if the tables were large. Given has the
// columns that the read compares, with true for those that it compares in lowercase.
func (q *Query) PlanRead(ctx context.Context,
	conn *pgconn.PgConn) (plan *queryplan.Node, given map[string]bool, _ error) {
	c, err := q.describeColumns(ctx, conn)
	if err != nil {
		return nil, nil, err
	}
	given = make(map[string]bool)
	// The planner does not know the result of a subquery, so it plans for any name.
	anyName := func(name string, c column) string {
		given[name] = c.spelling.Folds() && (c.caseless == "" || c.isTurkish)
		condition, _ := c.matches("(select null::"+c.typ+")", "")
		return condition
	}
	sql := q.selection() + " where " + anyName("tenant", c.tenant)
	if !q.kind.Cache().Listed { // or else an item costs no more than its list
		sql += " and " + anyName("key", c.key)
	}
	plan = new(queryplan.Node)
	return plan, given, q.read(ctx, conn, planSettings(), explainInto(plan, sql))
}
