package check

import (
	"context"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/queryplan"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

const (
	lacksIndex    = "a read scans all of %s, because no index fits %.200s; %s"
	generalRemedy = "create one, or rewrite that condition"
)

// indexes reports the tables that a read scans without an index.
//
// A plan knows every type of index and condition. But for a small table, or without statistics, it
// may ignore an index that fits. So the plan only raises a suspicion, and the equalities of the
// query decide wherever they lead to the table. That does not hold for a [group].
func (c *check) indexes(ctx context.Context, conn *pgconn.PgConn) error {
	earlier := len(c.found)
	plan, given, err := c.query.PlanRead(ctx, conn)
	if err != nil {
		return err
	}
	a, err := c.analysisOn(ctx, conn)
	if err != nil {
		return err
	}
	access := a.Access(given)
	reported, err := c.groups(ctx, conn, a, plan)
	if err != nil {
		return err
	}
	for _, s := range plan.Scans("") {
		t, err := describeScan(ctx, conn, &s)
		if err != nil {
			return err
		}
		condition := s.Unindexed(t.firstColumn)
		if condition == "" || slices.Contains(reported, t.name) {
			continue
		}
		isJudged := false
		for _, known := range a.Tables {
			found := access[known.Relation]
			if found.Lacks != "" {
				c.add("postgres.query", "a read scans all of %[1]s, because no index begins with %[2]s; "+
					"run: create index on %[1]s (%[2]s)", known.SQL, found.Lacks)
			}
			if known.SQL == t.name {
				isJudged = !found.IsUnknown || hasIndexes(known.Relation, s.Alias, condition)
			}
		}
		if !isJudged {
			reported = append(reported, t.name)
			flagged, err := describeFlagged(ctx, conn, &s)
			if err != nil {
				return err
			}
			c.add("postgres.query", lacksIndex, t.name, condition, flagged.remedyOfJoin(condition))
		}
	}
	if len(c.found) > earlier {
		return nil
	}
	return c.sentPlans(ctx, conn, plan)
}

// hasIndexes reports whether a condition of a plan compares only indexed columns of a table. A plan
// puts brackets around a column that it converts, which harms no index of a text.
func hasIndexes(table *derive.Relation, alias, condition string) bool {
	tokens, _ := sqltext.Tokens("((" + condition + ")")
	for i := 2; i+3 < len(tokens); i++ {
		if tokens[i].Text != alias || !tokens[i+1].Is(".") {
			continue
		}
		column := table.Column(tokens[i+2].Text)
		isConverted := tokens[i-1].Is("(") && tokens[i+3].Is(")") && column.Family != "text"
		if !column.IsIndexed || isConverted {
			return false
		}
	}
	return !computes.MatchString(condition)
}

// computes matches the call of a function, and any operator but =.
var computes = regexp.MustCompile(`\w\(|[-+*/<>~@&|]`)

// sentPlans notes the large tables that a node scans. Statistics change by themselves, so they must
// not fail a deployment. The plan uses each index that it can.
func (c *check) sentPlans(ctx context.Context, conn *pgconn.PgConn, plan *queryplan.Node) error {
	tables, err := c.query.LargeScans(ctx, conn)
	if err != nil || len(tables) == 0 {
		return err
	}
	flagged, err := c.flags(ctx, conn, plan)
	if err != nil {
		return err
	}
	for _, table := range tables {
		if slices.Contains(flagged, table) {
			continue
		}
		c.note("a read scans all of %s with today's statistics, also for a small tenant; run "+
			"analyze, or take the tenant from a column of the largest table", table)
	}
	return nil
}
