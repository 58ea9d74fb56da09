package kinds

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

type postgresSpec struct {
	Query  string               `yaml:"query" doc:"SQL for all items, instead of the paths: the columns tenant and key name an item, and the others are the fields of its document"`
	Tables map[string]tableSpec `yaml:"tables" doc:"tables whose changes affect the kind, by name"`
	// The stamp is no part of the kind's definition.
	Derived string `yaml:"derived" json:"-" doc:"stamp of the query and its tables, from tenantry postgres tables; remove it to keep the tables by hand"`
}

type tableSpec struct {
	Tenant string `yaml:"tenant" doc:"tenant of a changed row, as SQL over changed; default: all tenants"`
	Key    string `yaml:"key" doc:"key of its item, as SQL over changed; default: the whole kind"`
	// The definition of a kind must stay the same in all releases, so JSON omits the default.
	Unowned bool     `yaml:"unowned" json:",omitempty" doc:"the migration may put a trigger on the table, but does not own it; changes by replication or a restore then stay unseen"`
	Times   []string `yaml:"times" json:",omitempty" doc:"columns of the type timestamptz, or timestamp in UTC; a row counts as changed when one of them passes; also ends_at + 3 days, made_at = now() - 2 hours, or each month"`

	NullTenant nullTenant `yaml:"null_tenant" json:",omitzero" oneof:"none|all" doc:"tenants that a row affects if its tenant is NULL; default: none"`
}

// nullTenant says which tenants a row with a NULL tenant concerns.
type nullTenant string

const nullIsAll nullTenant = "all"

// IsZero keeps the default out of a kind's definition, even if the file spells it out.
func (n nullTenant) IsZero() bool { return n != nullIsAll }

// Table is a table whose changes concern a kind.
type Table struct {
	// Schema and Name have no quotes. Without a schema, the search path finds the table.
	Schema, Name string
	// Tenant and Key are SQL expressions over the row "changed", which are safe to put in brackets.
	// Without Tenant, a row concerns all tenants. Without Key, it concerns the whole kind.
	Tenant, Key string
	// NullIsAll lets a row whose Tenant is NULL concern all tenants. Otherwise it concerns none.
	NullIsAll bool
	// Unowned allows a trigger that does not fire in sessions that replicate. Only the owner of a
	// table can create one that does.
	Unowned bool
	// Times are sorted.
	Times []Time
	// Columns are the columns of "changed" that Tenant and Key read.
	Columns []string
	// Place is the line of the entry in its file.
	Place string
}

// Identifier returns the name of the table for a statement.
func (t Table) Identifier() string {
	if t.Schema == "" {
		return sqltext.Quote(t.Name)
	}
	return sqltext.Quote(t.Schema) + "." + sqltext.Quote(t.Name)
}

// OID returns SQL for the ID of the table. It needs no right to the table's schema.
func (t Table) OID() string {
	if t.Schema == "" {
		return "to_regclass(" + sqltext.Literal(t.Identifier()) + ")::oid"
	}
	return fmt.Sprintf("(select oid from pg_class where relname = %s and relnamespace = "+
		"to_regnamespace(%s))", sqltext.Literal(t.Name), sqltext.Literal(sqltext.Quote(t.Schema)))
}

// Query returns the SQL for all items of the kind, which is safe to put in brackets. It is empty if
// the kind is read over HTTP.
func (k *Kind) Query() string { return k.spec.Postgres.Query }

// Tables returns the tables whose changes concern the kind, always in the same order. Callers must
// not change the slice.
func (k *Kind) Tables() []Table { return k.tables }

// LacksTables reports whether the kind is a draft, which needs tables before a node can keep it.
func (k *Kind) LacksTables() bool { return k.lacksTables }

// HasTimes reports whether any table of the kind has times.
func (k *Kind) HasTimes() bool {
	return slices.ContainsFunc(k.tables, func(t Table) bool { return len(t.Times) > 0 })
}

// HasOwnTTL reports whether the operator has chosen the kind's ttl, and not a preset.
func (k *Kind) HasOwnTTL() bool { return !strings.Contains(k.Place("ttl"), builtIn) }

// KeyCase returns the spelling of the kind's keys.
func (k *Kind) KeyCase() Case { return k.spec.KeyCase }

// OverHTTP returns the names of the kinds without a query or items.
func (s *Set) OverHTTP() (names []string) {
	for _, k := range s.kinds {
		if k.Query() == "" && !k.HasItems() {
			names = append(names, k.Name())
		}
	}
	return names
}

// UsesPostgres reports whether any kind has a query or tables.
func (s *Set) UsesPostgres() bool {
	return slices.ContainsFunc(s.kinds, func(k *Kind) bool {
		return k.Query() != "" || len(k.tables) > 0
	})
}

// checkQuery checks the query of a kind, and puts it in place of the kind's paths and document.key.
func (p *parser) checkQuery(at string, spec *kindSpec) {
	key := at + ".postgres.query"
	for _, unused := range []string{
		"document", "items", "next", "absent", "headers", "cursor_has_filters", "error", "whole",
	} {
		if p.r.Given(at + ".origin." + unused) {
			p.note(at, spec, "origin."+unused, "origin."+unused+" has no effect with postgres.query")
		}
	}
	spec.Origin, spec.Absent, spec.Document.Key = originSpec{}, Absent{}, ""
	query := p.fragment(key, spec.Postgres.Query)
	if query == "" {
		return
	}
	spec.Postgres.Query = query
	tokens, _ := sqltext.Tokens(query)
	has := func(names ...string) bool {
		return slices.ContainsFunc(tokens, func(t sqltext.Token) bool {
			return t.Type != sqltext.String && slices.Contains(names, t.Text)
		})
	}
	switch {
	case !slices.Contains([]string{"select", "with", "table", "values", "("}, tokens[0].Text):
		p.r.Add(key, "is not a query; write select org as tenant, id as key, ... from ...")
	case !has("tenant", "*", "table"):
		p.r.Add(key, "has no column tenant; name one so, such as: select org as tenant")
	case !has("key", "*", "table") && !spec.PerTenant:
		p.r.Add(key, "has no column key; name one so, such as: select id as key")
	}
}

// requireTables rejects a query whose changes nothing would announce, unless that is intended.
func (p *parser) requireTables(at string, k *Kind) {
	needsEvents := k.cache.Class == cache.Critical || (p.options.isOptIn && !k.HasOwnTTL())
	k.lacksTables = p.hasQuery(at) && k.cache.NoEvents && needsEvents
	if k.lacksTables && !p.options.IsDraft {
		p.r.AddAt(at+".postgres.query", at+".postgres.tables", "is missing; to derive it from the "+
			"query, %s; or choose class reference and a ttl", DeriveAgain)
	}
}

// warnAboutClock warns about a query whose result changes by itself. Only the database can tell
// whether the times of a kind cover each use of the clock.
func (p *parser) warnAboutClock(at string, k *Kind) {
	tokens, _ := sqltext.Tokens(k.Query())
	const effect = ", so its result changes without a commit; " +
		"only the ttl bounds the age of such a value"
	for i, t := range tokens {
		if t.Text == "random" && i+1 < len(tokens) && tokens[i+1].Is("(") {
			p.noteOfCache(at, &k.spec, "postgres.query", "the query uses random()"+effect)
			return
		}
	}
	if k.lacksTables { // its times come with its tables
		return
	}
	if uses := sqltext.ClockUses(k.Query()); len(uses) > 0 && !k.HasTimes() {
		p.noteOfCache(at, &k.spec, "postgres.query", "the query uses "+uses[0].Clock+effect+
			", unless postgres.tables names the compared column in times")
	}
}

// fragment returns the checked SQL of a key. It returns "" for a missing or wrong one.
func (p *parser) fragment(key, text string) string {
	if !p.r.Given(key) || p.r.HasProblem(key) {
		return ""
	}
	fragment, err := sqltext.Fragment(text)
	if err != nil {
		p.r.Add(key, "%v", err)
	}
	return fragment
}

func (p *parser) tables(at string, spec *kindSpec) (all []Table) {
	for _, text := range slices.Sorted(maps.Keys(spec.Postgres.Tables)) {
		key, given := at+".postgres.tables."+text, spec.Postgres.Tables[text]
		schema, name, err := sqltext.Table(text)
		if err != nil {
			p.r.Add(key, "%v", err)
			continue
		}
		t := Table{
			Schema: schema, Name: name, Unowned: given.Unowned, Place: p.r.Place(key),
			Tenant: p.rowExpression(key+".tenant", given.Tenant),
			Key:    p.rowExpression(key+".key", given.Key),
			Times:  p.times(key+".times", given.Times),
		}
		t.NullIsAll = given.NullTenant == nullIsAll
		if given.NullTenant != "" && !p.r.Given(key+".tenant") {
			p.r.Add(key+".null_tenant", "has no effect without tenant, because each row then concerns "+
				"all tenants; add tenant: changed.COLUMN, or remove it")
		}
		t.Columns, err = sqltext.Changed(t.Tenant + " " + t.Key)
		if err != nil {
			p.r.Add(key, "%v", err)
		}
		if slices.ContainsFunc(all, func(o Table) bool { return o.Identifier() == t.Identifier() }) {
			p.r.Add(key, "is another spelling of a table that the kind has already; remove one of them")
		}
		all = append(all, t)
	}
	return all
}

// rowExpression checks an expression over a changed row. It may be a constant, but a column without
// "changed." is a mistake.
func (p *parser) rowExpression(key, text string) string {
	expression := p.fragment(key, text)
	tokens, _ := sqltext.Tokens(expression)
	isColumn := len(tokens) == 1 && tokens[0].IsName() && strings.Trim(expression, "0123456789") != ""
	if isColumn {
		p.r.Add(key, "names no row; write changed.%.70s", expression)
	}
	isQualified := len(tokens) > 1 && tokens[1].Is(".")
	if isQualified && (tokens[0].Text == "new" || tokens[0].Text == "old") {
		p.r.Add(key, "names the row %s; write changed, which is both the old and the new row",
			tokens[0].Text)
	}
	return expression
}
