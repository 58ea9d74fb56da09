package derive

import (
	"errors"
	"slices"
	"strings"
)

// Entry is an entry of a file. Tenant and Key are SQL over a changed row, and "" names all.
type Entry struct {
	Tenant, Key string
	NullIsAll   bool
}

// Short returns the tables of a query that have no entry, or whose entry may miss an item.
//
// A query often has several right sets of entries, and the indexes decide which one Query returns.
// So Short also searches along the given entries. One search must confirm them all, because a mix
// of two results may have a cycle of look-ups. If the joins form a cycle, the search may take
// another path, and doubt a right entry.
func Short(catalog Catalog, sql string, entries map[*Relation]Entry) ([]*Relation, error) {
	tenants := make(guide)
	keys := make(guide)
	for table, e := range entries {
		tenants.add(catalog, table, e.Tenant, e.NullIsAll)
		keys.add(catalog, table, e.Key, true)
	}
	var attempts [][]*Relation
	for _, r := range []*reader{{isBasic: true}, {}, {computes: true}} {
		r.catalog = catalog
		result, err := r.read(sql)
		if errors.Is(err, ErrUnclear) && !r.isBasic { // too large with more links
			break
		}
		if err != nil {
			return nil, err
		}
		for _, along := range [][2]guide{{}, {tenants, keys}} {
			toTenant := searchAlong(along[0], result.links, result.fields.find("tenant"), nil)
			toKey := searchAlong(along[1], result.links, result.fields.find("key"), toTenant)
			var short []*Relation
			for _, scan := range result.scans {
				_, hasEntry := entries[scan.relation]
				hasTenant := tenants.covers(toTenant, scan) || tenants[scan.relation].hasAll(scan.pathless)
				isNamed := hasEntry && hasTenant && keys.covers(toKey, scan)
				if scan.relation.IsTable && !isNamed {
					short = merged(short, []*Relation{scan.relation})
				}
			}
			attempts = append(attempts, short)
		}
	}
	return slices.MinFunc(attempts, func(a, b []*Relation) int { return len(a) - len(b) }), nil
}

// guide has the tenants or the keys of a file's entries, except for those that name all.
type guide map[*Relation]given

// given is the tenant or the key of an entry.
type given struct {
	// branches has each part of a union as it is written, and in the words of the derivation.
	branches  []string
	nullIsAll bool
	// constants has the branches that are a constant tenant.
	constants []string
	// flags has the conditions of each branch of the form "select null where ...".
	flags [][]string
}

func (g guide) add(catalog Catalog, table *Relation, sql string, nullIsAll bool) {
	if sql == "" {
		return
	}
	entry := given{nullIsAll: nullIsAll}
	for _, branch := range branchesOf(sql) {
		entry.branches = append(entry.branches, branch, Normalize(catalog, table, branch).String())
		s, _ := parse(branch)
		s.take("select")
		if constant := literalOf(s).tenant(); constant != "" {
			entry.constants = append(entry.constants, constant)
		}
		if flags := flagsOf(s, table); flags != nil && nullIsAll {
			entry.flags = append(entry.flags, flags)
		}
	}
	g[table] = entry
}

// ConstantTenants returns the SQL of each constant tenant that the tenant of an entry names.
func ConstantTenants(sql string) (constants []string) {
	for _, branch := range branchesOf(sql) {
		s, _ := parse(branch)
		s.take("select")
		s, _ = s.cut("from where")
		if constant := literalOf(s).tenant(); constant != "" {
			constants = merged(constants, []string{constant})
		}
	}
	return constants
}

// branchesOf returns an expression, and each part of its union.
func branchesOf(sql string) []string {
	all := []string{sql}
	if s, _ := parse(sql); len(s) == 1 && s.isSubquery(0) {
		for _, branch := range s[0].inner.unionBranches() {
			last := branch[len(branch)-1]
			all = append(all, sql[branch[0].Start:last.Start+len(last.raw)])
		}
	}
	return all
}

// flagsOf returns the conditions in "null where ...", and nil for any other text. A condition that
// is no flag is empty, and so matches no flag of a scan.
func flagsOf(s span, table *Relation) (flags []string) {
	isNull := s.take("null where") || s.take("null : : text where")
	if !isNull {
		return nil
	}
	_, in := new(reader).changed(table)
	for _, part := range s.unwrapped().conjuncts() {
		_, condition := flagOf(part, in).inTable()
		flags = append(flags, condition)
	}
	return flags
}

// hasAll reports whether an entry names all constants of a scan, or all tenants under its flags.
func (g given) hasAll(p pathless) bool {
	isWeaker := func(flags []string) bool { return containsAll(p.flags, flags) }
	return (p.constants != nil && containsAll(g.constants, p.constants)) ||
		slices.ContainsFunc(g.flags, isWeaker)
}

func containsAll(list, some []string) bool { return len(merged(list, some)) == len(list) }

// unionBranches returns the parts of a query that returns all their rows.
func (s span) unionBranches() (branches []span) {
	if s.has(0, "with") || s.index("except intersect "+limits) < len(s) {
		return nil
	}
	for _, branch := range s.split("union") {
		branch.take("all")
		if len(branch) > 0 {
			branches = append(branches, branch)
		}
	}
	return branches
}

// covers reports whether the entry of a scan's table names all that a search has found for it.
func (g guide) covers(s *search, scan *rows) bool {
	entry, isNarrow := g[scan.relation]
	return !isNarrow || entry.has(s.of(scan), s.entries[scan])
}

// has reports whether an entry names all that a way from a column leads to.
func (g given) has(w way, from *column) bool {
	if len(w.paths) == 0 || (w.reachesAll() && !g.nullIsAll) {
		return false
	}
	return !slices.ContainsFunc(w.naming(from), func(e Expression) bool {
		if !w.reachesAll() && slices.Contains(g.branches, e.notNull().branch()) {
			return false
		}
		return !slices.Contains(g.branches, Naming{e}.String()) &&
			!slices.Contains(g.branches, e.branch())
	})
}

// searches reports whether an entry may look rows up by a column.
func (g guide) searches(by *column) bool {
	lookUp := " from " + by.rows.relation.SQL + " where " + by.SQL
	hasLookUp := func(branch string) bool { return strings.Contains(branch, lookUp) }
	for _, entry := range g {
		if slices.ContainsFunc(entry.branches, hasLookUp) {
			return true
		}
	}
	return false
}

// strays reports whether a way would give a scan another naming than the guide has.
func (s *search) strays(w way, to *column) bool {
	if s.guide == nil || to.changed == "" || s.entries[to.rows] != nil {
		return false
	}
	return !s.guide[to.rows.relation].has(w, to)
}
