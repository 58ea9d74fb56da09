package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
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
	a, err := c.analysisOn(ctx, conn)
	if err != nil {
		return err
	}
	derived, err := a.derive(ctx, c.kind.PerTenant())
	if err != nil {
		return err
	}
	for _, note := range derived.notesBeyond(c.kind.Stamp()) {
		c.report(c.kind.Place("postgres.tables"),
			Finding{Text: "new since the tables were derived: " + note, IsNote: true})
	}
	isCovering := false
	if a.unclear == nil {
		_, short, err := a.short(ctx, c.kind)
		if err != nil {
			return err
		}
		isCovering = len(short) == 0
	}
	if c.kind.HasDerivedTables() && !isCovering {
		return nil // the check of the outbox has the remedy, which is no edit
	}
	for _, given := range c.kind.Tables() {
		if err := c.entry(ctx, a, derived, given, isCovering); err != nil {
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

// entry judges one entry. If isCovering is set, all entries together follow from the query.
func (c *check) entry(ctx context.Context, a *analysis, derived *Derivation,
	given kinds.Table, isCovering bool) error {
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
	right := &Entry{relation: table}
	switch e := derived.find(table); {
	case e != nil:
		*right = *e
	case a.unclear == nil: // the query does not name the table
		return nil
	}
	right.Schema, right.Name = given.Schema, given.Name
	right.Times, right.Unowned = given.Times, given.Unowned

	like := (&comparison{a, derived, right, c.kind.Tables()}).judge(ctx, given)
	if isCovering && right.function == "" {
		like = covers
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
	case like == mistaken, like == differs && !isTried:
		c.addAt(given, "the entry of table %s does not follow from the query, so changes may stay "+
			"unseen; write %s", table.SQL, right)
	case like > copied, like == copied && !isTried:
		c.report(given.Place, Finding{IsNote: true, Text: fmt.Sprintf("cannot confirm that the entry "+
			"of table %s names each changed item; it may name less than the derived one: %s",
			table.SQL, right)})
	}
	return nil
}
