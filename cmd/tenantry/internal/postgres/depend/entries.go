package depend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// Derivation has the tables that follow from a query.
type Derivation struct {
	Entries []Entry
	// Notes are sentences about changes that no entry covers.
	Notes []string
	// Uncovered has a phrase for each use of the clock that no times can cover.
	Uncovered []string
}

// Entry is an entry of a kind's tables.
type Entry struct {
	kinds.Table
	// Notes are sentences about its cost.
	Notes []string

	relation *Relation
	// tenant, key, and nullIsAll leave out what functions read, constant tenants, and flags.
	tenant, key derive.Naming
	nullIsAll   bool
	isRepeated  bool
	// isComputed is set if it follows from a computed tenant or key, such as a hash.
	isComputed bool
	// function names a function that may read the table.
	function string
}

// Derive returns the tables and times of a kind's query. It reads only the catalog, so it works
// before the migration has granted any right.
func Derive(ctx context.Context, d *postgres.Database,
	k *kinds.Kind) (result *Derivation, err error) {
	err = d.Step(ctx, func(ctx context.Context, conn *pgconn.PgConn) error {
		// The migration also grants the use of other schemas.
		err := postgres.Validate(ctx, conn, d.Query(k).SQL().Selection)
		if err != nil && !postgres.IsDenied(err) {
			return err
		}
		a, err := Analyze(ctx, conn, k)
		if err != nil {
			return err
		}
		if a.unclear != nil {
			return fmt.Errorf("%w; rewrite that part, or write postgres.tables yourself", a.unclear)
		}
		result, err = a.derive(ctx)
		return err
	})
	if err == nil && len(result.Entries) == 0 {
		const advice = "the query shows no table that can have a trigger; write postgres.tables " +
			"yourself, or use items for fixed documents"
		return nil, errors.New(strings.TrimSuffix(advice+". "+strings.Join(result.Notes, " "), ". "))
	}
	return result, err
}

func (a *Analysis) derive(ctx context.Context) (*Derivation, error) {
	isPerTenant := a.kind.PerTenant()
	d := new(Derivation)
	for _, t := range a.Tables {
		e := d.entry(a.known(t.Relation))
		e.tenant, e.key, e.isRepeated = t.Tenant, t.Key, t.IsRepeated
		e.nullIsAll = t.NullIsAll
		e.Tenant = cmp.Or(t.Tenant.String(), t.Narrowed.String())
		e.NullIsAll = t.NullIsAll || t.NarrowedNullIsAll
		for _, column := range t.Unindexed {
			e.note("Each change scans a table, until you %s", column.Remedy())
		}
	}
	if err := a.addFunctions(ctx, d); err != nil {
		return nil, err
	}
	if err := a.addTimes(ctx, d); err != nil {
		return nil, err
	}
	for i := range d.Entries {
		e := &d.Entries[i]
		if isPerTenant {
			e.key = nil
		}
		if e.function == "" {
			e.Key = e.key.String()
		} else {
			e.Tenant = ""
			e.NullIsAll = false
		}
		e.noteCost(isPerTenant)
	}
	d.markUnowned()
	for i, other := range a.uncomputedTables(d) {
		e := &d.Entries[i]
		e.isComputed = e.Tenant != other.Tenant || e.Key != other.Key || e.NullIsAll != other.NullIsAll
	}
	return d, nil
}

// entry returns the entry of a relation, and adds it if need be. The entry of a relation that
// cannot have a trigger is not kept.
func (d *Derivation) entry(r *Relation) *Entry {
	if e := d.find(r); e != nil {
		return e
	}
	e := Entry{Table: kinds.Table{Schema: r.Schema, Name: r.Name}, relation: r}
	if r.IsVisible {
		e.Schema = ""
	}
	if r.IsMaterialized { // a refresh changes its row in pg_class, and so the kind's footprint
		d.note("%s can have no trigger. If the kind has tables, each refresh makes all tenants read "+
			"the whole kind.", r.SQL)
		return &e
	}
	if !r.IsTable { // see BlindSpots
		return &e
	}
	d.Entries = append(d.Entries, e)
	return &d.Entries[len(d.Entries)-1]
}

func (d *Derivation) find(r *Relation) *Entry {
	if i := slices.IndexFunc(d.Entries, func(e Entry) bool { return e.relation == r }); i >= 0 {
		return &d.Entries[i]
	}
	return nil
}

// addFunctions adds each table that the body of a function names.
func (a *Analysis) addFunctions(ctx context.Context, d *Derivation) error {
	for _, f := range a.objects {
		if f.Type != typeFunction {
			continue
		}
		for _, o := range f.reach(a.objects) {
			if o.Type != typeTable {
				continue
			}
			r, err := a.Find(ctx, o.Schema, o.Name)
			if err != nil {
				return err
			}
			e := d.entry(r)
			e.function, e.Notes = f.Name, nil
		}
	}
	return nil
}

func (a *Analysis) addTimes(ctx context.Context, d *Derivation) error {
	needs, err := a.ClockNeeds(ctx)
	if err != nil {
		return err
	}
	var periods []kinds.Time
	hasTimestamp := false
	for _, c := range needs {
		for _, t := range c.Times {
			if t.Period != "" {
				periods = append(periods, t.Time)
				continue
			}
			d.entry(t.Table).addTime(t.Time)
			hasTimestamp = hasTimestamp || t.Table.TimeTypes[t.Column] == "timestamp"
		}
	}
	if len(d.Entries) > 0 {
		// A period counts in any entry. This one stays the same if a view joins in another order.
		byName := func(a, b Entry) int { return cmp.Compare(a.relation.SQL, b.relation.SQL) }
		first := d.find(slices.MinFunc(d.Entries, byName).relation)
		for _, t := range periods {
			first.addTime(t)
		}
	}
	readsInUTC := hasTimestamp || postgres.IsUTC(a.conn.ParameterStatus("TimeZone"))
	for _, c := range needs {
		if c.IsPartial || (c.NeedsUTC && !readsInUTC) {
			place := cmp.Or(c.Inside, "the query")
			use := fmt.Sprintf("%s in %s, near `%.200s`", c.Clock.Clock, place, c.Excerpt)
			d.Uncovered = noted(d.Uncovered, "%s", use)
			d.note("No times cover %s. Give the kind its own ttl, or %s.", use, ClockAdvice)
		}
	}
	return nil
}

// IsNarrowed reports whether an entry follows from a constant tenant or a flag.
func (d *Derivation) IsNarrowed() bool {
	return slices.ContainsFunc(d.Entries, func(e Entry) bool { return e.isNarrowed() })
}

func (e *Entry) isNarrowed() bool { return e.Tenant != "" && len(e.tenant) == 0 }

// IsComputed reports whether an entry follows from a computed tenant or key, such as a hash.
func (d *Derivation) IsComputed() bool {
	return slices.ContainsFunc(d.Entries, func(e Entry) bool { return e.isComputed })
}

func (e *Entry) addTime(t kinds.Time) {
	if i, isKnown := slices.BinarySearchFunc(e.Times, t, kinds.Time.Compare); !isKnown {
		e.Times = slices.Insert(e.Times, i, t)
	}
	switch column := e.relation.Column(t.Column); {
	case t.Period != "":
		e.note("At the start of %s, all tenants read the whole kind again.", t)
	case !e.relation.HasIndexOn(column):
		e.note("Its times need an index: create index on %s (%s)", e.relation.SQL, column.SQL)
	}
}

// markUnowned assumes that the owner of the table with the tenant runs the migration.
func (d *Derivation) markUnowned() {
	main := slices.IndexFunc(d.Entries, func(e Entry) bool {
		return e.relation.IsVisible && strings.HasPrefix(e.Tenant, "changed.")
	})
	for i := range d.Entries {
		e := &d.Entries[i]
		if !slices.Contains(e.relation.Owners, d.Entries[max(main, 0)].relation.Owner) {
			e.Unowned = true
			e.note("It belongs to %s, so only the ttl covers changes by replication or a restore.",
				e.relation.Owner)
		}
	}
}

func (e *Entry) noteCost(isPerTenant bool) {
	switch {
	case e.NullIsAll && e.isNarrowed():
		e.note("Only a row for which the mapping selects NULL concerns all tenants.")
	case e.NullIsAll:
		e.note("A row whose tenant is NULL concerns all tenants.")
	}
	switch {
	case e.function != "":
		e.note("The function %s may read any row, so each change makes all tenants read the whole "+
			"kind again.", e.function)
	case e.Tenant == "" && e.Key == "":
		e.note("No path to a tenant: each change makes all tenants read the whole kind again.")
	case e.Tenant == "":
		e.note("No path to a tenant: each change makes all tenants read its key again.")
	case e.Key == "" && !isPerTenant:
		e.note("No path to a key: each change makes its tenant read the whole kind again.")
	}
}

func (d *Derivation) note(format string, args ...any) { d.Notes = noted(d.Notes, format, args...) }

func (e *Entry) note(format string, args ...any) { e.Notes = noted(e.Notes, format, args...) }

func noted(notes []string, format string, args ...any) []string {
	if text := fmt.Sprintf(format, args...); !slices.Contains(notes, text) {
		return append(notes, text)
	}
	return notes
}

// String returns the entry as one line of YAML.
func (e *Entry) String() string {
	var members, times []string
	if e.Tenant != "" {
		members = append(members, "tenant: "+scalar(e.Tenant))
	}
	if e.Key != "" {
		members = append(members, "key: "+scalar(e.Key))
	}
	if e.NullIsAll {
		members = append(members, "null_tenant: all")
	}
	for _, t := range e.Times {
		times = append(times, scalar(t.String()))
	}
	if times != nil {
		members = append(members, "times: ["+strings.Join(times, ", ")+"]")
	}
	if e.Unowned {
		members = append(members, "unowned: true")
	}
	name := sqltext.Name(e.Name)
	if e.Schema != "" {
		name = sqltext.Name(e.Schema) + "." + name
	}
	return scalar(name) + ": {" + strings.Join(members, ", ") + "}"
}

var (
	plainScalar = regexp.MustCompile(`^[a-z_(]([\w ().="]|::\w| [+-] )*$`)
	plainString = regexp.MustCompile(`^'[^']*'$`)
)

// scalar returns a text for a mapping in braces.
func scalar(text string) string {
	switch {
	case plainScalar.MatchString(text) && !slices.Contains([]string{"null", "true", "false"}, text):
		return text
	case plainString.MatchString(text),
		strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }):
		return strconv.Quote(text)
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}
