package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/sqltext"
)

// tableColumn is a column of a table or a partition.
type tableColumn struct{ schema, table, name string }

// clockUse is a use of the clock by a query.
type clockUse struct {
	sqltext.ClockUse
	// columns are the bare columns that it compares with the clock. Without any, the use is something
	// else, which no times can cover.
	columns []tableColumn
	// inside names a view or a function, if that is known.
	inside string
}

// clockUses returns the uses of the clock by the query.
//
// The plan shows most of them with their tables, also in views, policies, and simple functions. The
// others are found in the SQL, where a name stands for each column that it may mean.
func (q *query) clockUses(ctx context.Context, conn *pgconn.PgConn) ([]clockUse, error) {
	all, err := q.objects(ctx, conn)
	if err != nil {
		return nil, err
	}
	// A partition that the present time rules out may count later.
	settings := []string{"enable_partition_pruning=off", "max_parallel_workers_per_gather=0"}
	root, err := q.plan(ctx, conn, settings, "select item"+q.from())
	if err != nil {
		return nil, err
	}
	own := object{SQL: q.kind.Query(), words: namesIn(q.kind.Query())}
	s := &clockSearch{objects: append(all, own), searched: make(map[*object]bool)}
	s.inPlan([]*planNode{root}, nil)
	s.inConstants(&own)
	for i := range s.objects {
		o := &s.objects[i]
		for _, part := range sqltext.Unplanned(o.SQL) {
			s.inText(o, part)
		}
		isImplicit := !slices.ContainsFunc(s.objects, func(by object) bool { return by.names(o.Name) })
		isCalled := strings.Contains(s.planText, o.Name+"(") || strings.Contains(s.planText, o.Name+`"(`)
		if o.Type == "function" && (isCalled || isImplicit) { // implicit: by an operator or a cast
			s.inObject(o)
		}
	}
	return s.found, nil
}

// object is a table, a view, or a function of a footprint. Without a type, it is the query itself.
type object struct {
	Type, Schema, Name string
	SQL                string
	// Members are the columns of a table, or the parameters of a function.
	Members []string
	// SetsZone is set for a function with its own time zone.
	SetsZone bool

	words []string // of the SQL
}

func (o *object) names(name string) bool { return slices.Contains(o.words, name) }

func (q *query) objects(ctx context.Context, conn *pgconn.PgConn) (all []object, err error) {
	const sql = `
		select json_build_object('Type', case relkind when 'v' then 'view' else 'table' end,
			'Schema', nspname, 'Name', relname,
			'SQL', case relkind when 'v' then pg_get_viewdef(c.oid) end,
			'Members', array(select attname from pg_attribute where attrelid = c.oid))
		from pg_class c join pg_namespace n on n.oid = relnamespace
		where c.oid = any($1::oid[]) and relkind <> 'c'
		union all
		select json_build_object('Type', 'function', 'Name', proname, 'Members', proargnames,
			'SQL', concat('(', pg_get_function_arguments(oid), ') return ',
				case prosrc when '' then pg_get_functiondef(oid) else prosrc end),
			'SetsZone', proconfig::text ~* 'timezone=(?!utc)')
		from pg_proc where oid = any($1::oid[]) and prolang > 13`
	f, _, err := q.footprint(ctx, conn)
	if err != nil || f.IDs == "" { // the catalog is closed
		return nil, err
	}
	err = read(ctx, conn, nil, statement{sql, [][]byte{[]byte(f.IDs)}, func(row [][]byte) error {
		var o object
		err := json.Unmarshal(row[0], &o)
		o.words = namesIn(o.SQL)
		all = append(all, o)
		return err
	}})
	return all, err
}

// clockSearch collects the uses of the clock by one query.
type clockSearch struct {
	objects  []object
	searched map[*object]bool
	planText string // all expressions of the plan
	found    []clockUse
}

// initResult matches the name of an InitPlan's result: up to PostgreSQL 16, and after it.
var initResult = regexp.MustCompile(`\$\d+|\(InitPlan \w+\)\.col1\b`)

// inPlan searches the last node of a path from the root, and the nodes below it. Results has the
// expressions of subqueries such as (select now()), by name.
func (s *clockSearch) inPlan(path []*planNode, results map[string]string) {
	n := path[len(path)-1]
	known := make(map[string]string)
	maps.Copy(known, results)
	var others []*planNode
	for i := range n.Plans {
		below := &n.Plans[i]
		if below.isExpression() {
			name := initResult.FindString("(" + below.Subplan + ").col1")
			known[name] = below.Output[0]
		} else {
			others = append(others, below)
		}
	}
	for _, text := range n.texts {
		text = initResult.ReplaceAllStringFunc(text, func(name string) string {
			return cmp.Or(known[name], name)
		})
		s.planText += text + "\n"
		for _, use := range sqltext.ClockUses(text) {
			s.found = append(s.found, clockUse{use, s.trace(path, use.Table, use.Column), ""})
		}
	}
	for _, below := range others {
		s.inPlan(append(slices.Clip(path), below), known)
	}
}

// isExpression reports whether a node is a subquery that computes one value without any input.
func (n *planNode) isExpression() bool {
	return strings.HasPrefix(n.Subplan, "InitPlan") && n.Type == "Result" && len(n.Plans) == 0 &&
		len(n.Output) == 1 && len(n.texts) == 1 && !initResult.MatchString(n.Output[0])
}

// trace returns the columns of tables behind alias.name at the end of a path. It returns none if
// any of the values may be computed.
func (s *clockSearch) trace(path []*planNode, alias, name string) []tableColumn {
	if alias == "" {
		return nil
	}
	for end := len(path); end > 0; end-- { // a subquery or a loop sees the rows around it
		if columns, isFound := s.traceBelow(path[:end], alias, name); isFound {
			return columns
		}
	}
	return nil
}

func (s *clockSearch) traceBelow(path []*planNode, alias, name string) ([]tableColumn, bool) {
	n := path[len(path)-1]
	switch {
	case n.Alias == alias && n.Table != "":
		return []tableColumn{{n.Schema, n.Table, name}}, true
	case n.Alias == alias:
		return s.traceSubquery(path, name), true
	case n.isUnion():
		// The nodes above name only the first branch, or the parent of the partitions.
		for position, output := range n.outputs() {
			from, column := sqltext.BareColumn(output)
			isParent := unnumbered(from) == unnumbered(alias) && !path[0].hasAlias(alias)
			if column == name && (from == alias || isParent) {
				return s.traceOutput(path, position), true
			}
		}
	}
	for i := range n.Plans {
		columns, isFound := s.traceBelow(append(slices.Clip(path), &n.Plans[i]), alias, name)
		if isFound {
			return columns, true
		}
	}
	return nil, false
}

// unnumbered removes the suffix with which a plan makes an alias unique.
func unnumbered(alias string) string { return strings.TrimRight(alias, "_0123456789") }

// traceSubquery traces a column of the subquery or the CTE that a node scans. A plan does not show
// their names for columns, so each column counts that the name may mean.
func (s *clockSearch) traceSubquery(path []*planNode, name string) (all []tableColumn) {
	n := path[len(path)-1]
	inputs := n.inputs()
	for _, above := range path {
		for i := range above.Plans {
			if above.Plans[i].Subplan == "CTE "+n.CTE {
				inputs = []*planNode{&above.Plans[i]}
			}
		}
	}
	names := s.meanings(name)
	if len(inputs) != 1 || slices.Contains(path, inputs[0]) {
		return nil
	}
	for position, output := range inputs[0].outputs() {
		if _, column := sqltext.BareColumn(output); !slices.Contains(names, column) {
			continue
		}
		columns := s.traceOutput(append(slices.Clip(path), inputs[0]), position)
		if columns == nil {
			return nil
		}
		all = append(all, columns...)
	}
	return all
}

// meanings returns a name and the columns that are renamed to it, or none if it may be computed.
func (s *clockSearch) meanings(name string) []string {
	names := []string{name}
	for i := 0; i < len(names); i++ {
		for _, o := range s.objects {
			columns, isComputed := sqltext.Renamed(o.SQL, names[i])
			if isComputed {
				return nil
			}
			for _, column := range columns {
				if !slices.Contains(names, column) {
					names = append(names, column)
				}
			}
		}
	}
	return names
}

// traceOutput traces one of the outputs of a node.
func (s *clockSearch) traceOutput(path []*planNode, position int) (all []tableColumn) {
	n := path[len(path)-1]
	if !n.isUnion() && position < len(n.Output) {
		alias, name := sqltext.BareColumn(n.Output[position])
		if alias != "" {
			all, _ = s.traceBelow(path, alias, name)
		}
		return all
	}
	for _, branch := range n.inputs() {
		if position < len(branch.Output) && strings.HasPrefix(branch.Output[position], "NULL::") {
			continue
		}
		columns := s.traceOutput(append(slices.Clip(path), branch), position)
		if columns == nil {
			return nil
		}
		all = append(all, columns...)
	}
	return all
}

// inConstants searches the query for constants such as 'today'. A plan shows them as fixed times,
// unless they are only texts.
func (s *clockSearch) inConstants(own *object) {
	for _, use := range sqltext.ClockUses(own.SQL) {
		asText := regexp.MustCompile(`['{,]` + regexp.QuoteMeta(strings.Trim(use.Clock, "'")) + `['},]`)
		if use.IsConstant() && !asText.MatchString(s.planText) {
			s.found = append(s.found, clockUse{use, s.byName(own, use), ""})
		}
	}
}

// inObject searches a function or a view that the plan does not show.
func (s *clockSearch) inObject(o *object) {
	if !s.searched[o] {
		s.searched[o] = true
		s.inText(o, o.SQL)
	}
}

// inText searches a part of an object's SQL, and the functions and views that it names.
func (s *clockSearch) inText(o *object, text string) {
	for _, use := range sqltext.ClockUses(text) {
		inside := strings.TrimSpace(o.Type + " " + o.Name)
		s.found = append(s.found, clockUse{use, s.byName(o, use), inside})
	}
	names := namesIn(text)
	for i := range s.objects {
		if slices.Contains(names, s.objects[i].Name) {
			s.inObject(&s.objects[i])
		}
	}
}

// byName returns each column that a comparison in an object's SQL may mean.
func (s *clockSearch) byName(o *object, use sqltext.ClockUse) (all []tableColumn) {
	if o.Type == "function" {
		isParameter := (use.Table == "" || use.Table == o.Name) && slices.Contains(o.Members, use.Column)
		if isParameter || o.SetsZone || use.IsConstant() { // a session may keep the constant
			return nil
		}
	}
	for reached, i := []*object{o}, 0; i < len(reached); i++ {
		from := reached[i]
		if others, isComputed := sqltext.Renamed(from.SQL, use.Column); isComputed || others != nil {
			return nil
		}
		if from.Type == "table" && slices.Contains(from.Members, use.Column) {
			all = append(all, tableColumn{from.Schema, from.Name, use.Column})
		}
		for n := range s.objects {
			if next := &s.objects[n]; from.names(next.Name) && !slices.Contains(reached, next) {
				reached = append(reached, next)
			}
		}
	}
	return all
}
