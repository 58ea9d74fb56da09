package derive

import "slices"

// rows is one use of a table, a view, a subquery, or a function.
type rows struct {
	// name and schema qualify its columns.
	name, schema string
	fields       fields
	// relation is set for the scan of a relation that is no view.
	relation *Relation
	pathless pathless // of a scan
	// scans are the scans within a query.
	scans []*rows
	// usage decides which rows exist.
	usage usage
	// projection is set if a column has an input.
	projection *projection
	// isOptional is set once an outer join puts NULLs in place of missing rows. From then on, leaving
	// out a row with a value can add a row with NULL.
	isOptional bool
	// onlyRemoves is set for the query after EXCEPT or INTERSECT.
	onlyRemoves bool
}

// whole returns the usage of the rows with all their columns.
func (r *rows) whole() *usage {
	u := &usage{others: []*usage{&r.usage}}
	for _, f := range r.fields {
		u.add(&f.usage)
	}
	return u
}

// add appends a new column.
func (r *rows) add(name string) *column {
	c := &column{rows: r}
	r.fields = append(r.fields, field{name, c})
	return c
}

// column is a column of rows, or a formula over the columns of one scan.
type column struct {
	rows *rows
	// Column describes a column of a scan. Others have only its type.
	Column
	// changed is its SQL over a changed row. Only the columns of tables have one.
	changed string
	// sources has all of its values, unless it is nil. It is empty for NULL.
	sources []Source
	// input is the column whose text this column of a subquery repeats, or nil.
	input *column
	// isCopy is set if it has its input without a cast.
	isCopy bool
	// spelled is the column whose text it has within a pattern, as in 'site-' || id. It may be nil.
	spelled *column
	pattern string
	// branches are the columns from which the column of a union takes its values.
	branches []*column
	// isSeparate is set if the rows with one value depend only on the inputs with that value.
	isSeparate bool
	// constant is the SQL of its only value besides NULL, if that can name a tenant.
	constant string
	// isExtreme is set if the text comes from only one row of a group, as with max.
	isExtreme bool
	// isMany is set if it stands for an unknown number of columns, as in the result of a function.
	isMany bool
	// isFiltered is set if a condition compares it with something other than a column.
	isFiltered bool
	usage      usage
}

// inputs returns the columns whose values the column repeats.
func (c *column) inputs() []*column {
	if c.input != nil {
		return []*column{c.input}
	}
	return c.branches
}

// leaves follows the inputs to their ends.
func (c *column) leaves() (all []*column) {
	seen := make(map[*column]bool) // lateral unions can reach a column in very many ways
	var follow func(*column)
	follow = func(c *column) {
		if seen[c] {
			return
		}
		seen[c] = true
		if len(c.inputs()) == 0 {
			all = append(all, c)
		}
		for _, input := range c.inputs() {
			follow(input)
		}
	}
	follow(c)
	return all
}

// field is a column under a name, which is empty if it is unknown.
type field struct {
	name string
	*column
}

type fields []field

func (all fields) find(name string) *column {
	if i := slices.IndexFunc(all, func(f field) bool { return f.name == name }); i >= 0 {
		return all[i].column
	}
	return nil
}

// counted returns the number of leading fields whose position is known.
func (all fields) counted() int {
	if i := slices.IndexFunc(all, func(f field) bool { return f.isMany }); i >= 0 {
		return i
	}
	return len(all)
}

// renamed gives the leading fields other names.
func (all fields) renamed(names []string) fields {
	all, counted := slices.Clone(all), all.counted()
	for i := range all {
		switch {
		case i < min(counted, len(names)):
			all[i].name = names[i]
		case len(names) > counted:
			all[i].name = ""
		}
	}
	return all
}

// from is a FROM clause, or a part of one.
type from struct {
	// fields are the columns that need no qualifier, in the order of *.
	fields fields
	// named can qualify a column. The alias of a join hides its parts.
	named []*rows
	// parts are all rows that it joins.
	parts []*rows
}

func (f from) beside(other from) from {
	return from{
		slices.Concat(f.fields, other.fields), slices.Concat(f.named, other.named),
		slices.Concat(f.parts, other.parts),
	}
}

func (f from) makeOptional() {
	for _, part := range f.parts {
		part.isOptional = true
	}
}

// scope has the names that an expression sees.
type scope struct {
	from
	outer *scope
	ctes  map[string]*cte
	// view names the view whose text is being read.
	view string
	// isBasic is the same as in the reader.
	isBasic bool
	// partitions has the columns of each window and DISTINCT ON. Only a column that is in all of them
	// separates the rows.
	partitions [][]*column
	// grouping has the clauses from GROUP BY on.
	grouping span
	// windows are the definitions of WINDOW.
	windows []span
	// scalars has the only column of each subquery that has been read, by its place in the text.
	scalars map[int]*column
}

// cte is a query of WITH.
type cte struct {
	body    span
	columns []string
	scope   *scope
	// isOpen is set while the body is being read. A use in that time is a recursion.
	isOpen, isRecursive bool
}

func newScope(view string, isBasic bool) *scope {
	return &scope{view: view, isBasic: isBasic, scalars: make(map[int]*column)}
}

func (s *scope) with(f from) *scope {
	inner := newScope(s.view, s.isBasic)
	inner.from = f
	inner.outer = s
	return inner
}

func (s *scope) cte(name string) *cte {
	for ; s != nil; s = s.outer {
		if c := s.ctes[name]; c != nil {
			return c
		}
	}
	return nil
}

// rows returns the rows with a name, or nil.
func (s *scope) rows(name []string) *rows {
	last := len(name) - 1
	for ; s != nil && last >= 0; s = s.outer {
		for _, r := range s.named {
			if r.name == name[last] && (last == 0 || r.schema == name[last-1]) {
				return r
			}
		}
	}
	return nil
}

// column returns the column with a name, or nil. It is uncertain if a nearer column, whose name is
// unknown, may hide it.
func (s *scope) column(name []string) (c *column, isCertain bool) {
	last := len(name) - 1
	if last > 0 {
		if r := s.rows(name[:last]); r != nil {
			c = r.fields.find(name[last])
		}
		return c, c != nil
	}
	for isCertain = true; s != nil && last == 0; s = s.outer {
		if c := s.fields.find(name[0]); c != nil {
			return c, isCertain
		}
		isCertain = isCertain && s.fields.find("") == nil
	}
	return nil, false
}

// usage has the clocks and functions that a value depends on.
type usage struct {
	clocks []Clock
	calls  []Call
	others []*usage
}

func (u *usage) add(other *usage) { u.others = append(u.others, other) }

func (u *usage) collect(into *Result, seen map[*usage]bool) {
	if seen[u] {
		return
	}
	seen[u] = true
	into.Clocks = append(into.Clocks, u.clocks...)
	into.Calls = append(into.Calls, u.calls...)
	for _, other := range u.others {
		other.collect(into, seen)
	}
}
