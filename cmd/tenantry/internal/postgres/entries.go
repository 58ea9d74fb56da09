package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/derive"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/sqltext"
)

// likeness is the result of comparing an expression of the file with the derived one.
type likeness int

// From the best to the worst.
const (
	covers    likeness = iota // it names at least as much
	uncertain                 // only rows can tell
	differs                   // it is wrong, unless rows show otherwise
	partial                   // the same, for a table that the query reads in several ways
	mistaken                  // it takes one column for another, which rows match only by chance
)

// errReported ends the check of a kind after a finding that would cause others.
var errReported = errors.New("already reported")

// spellings reports the tables and columns of entries that do not exist.
func (c *check) spellings(ctx context.Context, conn *pgconn.PgConn) (result error) {
	a := &analysis{conn: conn, relations: make(map[[2]string]*relation)}
	for _, t := range c.kind.Tables() {
		var problem string
		switch table, err := a.find(ctx, t.Schema, t.Name); {
		case errors.Is(err, errNoTable):
			problem = "does not exist; " + TableAdvice
		case hasState(err, insufficientPrivilege): // the catalog is closed
		case err != nil:
			return err
		case !table.IsTable:
			problem = "can have no trigger; name the tables behind it"
		default:
			for _, name := range t.Columns {
				if table.Column(name).SQL == "" {
					problem = "has no stored column " + sqltext.Quote(name) + "; " + ColumnAdvice
				}
			}
		}
		if problem != "" {
			c.addAt(t, "table %s %s", t.Identifier(), problem)
			result = errReported
		}
	}
	return result
}

// entries reports the entries of tables that miss items, and the tables without an entry.
func (c *check) entries(ctx context.Context, conn *pgconn.PgConn) error {
	if len(c.kind.Tables()) == 0 {
		return nil
	}
	a, err := c.analyze(ctx, conn)
	if err != nil {
		return err
	}
	derived, err := a.derive(ctx, c.kind.PerTenant())
	if err != nil {
		return err
	}
	for _, given := range c.kind.Tables() {
		if err := c.entry(ctx, a, derived, given); err != nil {
			return err
		}
	}
	return c.tables(ctx, conn, derived)
}

// tables reports the tables that no trigger watches.
func (c *check) tables(ctx context.Context, conn *pgconn.PgConn, derived *Derivation) error {
	unwatched, err := c.unwatched(ctx, conn)
	for _, t := range unwatched {
		if !t.canHaveTriggers {
			c.note("%s is no ordinary table, so its changes stay unseen until the ttl ends", t.name)
			continue
		}
		entry := ""
		for _, e := range derived.Entries {
			if e.relation.SQL == t.name {
				entry = ": " + e.String()
			}
		}
		c.add("postgres.tables", "the query reads %s, so its changes stay unseen until the ttl ends; "+
			"add it to postgres.tables%s", t.name, entry)
	}
	return err
}

func (c *check) entry(ctx context.Context, a *analysis, derived *Derivation,
	given kinds.Table) error {
	if c.kind.PerTenant() {
		given.Key = ""
	}
	table, err := a.find(ctx, given.Schema, given.Name)
	if hasState(err, insufficientPrivilege) { // the catalog is closed
		return nil
	}
	if err != nil || (given.Tenant == "" && given.Key == "") {
		return err
	}
	right := Entry{relation: table}
	switch e := derived.find(table); {
	case e != nil:
		right = *e
	case a.unclear == nil: // the query does not name the table
		return nil
	}
	right.Table = given // with its spelling and times
	right.Tenant, right.Key = right.tenant.String(), right.key.String()

	like := uncertain
	if right.function == "" {
		tenants, keys := derived.namings()
		normal := func(sql string) derive.Naming {
			return derive.Normalize(a.catalog(ctx), &table.Relation, sql)
		}
		like = max(right.compare(given.Tenant, normal(given.Tenant), right.tenant, tenants),
			right.compare(given.Key, normal(given.Key), right.key, keys))
	}
	t := &trial{check: c, analysis: a, given: given, right: right}
	missed, isTried, err := t.run(ctx, like == covers)
	if err != nil {
		return err
	}

	switch {
	case missed != "":
		c.addAt(given, "a row of table %s changes %s, but its entry does not name that item; write %s",
			table.SQL, missed, right)
	case like == mistaken, like >= differs && !isTried:
		c.addAt(given, "the entry of table %s does not follow from the query, so changes may stay "+
			"unseen; write %s", table.SQL, right)
	case like == partial, like == uncertain && !isTried:
		c.report(given.Place, Finding{IsNote: true, Text: fmt.Sprintf("cannot confirm that the entry "+
			"of table %s names each changed item; this one does: %s", table.SQL, right)})
	}
	return nil
}

// namings returns the expressions of all entries.
func (d *Derivation) namings() (tenants, keys derive.Naming) {
	for _, e := range d.Entries {
		tenants, keys = append(tenants, e.tenant...), append(keys, e.key...)
	}
	return tenants, keys
}

// compare judges the SQL for a tenant or a key, whose normal form is given. All has the derived
// expressions of all tables of the kind.
func (e *Entry) compare(sql string, given, derived, all derive.Naming) likeness {
	switch {
	case sql == "" || sql == derived.String():
		return covers
	case len(given) != 1:
		return uncertain
	case slices.Equal(given, derived):
		return covers
	case slices.Contains(derived, given[0]), len(derived) == 0 && e.isRepeated:
		return partial
	case len(all) == 0:
		return uncertain
	}
	isPlain := func(e derive.Expression) bool {
		return e.Result == "" && !strings.ContainsAny(e.Input, "(|>")
	}
	if !isPlain(given[0]) {
		if len(derived) == 0 {
			return uncertain
		}
		return differs
	}
	if len(derived) == 1 && (isPlain(derived[0]) || derived[0].Input == given[0].Input) {
		return mistaken
	}
	// Many schemas repeat a column such as org_id in each table.
	if slices.Contains(all, given[0]) && given[0].Input != "changed.id" {
		return uncertain
	}
	return differs
}
