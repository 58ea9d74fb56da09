package derive

import (
	"cmp"
	"slices"
	"strings"
)

// link says that a row counts only if the text of its column occurs in other columns. A
// link from several columns belongs to a union.
type link struct {
	from []*column
	to   *column
	// isLoose is set if the values are equal, but their texts may differ.
	isLoose bool
	// isCast is set if the query converts the column, which a plain index cannot serve.
	isCast bool
}

func (r *reader) link(from, to *column) {
	r.links = append(r.links, link{from: []*column{from}, to: to, isCast: from.Type != to.Type})
}

// step is a look-up in one table: it finds rows by one column, and returns another.
type step struct{ by, result *column }

// way leads from the value of a column to the names of items.
type way struct {
	// paths has one path, or one for each branch of a union. Without steps, the value is the name.
	paths   [][]step
	cost    int
	isLoose bool
}

// maxPaths bounds the length of an expression.
const maxPaths = 8

// search has the cheapest ways to the tenant, or to the key.
type search struct {
	ways map[*column]way
	// entries has the column by which the rows of each scan name items.
	entries map[*rows]*column
	// tenants is set in the search for keys.
	tenants *search
}

// search follows the links from a column, the cheapest first.
func (r *reader) search(start *column, tenants *search) *search {
	s := &search{make(map[*column]way), make(map[*rows]*column), tenants}
	for next, best := start, (way{paths: [][]step{nil}}); next != nil; {
		s.ways[next] = best
		if next.changed != "" && s.entries[next.rows] == nil {
			s.entries[next.rows] = next
		}
		next = nil
		for _, l := range r.links {
			if _, isKnown := s.ways[l.to]; isKnown {
				continue
			}
			w, ok := s.follow(l)
			if ok && (next == nil || w.cost < best.cost) && s.mayUse(w, l.to) {
				next, best = l.to, w
			}
		}
	}
	return s
}

// follow returns the way that a link offers.
func (s *search) follow(l link) (way, bool) {
	all := way{isLoose: l.isLoose}
	for _, from := range l.from {
		w, ok := s.ways[from]
		if !ok || w.isLoose || l.isLoose {
			w, ok = s.lookUp(from)
		}
		if !ok {
			return way{}, false
		}
		for _, path := range w.paths {
			if !slices.ContainsFunc(all.paths, func(p []step) bool { return slices.Equal(p, path) }) {
				all.paths = append(all.paths, path)
			}
		}
		all.cost += w.cost
	}
	return all, len(all.paths) <= maxPaths
}

// lookUp returns the way through the table of a column.
func (s *search) lookUp(by *column) (way, bool) {
	result := s.entries[by.rows]
	if result == nil || by.changed == "" {
		return way{}, false
	}
	w := way{cost: s.ways[result].cost}
	switch {
	case by.IsUnique:
		w.cost += 2
	case by.IsIndexed:
		w.cost += 3
	case s.tenants != nil: // reading a tenant's kind is cheaper than scanning a table
		return way{}, false
	default:
		w.cost += 10
	}
	for _, path := range s.ways[result].paths {
		w.paths = append(w.paths, append([]step{{by, result}}, path...))
	}
	return w, true
}

// mayUse reports whether a column may take a way.
func (s *search) mayUse(w way, c *column) bool {
	switch {
	case w.cost == 0:
		return true
	case s.entries[c.rows] != nil:
		return false
	case s.tenants == nil:
		return true
	}
	toTenant, ok := s.tenants.ways[c]
	isTenant := ok && toTenant.cost == 0 // the look-up would find all keys of the tenant
	return !isTenant && !s.reads(w, c.rows, make(map[*rows]bool))
}

// reads reports whether a way depends on a scan, through the look-ups of tenants or keys.
func (s *search) reads(w way, scan *rows, seen map[*rows]bool) bool {
	for _, step := range slices.Concat(w.paths...) {
		next := step.by.rows
		if seen[next] {
			continue
		}
		seen[next] = true
		if next == scan || s.reads(s.of(next), scan, seen) || s.reads(s.tenants.of(next), scan, seen) {
			return true
		}
	}
	return false
}

// of returns the way of a scan, which may have no paths.
func (s *search) of(scan *rows) way { return s.ways[s.entries[scan]] }

func (s *search) unindexed(scan *rows) (all []string) {
	for _, step := range slices.Concat(s.of(scan).paths...) {
		sql, isIndexed := step.by.SQL, step.by.IsIndexed
		if isFormula := step.by.Name == ""; isFormula {
			sql, isIndexed = "("+sql+")", step.by.hasIndex(true)
		}
		if !isIndexed {
			all = merged(all, []string{step.by.rows.relation.SQL + " (" + sql + ")"})
		}
	}
	return all
}

// Naming has the expressions over a changed row whose values together name items. Without any, the
// row concerns all tenants, or the whole kind.
type Naming []Expression

// Expression is a value of a changed row, or a look-up.
type Expression struct {
	// Input is the value of the changed row.
	Input string
	// Result is the column of a look-up, and Rest has its clauses from FROM on.
	Result, Rest string
	// MayBeMany is set unless it has at most one row.
	MayBeMany bool
}

func (s *search) naming(scan *rows) (all Naming) {
	for _, path := range s.of(scan).paths {
		value := s.entries[scan]
		e := Expression{Input: value.changed}
		for i, step := range path {
			by, found := step.by.SQL, value.SQL
			if i == 0 {
				found = value.changed
			}
			if step.by.Type != value.Type {
				by, found = by+step.by.toText(), found+value.toText()
			}
			condition := " = " + found
			if i > 0 {
				condition = " in (select " + found + e.Rest + ")"
			}
			value, e.MayBeMany = step.result, e.MayBeMany || !step.by.IsUnique
			e.Result, e.Rest = value.SQL, " from "+value.rows.relation.SQL+" where "+by+condition
		}
		all = merged(all, Naming{e})
	}
	return all
}

func (t Type) toText() string {
	if t == textType() {
		return ""
	}
	return "::text"
}

// or returns the naming of a table that a query reads twice.
func (n Naming) or(other Naming) Naming {
	if len(n) == 0 || len(other) == 0 {
		return nil
	}
	return merged(n, other)
}

// String returns the SQL for a file.
func (n Naming) String() string {
	switch {
	case len(n) == 0:
		return ""
	case len(n) == 1 && n[0].Result == "":
		return n[0].Input
	case len(n) == 1:
		return "(select " + n[0].Result + n[0].Rest + ")"
	}
	branches := make([]string, len(n))
	for i, e := range n {
		branches[i] = "select " + cmp.Or(e.Result, e.Input) + "::text" + e.Rest
	}
	return "(" + strings.Join(branches, " union ") + ")"
}
