package sqltext

import (
	"slices"
	"strings"
)

// Reading says what a query may read. It needs no catalog, so it errs toward too much.
type Reading struct {
	Tables []*TableRead `json:"tables,omitempty"`
	// Calls are the names of functions, and some keywords.
	Calls []string `json:"calls,omitempty"`
	// Fields are the names after a dot. PostgreSQL takes m.f for f(m) if there is no such column.
	Fields []string `json:"fields,omitempty"`
	// IsUnclear is set if the query may read more than the other fields say.
	IsUnclear bool `json:"is_unclear"`
}

// TableRead is one occurrence of a table, a view, or a CTE.
type TableRead struct {
	// Relation is the name, in quotes.
	Relation string `json:"relation"`
	// Alias is the name of its row.
	Alias string `json:"alias"`
	// Names are the names without a qualifier that may be its columns.
	Names []string `json:"names,omitempty"`
	// Columns are the names that it qualifies, and its alias if that stands alone. Each of them is a
	// column, or else takes the whole row.
	Columns []string `json:"columns,omitempty"`
	// IsWhole is set if the query takes columns without naming them.
	IsWhole bool `json:"is_whole"`

	scope *scope
}

// scope is one SELECT.
type scope struct {
	outer *scope
	// references are the names in this SELECT and in its subqueries.
	references []reference
	// isWhole is set by a star, a natural join, or a join with an alias.
	isWhole bool
}

// reference is a name in an expression. An empty name is a star.
type reference struct{ qualifier, name string }

// level is the state within one pair of brackets.
type level struct {
	scope *scope
	// query is the last SELECT at this level, or else in the last brackets.
	query     *scope
	hasSelect bool
	isInFrom  bool
	// expectsTable is set where an item of FROM begins.
	expectsTable bool
}

const (
	// endsFrom are the keywords that may follow FROM. Only GROUP also occurs within it.
	endsFrom = "where having window order limit offset fetch union intersect except"
	// followsTable are the keywords that may stand in the place of an alias.
	followsTable = endsFrom + " group for on using join inner left right full cross natural"
	// reserved are common keywords that name no column without quotes.
	reserved = followsTable + " all and any array as asc case desc distinct else end false from in " +
		"is not null or then true when with"
)

// Reads returns what a query may read. The query must be a [Fragment].
func Reads(query string) Reading {
	r := reader{code: parse(query)}
	for i := range r.code {
		r.IsUnclear = r.IsUnclear || r.isUnclear(i)
	}
	r.scope = new(scope)
	for i := 0; i < len(r.code); {
		if r.expectsTable {
			i = r.fromItem(i)
		} else {
			i = r.step(i)
		}
	}
	for _, t := range r.Tables {
		t.resolve()
	}
	r.Calls = distinct(r.Calls)
	r.Fields = distinct(r.Fields)
	return r.Reading
}

// isUnclear reports whether the server may spell the name at i otherwise. The rows of a sample
// depend on their places, which each update changes.
func (c code) isUnclear(i int) bool {
	t := c[i]
	isCut := t.IsName() && len(t.Text) > maxName
	foldsByLocale := t.Type == Word && strings.ToLower(t.Text) != t.Text
	return isCut || foldsByLocale || c.has(i, "u &") || c.has(i, "tablesample")
}

// reader walks over a query once. Its methods take the index of a token, and return the next one.
type reader struct {
	Reading
	code
	level
	enclosing []level
}

// step reads anything but the beginning of an item of FROM.
func (r *reader) step(i int) int {
	switch {
	case r.isAny(i, "( ["):
		r.open()
	case r.isAny(i, ") ]"):
		r.close(i)
	case r.has(i, "as") && r.isName(i+1): // a label or a type
		return i + 2
	case r.has(i, ": :") && r.isName(i+2), r.has(i, "is distinct from"), r.has(i, "not distinct from"):
		return i + 3
	case r.has(i, ".") && r.isAny(i-1, ") ]") && r.isName(i+1):
		path, end := r.path(i + 1)
		r.Fields = append(r.Fields, path...)
		return end
	case r.isAny(i, "select table"):
		r.beginQuery(i)
	case r.has(i, "from") && r.hasSelect, r.isAny(i, "join ,") && r.isInFrom:
		r.isInFrom = true
		r.expectsTable = true
	case r.isAny(i, endsFrom), r.has(i, "group by"):
		r.isInFrom = false
		if r.has(i, "order") && r.query != nil { // (select a from t) order by b
			r.scope = r.query
		}
	case r.has(i, "natural"), r.has(i, "* ,"), r.has(i, "* from"):
		r.scope.isWhole = true
	case r.isName(i):
		return r.name(i)
	}
	return i + 1
}

func (r *reader) open() {
	r.enclosing = append(r.enclosing, r.level)
	r.level = level{scope: r.scope}
}

func (r *reader) close(i int) {
	last := len(r.enclosing) - 1
	if last < 0 {
		r.IsUnclear = true
		return
	}
	inner := r.level
	r.level = r.enclosing[last]
	r.enclosing = r.enclosing[:last]
	if !r.hasSelect {
		r.query = inner.query
	}
	isJoin := inner.isInFrom && !inner.hasSelect
	if isJoin && r.isAlias(i+1) {
		r.scope.isWhole = true
	}
}

// beginQuery reads SELECT or TABLE.
func (r *reader) beginQuery(i int) {
	isTable := r.has(i, "table")
	if r.hasSelect && !r.isAny(i-1, "union intersect except all distinct") {
		r.IsUnclear = true // a label without AS
	}
	s := &scope{isWhole: isTable}
	if n := len(r.enclosing); n > 0 {
		s.outer = r.enclosing[n-1].scope
	}
	r.level = level{scope: s, query: s, hasSelect: true, expectsTable: isTable}
}

// fromItem reads a table with its alias. It leaves subqueries and functions to step.
func (r *reader) fromItem(i int) int {
	if r.isAny(i, "only lateral") {
		return i + 1
	}
	r.expectsTable = false
	switch {
	case r.has(i, "("):
		r.open()
		r.isInFrom = true
		r.expectsTable = true
		return i + 1
	case r.isAny(i, "select table with"), r.has(i, "values ("):
		r.isInFrom = false
		return i
	}
	path, end := r.path(i)
	if r.has(end, "(") {
		return i
	}
	t := &TableRead{Alias: path[len(path)-1], scope: r.scope}
	t.Relation = Quote(t.Alias)
	if len(path) > 1 {
		t.Relation = Quote(path[len(path)-2]) + "." + t.Relation
	}
	r.Tables = append(r.Tables, t)
	end = r.skip(r.skip(end, "*"), "as")
	if r.isAlias(end) {
		t.Alias = r.code[end].Text
		end++
		t.IsWhole = r.has(end, "(") // new names for the columns, by position
	}
	return end
}

func (c code) isAlias(i int) bool { return c.isName(i) && !c.isAny(i, followsTable) }

// path returns the parts of a name with dots, and its end.
func (c code) path(i int) (parts []string, end int) {
	parts = []string{c[i].Text}
	for end = i + 1; c.has(end, ".") && c.isName(end+1); end += 2 {
		parts = append(parts, c[end+1].Text)
	}
	return parts, end
}

// name reads a name in an expression.
func (r *reader) name(i int) int {
	path, end := r.path(i)
	last := path[len(path)-1]
	switch {
	case r.has(end, "("):
		r.Calls = append(r.Calls, last)
	case r.has(end, ". *"):
		r.scope.add(reference{qualifier: last})
		return end + 2
	case len(path) > 1:
		r.scope.add(reference{path[len(path)-2], last})
		r.Fields = append(r.Fields, last)
	case !r.isAny(i, reserved):
		r.scope.add(reference{name: last})
	}
	return end
}

func (s *scope) add(r reference) {
	for ; s != nil; s = s.outer {
		s.references = append(s.references, r)
	}
}

// resolve picks the references that may mean the table.
func (t *TableRead) resolve() {
	t.IsWhole = t.IsWhole || t.scope.isWhole
	for _, r := range t.scope.references {
		switch {
		case r == reference{qualifier: t.Alias}:
			t.IsWhole = true
		case r.qualifier == t.Alias, r == reference{name: t.Alias}:
			t.Columns = append(t.Columns, r.name)
		case r.qualifier == "":
			t.Names = append(t.Names, r.name)
		}
	}
	t.Columns = distinct(t.Columns)
	t.Names = distinct(t.Names)
}

func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
