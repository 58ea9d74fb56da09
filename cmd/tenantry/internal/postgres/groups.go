package postgres

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
)

// group is a part of a plan that compares or stores its rows, and is the same for each read.
// PostgreSQL passes the tenant into such a subquery, but never the values of a join. So no index
// helps, whatever the statistics say.
type group struct {
	*planNode
	// mayBeChoice is set if the planner may have made it of IN or EXISTS, for small tables.
	mayBeChoice bool
}

// groups reports one table of each group. It returns the names of all tables in the wrong groups.
func (c *check) groups(ctx context.Context, a *analysis, plan *planNode) (wrong []string, _ error) {
	for _, g := range plan.groups("") {
		var names []string
		var culprit string
		worst := harmless
		for _, s := range g.scans("") {
			t, err := c.describeScan(ctx, a.conn, &s)
			if err != nil {
				return nil, err
			}
			isLarge, err := s.isLarge(ctx, a.conn)
			if err != nil {
				return nil, err
			}
			names = append(names, t.name)
			h := g.harm(a, t.name, isLarge, plan.filters(s.alias))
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
func (g group) harm(a *analysis, name string, isLarge, isFiltered bool) harm {
	t := a.tableNamed(name)
	hasTenant := len(t.Tenant) > 0
	isShared := slices.ContainsFunc(t.Tenant, func(e derive.Expression) bool { return e.MayBeMany })
	isWhole := func(s scan) bool { return s.indexCond == "" }
	isCostly := isLarge && slices.ContainsFunc(g.scans(""), isWhole)
	isInQuery := !g.mayBeChoice || a.JoinsGroupsOf(t.Relation) || (isCostly && g.isUnion())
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

func (n *planNode) isUnion() bool {
	return strings.HasSuffix(n.Type, "Append") || (len(n.Plans) == 1 && n.Plans[0].isUnion())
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
	const lateral = "move the join's condition into the subquery, with your columns, as in: " +
		"left join lateral (select %s from %s where member = m.id%s) g on true"
	newest := fmt.Sprintf(lateral, "role", table, " order by id desc limit 1")
	switch {
	case g.Type == "Unique", g.Type == "WindowAgg":
		return "add the tenant to its distinct or partition by, and to the join; or " + newest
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
		dropsRepeats := n.Type == "Unique" || n.Strategy == "Hashed"
		all = append(all, group{n, dropsRepeats && joinType == "Inner" && !isStored})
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
