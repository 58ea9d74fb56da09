package check

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// errReported ends the check of a kind after a finding that would cause others.
var errReported = errors.New("already reported")

// spellings reports the tables and columns of entries that do not exist.
func (c *check) spellings(ctx context.Context, conn *pgconn.PgConn) (result error) {
	relations := depend.NewRelations(conn)
	for _, t := range c.kind.Tables() {
		var problem string
		switch table, err := relations.Find(ctx, t.Schema, t.Name); {
		case errors.Is(err, depend.ErrNoTable):
			problem = "does not exist; " + postgres.TableAdvice
		case postgres.IsDenied(err): // the catalog is closed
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
	if len(c.kind.Tables()) == 0 {
		return nil
	}
	a, err := c.analysisOn(ctx, conn)
	if err != nil {
		return err
	}
	review, err := a.Review(ctx)
	if err != nil {
		return err
	}
	for _, note := range review.NewNotes {
		c.noteAt(c.kind.Place("postgres.tables"), "new since the tables were derived: %s", note)
	}
	for _, j := range review.Judgments {
		if err := c.entry(ctx, conn, j); err != nil {
			return err
		}
	}
	for _, t := range review.Unwatched {
		c.unwatched(t)
	}
	return nil
}

// unwatched reports a table that no trigger watches.
func (c *check) unwatched(t depend.Unwatched) {
	entry := ""
	if t.Right != nil {
		entry = ": " + t.Right.String()
	}
	c.add("postgres.tables", "the query reads %s, so its changes stay unseen until the ttl ends; "+
		"add it to postgres.tables%s", t.Name, entry)
}

// entry tries an entry on real rows, and weighs the result with its likeness.
func (c *check) entry(ctx context.Context, conn *pgconn.PgConn, j depend.Judgment) error {
	t := &trial{check: c, Judgment: j, conn: conn}
	missed, isTried, err := t.run(ctx, j.Likeness == depend.Covers)
	if err != nil {
		return err
	}

	switch like := j.Likeness; {
	case missed != "":
		c.addAt(j.Given, "a row of table %s changes %s, but its mapping misses that item; write %s",
			j.Table.SQL, missed, j.Right)
	case like == depend.Mistaken, like == depend.Differs && !isTried:
		c.addAt(j.Given, "the mapping of table %s does not follow from the query, so changes may stay "+
			"unseen; write %s", j.Table.SQL, j.Right)
	case like > depend.Copied, like == depend.Copied && !isTried:
		c.noteAt(j.Given.Place, "cannot confirm that the mapping of table %s names each changed item; "+
			"it may miss changes that the derived one covers: %s", j.Table.SQL, j.Right)
	}
	return nil
}
