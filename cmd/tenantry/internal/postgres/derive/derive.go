package derive

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// Catalog describes the objects that a query names. A schema may be empty.
type Catalog struct {
	// Relation finds a table or a view. It returns the same pointer for each name of a relation.
	Relation func(schema, name string) (*Relation, error)
	// Results returns each [Type.Family] that the functions with a name return. It returns none
	// unless all of them compute one value from their arguments alone.
	Results func(schema, name string) ([]string, error)
}

// Relation is a table, a view, or the like.
type Relation struct {
	Schema, Name string
	// SQL is the name for a statement.
	SQL string
	// View is the query of a view.
	View string
	// IsTable is set if it can have triggers.
	IsTable bool
	Columns []Column
	Indexes []Index
	// IndexedInPartitions has the columns with which an index of each partition begins. Only
	// advice depends on it, so that the entries in a user's file stay valid.
	IndexedInPartitions []string
}

// HasIndexOn reports whether an index of the relation, or of each partition, begins with a column.
func (r *Relation) HasIndexOn(c Column) bool {
	return c.IsIndexed || slices.Contains(r.IndexedInPartitions, c.Name)
}

// Column returns the column with a name, or an empty one.
func (r *Relation) Column(name string) Column {
	if i := slices.IndexFunc(r.Columns, func(c Column) bool { return c.Name == name }); i >= 0 {
		return r.Columns[i]
	}
	return Column{}
}

// Column is a column of a relation.
type Column struct {
	Name string
	// SQL is the name for a statement. It is empty if no trigger can read the column.
	SQL string
	Type
	// HasCollation is set for a collation other than the database's.
	HasCollation bool
	// IsIndexed is set if an index begins with the column. IsUnique is set if it has a unique one.
	IsIndexed, IsUnique bool
	// IsKey is set if it identifies each row: it is unique and not NULL, and no table inherits it.
	IsKey bool
}

// Type describes how values compare.
type Type struct {
	// Family is "text", "int", or the name of another type. It is empty if that is unknown.
	Family string
	// IsExact is set if equal values have the same text. That is not so for 1 and 1.0.
	IsExact bool
	// IsPlainArray is set for an array whose elements are no rows.
	IsPlainArray bool
}

// Source is a column of a relation that is no view.
type Source struct {
	*Relation
	Column string
	// Conversion leads from the column to a time of the query.
	sqltext.Conversion
}

// Result describes a query.
type Result struct {
	// Tables has each relation that the query and its views name, except for the views.
	Tables []*Table
	// Basic has the same relations, with the namings that follow from equal columns alone. They are
	// right too, and stored files of 0.4.0 have them. A mix of both may have a cycle of look-ups.
	Basic []*Table
	// Uncomputed is the same without computed outputs, as in stored files of 0.5.0 and 0.6.0.
	Uncomputed []*Table
	// Clocks and Calls leave out the columns of views and subqueries that nothing uses.
	Clocks []Clock
	Calls  []Call

	fields fields
	scans  []*rows
	links  []link
}

// Table says how a changed row of a relation names items.
type Table struct {
	*Relation
	Tenant, Key Naming
	// NullIsAll is set if a NULL among the values of Tenant stands for all tenants.
	NullIsAll bool
	// Narrowed and NarrowedNullIsAll can stand in for an empty Tenant. They follow from constant
	// tenants and flags.
	Narrowed          Naming
	NarrowedNullIsAll bool
	// Unindexed has the columns that the look-ups search without an index.
	Unindexed []Unindexed
	// IsRepeated is set if the query reads the relation more than once.
	IsRepeated bool
}

// Clock is a use of the clock.
type Clock struct {
	sqltext.ClockUse
	// Sources are the columns that it compares with the clock, if all of them are known.
	Sources []Source
	// Inside names a view or a function. It is empty for the query itself.
	Inside string
}

// Call is the call of a function.
type Call struct {
	Name string
	// Arguments has the sources of each argument, or nil where they are unknown.
	Arguments [][]Source
}

// ErrUnclear means that the package does not know some syntax, or that the query is too large.
var ErrUnclear = errors.New("cannot follow the query")

// Query reads a query with the column tenant, and perhaps key. An error matches [ErrUnclear], or
// comes from the catalog.
func Query(catalog Catalog, sql string) (*Result, error) {
	result, err := (&reader{catalog: catalog, isBasic: true}).read(sql)
	if err != nil {
		return nil, err
	}
	result.Basic = result.Tables
	for _, r := range []*reader{{catalog: catalog}, {catalog: catalog, computes: true}} {
		result.Uncomputed = result.Tables
		full, err := r.read(sql)
		if errors.Is(err, ErrUnclear) { // with more links, the query is too large
			break
		}
		if err != nil {
			return nil, err
		}
		result.Tables = full.Tables
		result.Clocks = full.Clocks
		result.Calls = full.Calls
	}
	return result, nil
}

func (r *reader) read(sql string) (*Result, error) {
	items := r.query(r.parse(sql), newScope("", r.isBasic), nil)
	if r.hasFailed() {
		return nil, cmp.Or(r.err, fmt.Errorf("%w: with its views, it has over %d subqueries or %d "+
			"columns", ErrUnclear, maxQueries, maxLinks/2))
	}
	result := &Result{fields: items.fields, scans: r.scans, links: r.links}
	items.whole().collect(result, make(map[*usage]bool))

	if tenant := items.fields.find("tenant"); tenant != nil {
		tenant.spreadConstants()
	}
	for _, f := range r.flags {
		if scan, condition := f.inTable(); scan != nil {
			scan.pathless.flags = merged(scan.pathless.flags, []string{condition})
		}
	}

	tenants := r.search(items.fields.find("tenant"), nil)
	keys := r.search(items.fields.find("key"), tenants)
	for _, s := range r.scans {
		tenant, key := tenants.naming(s), keys.naming(s)
		unindexed := merged(tenants.unindexed(s), keys.unindexed(s))
		i := slices.IndexFunc(result.Tables, func(t *Table) bool { return t.Relation == s.relation })
		if i < 0 {
			t := &Table{Relation: s.relation, Tenant: tenant, Key: key, Unindexed: unindexed}
			t.NullIsAll = tenants.of(s).reachesAll()
			result.Tables = append(result.Tables, t)
			continue
		}
		t := result.Tables[i]
		t.Tenant, t.Key, t.IsRepeated = t.Tenant.or(tenant), t.Key.or(key), true
		t.NullIsAll = len(t.Tenant) > 0 && (t.NullIsAll || tenants.of(s).reachesAll())
		t.Unindexed = merged(t.Unindexed, unindexed)
	}
	for _, t := range result.Tables {
		t.narrow(r.scans, tenants)
	}
	return result, nil
}

// Normalize returns an expression over a changed row in the words that [Query] would use. The
// result is empty unless the expression is a value of the row, or a plain look-up.
func Normalize(catalog Catalog, table *Relation, expression string) Naming {
	r := &reader{catalog: catalog, isBasic: true, computes: true}
	row, in := r.changed(table)
	s := r.parse("(" + expression + ")").unwrapped()
	start := termOf(s, in).column
	if start == nil {
		start = r.computed(s, in).column
	}
	for len(s) == 1 && len(s[0].inner) == 1 && s[0].inner.isSubquery(0) {
		s = s[0].inner
	}
	if s.isSubquery(0) && (len(s) == 1 || (len(s) == 4 && s.has(1, ": : text"))) {
		if found := r.query(s[0].inner, in, in.named); len(found.fields) == 1 {
			start = found.fields[0].column
		}
	}
	ways := r.search(start, nil)
	hasOtherTables := len(r.scans) > 1+len(ways.of(row).steps())
	if r.hasFailed() || r.hasFilter || hasOtherTables {
		return nil
	}
	return ways.naming(row)
}

// changed returns a changed row of a table, and the scope of its entry.
func (r *reader) changed(table *Relation) (*rows, *scope) {
	row := r.scan(table)
	row.name = "changed"
	only := []*rows{row}
	return row, &scope{from: from{fields: row.fields, named: only, parts: only}, isBasic: true}
}

// reader reads a query, and collects its scans and links. It goes on after an error, but no longer
// enters subqueries.
type reader struct {
	catalog Catalog
	scans   []*rows
	links   []link
	flags   []flag
	queries int
	// isBasic follows only equal columns: no OR, no value of a subquery or an aggregate, and no key.
	// It also keeps to the spellings in stored files of 0.4.0.
	isBasic bool
	// computes also follows each output that is a [computation].
	computes bool
	// hasFilter is set after a condition that joins no columns.
	hasFilter bool
	err       error
}

// A view or a CTE counts once for each use, so a short text can be a large query.
const (
	maxQueries = 1000
	maxLinks   = 20000
)

func (r *reader) parse(sql string) span {
	s, err := parse(sql)
	if err != nil {
		r.fail(fmt.Errorf("%w: %w", ErrUnclear, err))
	}
	return s
}

func (r *reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

// hasFailed reports whether there is an error, or the query has grown too large.
func (r *reader) hasFailed() bool {
	return r.err != nil || r.queries > maxQueries || len(r.links) > maxLinks
}

// stumble fails at syntax that the reader does not know.
func (r *reader) stumble(at span, in *scope) {
	place := ""
	if in.view != "" {
		place = " in " + in.view
	}
	r.fail(fmt.Errorf("%w near `%.80s`%s", ErrUnclear, at, place))
}

// merged appends the elements that a list lacks.
func merged[S ~[]E, E comparable](list, more S) S {
	list = slices.Clip(list)
	for _, e := range more {
		if !slices.Contains(list, e) {
			list = append(list, e)
		}
	}
	return list
}
