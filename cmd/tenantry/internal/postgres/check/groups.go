package check

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/queryplan"
)

// group is a part of a plan that compares or stores its rows, and is the same for each read.
// PostgreSQL passes the tenant into such a subquery, but never the values of a join. So no index
// helps, whatever the statistics say.
type group struct {
	*queryplan.Node
	// mayBeChoice is set if the planner may have made it of IN or EXISTS, for small tables.
	mayBeChoice bool
}

// groups reports one table of each group. It returns the names of all tables in the wrong groups.
func (c *check) groups(ctx context.Context, conn *pgconn.PgConn, a *depend.Analysis,
	plan *queryplan.Node) (wrong []string, _ error) {
	for _, g := range groupsOf(plan, "") {
		var names []string
		var culprit string
		worst := harmless
		for _, s := range g.Scans("") {
			t, err := describeScan(ctx, conn, &s)
			if err != nil {
				return nil, err
			}
			isLarge, err := isLarge(ctx, conn, &s)
			if err != nil {
				return nil, err
			}
			names = append(names, t.name)
			h := g.harm(a, t.name, isLarge, plan.Filters(s.Alias))
			if h > worst && !slices.Contains(wrong, t.name) {
				worst = h
				culprit = t.name
			}
		}
		const text = "a read scans all of %s, because PostgreSQL computes a subquery for all tenants " +
			"first; %s"
		switch worst {
		case harmless:
		case suspect:
			c.note(text, culprit, g.advice(culprit))
		case harmful:
			c.add("postgres.query", text, culprit, g.advice(culprit))
			wrong = append(wrong, names...)
		}
	}
	return wrong, nil
}

type harm int

const (
	harmless harm = iota
	suspect       // the table may stay small, as the features of plans do, or each read needs it all
	harmful
)

// harm judges a table of the group. IsFiltered is set if the plan drops some of its rows later.
func (g group) harm(a *depend.Analysis, name string, isLarge, isFiltered bool) harm {
	t := tableNamed(a, name)
	hasTenant := len(t.Tenant) > 0
	isShared := slices.ContainsFunc(t.Tenant, func(e derive.Expression) bool { return e.MayBeMany })
	isWhole := func(s queryplan.Scan) bool { return s.IndexCond == "" }
	isCostly := isLarge && slices.ContainsFunc(g.Scans(""), isWhole)
	isInQuery := !g.mayBeChoice || a.JoinsGroupsOf(t.Relation) || (isCostly && g.IsUnion())
	switch {
	case !isInQuery:
		return harmless
	case hasTenant && !isShared: // it grows with the tenants, however small it is now
		return harmful
	case isCostly && (hasTenant || isFiltered):
		return harmful
	case isCostly, hasTenant:
		return suspect
	}
	return harmless
}

// tableNamed returns the derived table with a name for statements, or an empty one.
func tableNamed(a *depend.Analysis, sql string) *derive.Table {
	for _, t := range a.Tables {
		if t.SQL == sql {
			return t
		}
	}
	return &derive.Table{Relation: new(derive.Relation)}
}

// extreme matches the call of max or min.
var extreme = regexp.MustCompile(`\b(max|min)\(`)

func (g group) advice(table string) string {
	const lateral = "move the join's condition into the subquery, with your columns, as in: " +
		"left join lateral (select %s from %s where member = m.id%s) g on true"
	newest := fmt.Sprintf(lateral, "role", table, " order by id desc limit 1")
	switch {
	case g.Type == "Unique", g.Type == "WindowAgg":
		return "add the tenant to its distinct or partition by, and to the join; or " + newest
	case !g.ComparesRows():
		return "write: with " + strings.TrimPrefix(g.Subplan, "CTE ") + " as not materialized (...)"
	case slices.ContainsFunc(g.Output, extreme.MatchString):
		return "compare the tenant too, as in: (org, id) in (select org, max(id) ... group by org), " +
			"or " + newest
	}
	return fmt.Sprintf(lateral, "array_agg(role order by role) as roles", table, "")
}

// groupsOf returns the groups of a plan, the inner ones first. JoinType belongs to its parent.
func groupsOf(n *queryplan.Node, joinType string) (all []group) {
	for i := range n.Plans {
		all = append(all, groupsOf(&n.Plans[i], n.JoinType)...)
	}
	isStored := strings.HasPrefix(n.Subplan, "CTE ") && n.Type != "Recursive Union"
	if (isStored || n.ComparesRows()) && !n.TakesValues() {
		dropsRepeats := n.Type == "Unique" || n.Strategy == "Hashed"
		all = append(all, group{n, dropsRepeats && joinType == "Inner" && !isStored})
	}
	return all
}
