package postgres

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// This file lets packages depend and check send their own statements, under the rules of a read.

// stepTimeout limits each step of a command.
const stepTimeout = 20 * time.Second

// Step runs one step of a command on a connection of the pool, and explains its error.
func (d *Database) Step(ctx context.Context,
	use func(context.Context, *pgconn.PgConn) error) error {
	return d.step(ctx, stepTimeout, use)
}

// Select runs a statement about the catalog. Row gets the text of each row, and may end the read.
func Select(ctx context.Context, conn *pgconn.PgConn, sql string, parameters [][]byte,
	row func([][]byte) error) error {
	return read(ctx, conn, nil, statement{sql, parameters, row})
}

// Validate lets the server parse a statement, which needs no right to its tables.
func Validate(ctx context.Context, conn *pgconn.PgConn, sql string) error {
	_, err := describe(ctx, conn, sql)
	return err
}

// Query returns the statements of a kind.
func (d *Database) Query(k *kinds.Kind) *Query { return &Query{d, k} }

// Select is [Select] for a statement that contains the kind's query, which gets the zone and the
// row security of a node. Settings have the form name=value.
func (q *Query) Select(ctx context.Context, conn *pgconn.PgConn, settings []string, sql string,
	parameters [][]byte, row func([][]byte) error) error {
	return q.read(ctx, conn, settings, statement{sql, parameters, row})
}

// EndAfter returns the settings that end a statement after some time.
func EndAfter(after time.Duration) []string {
	return []string{fmt.Sprint("statement_timeout=", max(after.Milliseconds(), 50))}
}

// SQL has the parts of a node's statements, in which the kind's query is the table item.
type SQL struct {
	// Selection is the statement for all rows: tenant, key, and document as text.
	Selection string
	// SelectList and From are its two clauses.
	SelectList, From string
	// Key is the column with the key.
	Key string
	// Item lists two expressions in which the rows of one item agree.
	Item string
}

// SQL returns the parts of the statements.
func (q *Query) SQL() SQL {
	name := func(c column) string {
		if c.spelling.Folds() {
			return "lower(" + c.sql + "::text)"
		}
		return c.sql + "::text"
	}
	c := q.nameColumns()
	return SQL{
		Selection: q.selection(), SelectList: q.selectList(), From: q.from(),
		Key: c.key.sql, Item: name(c.tenant) + ", " + name(c.key),
	}
}

// Exists reports whether the read of an item finds a row.
func (q *Query) Exists(ctx context.Context, conn *pgconn.PgConn,
	tenant, key string) (isFound bool, err error) {
	err = q.rowsOn(ctx, conn, tenant, key, func(string, []byte) error {
		isFound = true
		return nil
	})
	return isFound, err
}
