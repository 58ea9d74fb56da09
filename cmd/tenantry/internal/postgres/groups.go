package postgres

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/derive"
)

// group is a part of a plan that compares or stores its rows, and is the same for each read.
// PostgreSQL passes the tenant into such a subquery, but never the values of a join. So no index
// helps, whatever the statistics say.
type group struct {
	*planNode
	// mayBeChoice is set if the planner may have made it of IN or EXISTS, for small tables.
	mayBeChoice bool
}

// groups reports the tables that a read passes whole, to compute a group. It returns their names.
func (c *check) groups(ctx context.Context, a *analysis, plan *planNode) (all []string, _ error) {
	for _, g := range plan.groups("") {
		scans := g.scans("")
		isUnfiltered := slices.ContainsFunc(scans, func(s scan) bool { return s.indexCond == "" })
		for _, s := range scans {
			t, err := c.describeScan(ctx, a.conn, &s)
			if err != nil {
				return nil, err
			}
			isLarge, err := s.isLarge(ctx, a.conn)
			if err != nil {
				return nil, err
			}
			known := a.tableNamed(t.name)
			// Such a table grows with the tenants. Another may stay small, as the features of plans do.
			hasOneTenantPerRow := len(known.Tenant) > 0 &&
				!slices.ContainsFunc(known.Tenant, func(e derive.Expression) bool { return e.MayBeMany })
			text := fmt.Sprintf("a read scans all of %s, because PostgreSQL computes its subquery for "+
				"all tenants first; %s", t.name, g.advice(t.name))
			isCostly := isUnfiltered && isLarge
			// A read may need all rows of a table that is the same for each tenant.
			dropsRows := len(known.Tenant) > 0 || plan.filters(s.alias)
			switch {
			case g.mayBeChoice && !a.JoinsGroupsOf(known.Relation), slices.Contains(all, t.name):
			case hasOneTenantPerRow, isCostly && dropsRows:
				all = append(all, t.name)
				c.add("postgres.query", "%s", text)
			case isCostly, len(known.Tenant) > 0:
				c.note("%s", text)
			}
		}
	}
	return all, nil
}

// filters reports whether a condition without an index drops rows of a scan.
func (n *planNode) filters(alias string) bool {
	isFiltered := func(s scan) bool { return s.alias == alias && s.filter != "" }
	return slices.ContainsFunc(n.scans(""), isFiltered)
}

// tableNamed returns the derived table with a name for statements, or an empty one.
func (a *analysis) tableNamed(sql string) *derive.Table {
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
	const lateral = "move the join's condition into the subquery, as in: left join lateral " +
		"(select %s from %s where member = m.id%s) g on true"
	newest := fmt.Sprintf(lateral, "role", table, " order by id desc limit 1")
	switch {
	case g.Type == "Unique", g.Type == "WindowAgg":
		return newest
	case !g.comparesRows():
		return "write: with " + strings.TrimPrefix(g.Subplan, "CTE ") + " as not materialized (...)"
	case slices.ContainsFunc(g.Output, extreme.MatchString):
		return "compare the tenant too, as in: (org, id) in (select org, max(id) ... group by org), " +
			"or " + newest
	}
	return fmt.Sprintf(lateral, "array_agg(role order by role) as roles", table, "")
}

// groups returns the groups of a plan, the inner ones first. JoinType is that of the node above.
func (n *planNode) groups(joinType string) (all []group) {
	for i := range n.Plans {
		all = append(all, n.Plans[i].groups(n.JoinType)...)
	}
	isStored := strings.HasPrefix(n.Subplan, "CTE ") && n.Type != "Recursive Union"
	if (isStored || n.comparesRows()) && !n.takesValues() {
		all = append(all, group{n, joinType == "Inner" && !isStored})
	}
	return all
}

func (n *planNode) comparesRows() bool {
	return slices.Contains([]string{"Aggregate", "Group", "Unique", "WindowAgg", "SetOp"}, n.Type)
}

// bound matches the comparison with a parameter that names no tenant, such as (select now()).
var bound = regexp.MustCompile(` [<>]=? (\$\d+|\(InitPlan )`)

// takesValues reports whether a part of a plan has a parameter, or a column from outside.
func (n *planNode) takesValues() bool {
	var aliases, texts []string
	for nodes := []planNode{*n}; len(nodes) > 0; nodes = append(nodes[1:], nodes[0].Plans...) {
		inner := &nodes[0]
		if inner.comparesRows() { // HAVING comes after the work
			continue
		}
		aliases = append(aliases, inner.Alias)
		texts = append(texts, inner.IndexCond, inner.Filter, inner.JoinFilter, inner.Call)
		texts = append(texts, inner.Output...)
	}
	return varies(bound.ReplaceAllString(strings.Join(texts, ", "), " "), aliases...)
}
