package derive

import (
	"cmp"
	"slices"
	"strings"
)

// link says that a row counts only if the text of its column occurs in other columns. A
// link from several columns belongs to a union or an OR.
type link struct {
	from    []*column
	to      *column
	relates relationship
	// isLoose is set if the values are equal, but their texts may differ.
	isLoose bool
	// isCast is set if the query converts the column, which a plain index cannot serve.
	isCast bool
	// isMutual is set if both columns have the same text in each joined row.
	isMutual bool
}

// relationship says how a link treats NULL.
type relationship int

const (
	equal       relationship = iota // a row with NULL does not count
	equalOrNull                     // a row with NULL always counts
	repeated                        // a subquery passes the value on, and NULL too
	padded                          // it leads into a subquery that adds NULLs of its own
	identical                       // both belong to the same row of a table, so NULL matches NULL
)

func (l link) isCondition() bool { return l.relates == equal || l.relates == equalOrNull }

func (r *reader) link(from, to *column, relates relationship) {
	l := link{from: []*column{from}, to: to, relates: relates, isCast: from.Type != to.Type}
	r.links = append(r.links, l)
}

// step is a look-up in one table: it finds rows by one column, and returns another.
type step struct {
	by, result *column
	// nullIsAll is set if a result of NULL stands for all names.
	nullIsAll bool
}

// way leads from the value of a column to the names of items.
type way struct {
	// paths has one path, or one for each branch of a union. Without steps, the value is the name.
	paths   [][]step
	cost    int
	isLoose bool
	// nullIsAll is set if a value of NULL stands for all names.
	nullIsAll bool
	// missesNull is set if a row with NULL may count, though no path finds its names.
	missesNull bool
}

func (w way) steps() []step { return slices.Concat(w.paths...) }

// reachesAll reports whether a NULL anywhere on the way stands for all names.
func (w way) reachesAll() bool {
	return w.nullIsAll || slices.ContainsFunc(w.steps(), func(s step) bool { return s.nullIsAll })
}

// The costs of ways. A column in which NULL stands for all names is worse than a look-up of one
// row, and better than a look-up that may find many.
const (
	guidedCost  = 1
	uniqueCost  = 4
	nullCost    = 5
	indexedCost = 6
	scanCost    = 20
	strayCost   = 1000
)

// maxPaths bounds the length of an expression.
const maxPaths = 8

// search has the cheapest ways to the tenant, or to the key.
type search struct {
	ways map[*column]way
	// entries has the column by which the rows of each scan name items.
	entries map[*rows]*column
	// tenants is set in the search for keys.
	tenants *search
	// guide has the namings that the search prefers. It may be nil.
	guide guide
}

// search follows the links from a column, the cheapest first.
func (r *reader) search(start *column, tenants *search) *search {
	return searchAlong(nil, r.links, start, tenants)
}

func searchAlong(g guide, links []link, start *column, tenants *search) *search {
	s := &search{make(map[*column]way), make(map[*rows]*column), tenants, g}
	for next, best := start, (way{paths: [][]step{nil}}); next != nil; {
		s.ways[next] = best
		if next.changed != "" && s.entries[next.rows] == nil {
			s.entries[next.rows] = next
		}
		next = nil
		for _, l := range links {
			if _, isKnown := s.ways[l.to]; isKnown {
				continue
			}
			w, ok := s.follow(l)
			if ok && s.strays(w, l.to) {
				w.cost += strayCost
			}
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
	if l.relates == equalOrNull {
		all.nullIsAll = true
		all.cost = nullCost
	}
	for _, from := range l.from {
		w, ok := s.ways[from]
		if !ok || w.isLoose || l.isLoose {
			w, ok = s.lookUp(from)
		}
		losesNull := (l.relates == padded && w.nullIsAll) || (l.relates == identical && w.missesNull)
		if !ok || losesNull {
			return way{}, false
		}
		if !l.isCondition() {
			all.nullIsAll = all.nullIsAll || w.nullIsAll
			all.missesNull = all.missesNull || w.missesNull
		}
		for _, path := range w.paths {
			if !slices.ContainsFunc(all.paths, func(p []step) bool { return slices.Equal(p, path) }) {
				all.paths = append(all.paths, path)
			}
		}
		all.cost += w.cost
	}
	return all, len(all.paths) > 0 && len(all.paths) <= maxPaths
}

// lookUp returns the way through the table of a column.
func (s *search) lookUp(by *column) (way, bool) {
	result := s.entries[by.rows]
	if result == nil || by.changed == "" {
		return way{}, false
	}
	w := way{cost: s.ways[result].cost, missesNull: true}
	switch {
	case s.guide.searches(by): // a file has this look-up, whatever the indexes are
		w.cost += guidedCost
	case by.IsUnique:
		w.cost += uniqueCost
	case by.IsIndexed:
		w.cost += indexedCost
	case s.tenants != nil: // reading a tenant's kind is cheaper than scanning a table
		return way{}, false
	default:
		w.cost += scanCost
	}
	for _, path := range s.ways[result].paths {
		w.paths = append(w.paths, append([]step{{by, result, s.ways[result].nullIsAll}}, path...))
	}
	return w, true
}

// mayUse reports whether a column may take a way.
func (s *search) mayUse(w way, c *column) bool {
	switch {
	case len(w.steps()) == 0:
		return true
	case s.entries[c.rows] != nil:
		return false
	case s.tenants == nil:
		return true
	}
	toTenant, ok := s.tenants.ways[c]
	isTenant := ok && len(toTenant.steps()) == 0 // the look-up would find all keys of the tenant
	return !isTenant && !s.reads(w, c.rows, make(map[*rows]bool))
}

// reads reports whether a way depends on a scan, through the look-ups of tenants or keys.
func (s *search) reads(w way, scan *rows, seen map[*rows]bool) bool {
	for _, step := range w.steps() {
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

func (s *search) naming(scan *rows) Naming { return s.of(scan).naming(s.entries[scan]) }

// naming returns the expressions for a way that begins at a column.
func (w way) naming(from *column) (all Naming) {
	var nulls Naming // a look-up finds nothing for NULL, so these pass it on
	for _, path := range w.paths {
		value := from
		e := Expression{Input: value.changed}
		nullIsAll := w.nullIsAll
		for i, step := range path {
			if nullIsAll {
				nulls = append(nulls, e.onlyNull())
			}
			nullIsAll = step.nullIsAll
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
	return merged(all, nulls)
}

// onlyNull returns a look-up that finds NULL if the expression does, and nothing else.
func (e Expression) onlyNull() Expression {
	if e.Result == "" {
		e.Rest = " where " + e.Input + " is null"
	} else {
		e.Rest += " and " + e.Result + " is null"
	}
	e.Result = "null"
	return e
}

// notNull returns a look-up that finds all that the expression does, except for NULL.
func (e Expression) notNull() Expression {
	if e.Result == "" {
		e.Result = e.Input
		e.Rest = " where " + e.Input + " is not null"
	} else {
		e.Rest += " and " + e.Result + " is not null"
	}
	return e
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
	case len(n) == 1 && n[0].Result != "null":
		return "(select " + n[0].Result + n[0].Rest + ")"
	}
	branches := make([]string, len(n))
	for i, e := range n {
		branches[i] = e.branch()
	}
	return "(" + strings.Join(branches, " union ") + ")"
}

// branch returns the SQL for a union.
func (e Expression) branch() string {
	return "select " + cmp.Or(e.Result, e.Input) + "::text" + e.Rest
}
