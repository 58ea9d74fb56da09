package check

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// errReported ends the check of a kind after a finding that would cause others.
var errReported = errors.New("already reported")

// spellings reports the tables and columns of entries that do not exist.
func (c *check) spellings(ctx context.Context, conn *pgconn.PgConn) (result error) {
	a := &depend.Analysis{Conn: conn, Relations: make(map[[2]string]*depend.Relation)}
	for _, t := range c.Kind.Tables() {
		var problem string
		switch table, err := a.Find(ctx, t.Schema, t.Name); {
		case errors.Is(err, depend.ErrNoTable):
			problem = "does not exist; " + postgres.TableAdvice
		case postgres.HasState(err, postgres.InsufficientPrivilege): // the catalog is closed
		case err != nil:
			return err
		case !table.IsTable:
			problem = "can have no trigger; name the tables behind it"
		default:
			for _, name := range t.Columns {
				if table.Column(name).SQL == "" {
					problem = "has no stored column " + sqltext.Quote(name) + "; " + postgres.ColumnAdvice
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
	if len(c.Kind.Tables()) == 0 {
		return nil
	}
	a, err := c.analysisOn(ctx, conn)
	if err != nil {
		return err
	}
	derived, err := a.Derive(ctx, c.Kind.PerTenant())
	if err != nil {
		return err
	}
	for _, note := range derived.NotesBeyond(c.Kind.Stamp()) {
		c.report(c.Kind.Place("postgres.tables"),
			postgres.Finding{Text: "new since the tables were derived: " + note, IsNote: true})
	}
	isCovering := false
	if a.Unclear == nil {
		_, short, err := a.Short(ctx, c.Kind)
		if err != nil {
			return err
		}
		isCovering = len(short) == 0
	}
	if c.Kind.HasDerivedTables() && !isCovering {
		return nil // the check of the outbox has the remedy, which is no edit
	}
	for _, given := range c.Kind.Tables() {
		if err := c.entry(ctx, a, derived, given, isCovering); err != nil {
			return err
		}
	}
	return c.tables(ctx, conn, derived)
}

// tables reports the tables that no trigger watches.
func (c *check) tables(ctx context.Context, conn *pgconn.PgConn, derived *depend.Derivation) error {
	unwatched, err := depend.Unwatched(ctx, conn, &c.Query)
	for _, t := range unwatched {
		if !t.CanHaveTriggers {
			c.note("%s is no ordinary table, so its changes stay unseen until the ttl ends", t.Name)
			continue
		}
		entry := ""
		for _, e := range derived.Entries {
			if e.Relation.SQL == t.Name {
				entry = ": " + e.String()
			}
		}
		c.add("postgres.tables", "the query reads %s, so its changes stay unseen until the ttl ends; "+
			"add it to postgres.tables%s", t.Name, entry)
	}
	return err
}

// entry judges one entry. If isCovering is set, all entries together follow from the query.
func (c *check) entry(ctx context.Context, a *depend.Analysis, derived *depend.Derivation,
	given kinds.Table, isCovering bool) error {
	if c.Kind.PerTenant() {
		given.Key = ""
	}
	table, err := a.Find(ctx, given.Schema, given.Name)
	if postgres.HasState(err, postgres.InsufficientPrivilege) { // the catalog is closed
		return nil
	}
	if err != nil || (given.Tenant == "" && given.Key == "") {
		return err
	}
	right := &depend.Entry{Relation: table}
	switch e := derived.Find(table); {
	case e != nil:
		*right = *e
	case a.Unclear == nil: // the query does not name the table
		return nil
	}
	right.Schema, right.Name = given.Schema, given.Name
	right.Times, right.Unowned = given.Times, given.Unowned

	like := (&depend.Comparison{Analysis: a, Derived: derived, Right: right, File: c.Kind.Tables()}).Judge(ctx, given)
	if isCovering && right.Function == "" {
		like = depend.Covers
	}
	t := &trial{check: c, Analysis: a, given: given, right: right}
	missed, isTried, err := t.run(ctx, like == depend.Covers)
	if err != nil {
		return err
	}

	switch {
	case missed != "":
		c.addAt(given, "a row of table %s changes %s, but its entry does not name that item; write %s",
			table.SQL, missed, right)
	case like == depend.Mistaken, like == depend.Differs && !isTried:
		c.addAt(given, "the entry of table %s does not follow from the query, so changes may stay "+
			"unseen; write %s", table.SQL, right)
	case like > depend.Copied, like == depend.Copied && !isTried:
		c.report(given.Place, postgres.Finding{IsNote: true, Text: fmt.Sprintf("cannot confirm that the entry "+
			"of table %s names each changed item; it may name less than the derived one: %s",
			table.SQL, right)})
	}
	return nil
}
