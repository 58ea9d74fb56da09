package postgres

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// LabelError is a failure of [kinds.Kind.CheckLabels].
type LabelError struct{ error }

// SQLState returns the state of a missing column, which is no outage.
func (LabelError) SQLState() string { return "42703" }

// labelsKey has all that the test of the labels takes from a kind.
type labelsKey struct{ kind, query, members string }

func (q *Query) labelsKey() labelsKey {
	return labelsKey{q.kind.Name(), q.kind.Query(), strings.Join(q.kind.DocumentMembers(), " ")}
}

// DroppedColumns returns the columns that the kind drops, or a [LabelError].
func (q *Query) DroppedColumns(ctx context.Context,
	conn *pgconn.PgConn) (dropped []string, err error) {
	fields, err := q.describeFields(ctx, conn)
	if err != nil {
		return nil, err
	}
	var columns []kinds.Column
	for _, f := range fields {
		columns = append(columns, kinds.Column{Label: f.Name, MayBeList: mayBeList(f)})
	}
	dropped, err = q.kind.CheckLabels(columns)
	if err != nil {
		return nil, LabelError{err}
	}
	return dropped, nil
}

// describeFields returns the columns of the query. It reads no row.
func (q *Query) describeFields(ctx context.Context,
	conn *pgconn.PgConn) ([]pgconn.FieldDescription, error) {
	var described *pgconn.StatementDescription
	err := yieldToLocks(ctx, func() (_ bool, err error) {
		described, err = describe(ctx, conn, q.kind.Query())
		return false, err
	})
	if err != nil {
		return nil, err
	}
	return described.Fields, nil
}

// mayBeList rules out the usual scalars. An array of the application's type has no known ID.
func mayBeList(f pgconn.FieldDescription) bool {
	scalars := []uint32{
		pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.NumericOID, pgtype.ByteaOID,
	}
	hasFixedSize := f.DataTypeSize > 0
	return !hasFixedSize && !slices.Contains(scalars, f.DataTypeOID)
}

// requireLabels tests the labels until they have passed once. So a migration that gives "select *"
// another column stops no running node.
func (q *Query) requireLabels(ctx context.Context, conn *pgconn.PgConn) error {
	key := q.labelsKey()
	if failure, isTested := q.labels.Load(key); isTested && failure == nil {
		return nil
	}
	dropped, err := q.DroppedColumns(ctx, conn)
	if wrong, ok := errors.AsType[LabelError](err); ok {
		q.labels.Store(key, wrong)
	}
	if err != nil {
		return err
	}
	failure, isTested := q.labels.Swap(key, nil)
	isFirstPass := !isTested || failure != nil
	if isFirstPass && len(dropped) > 0 && q.OnDropped != nil {
		q.OnDropped(q.kind, dropped)
	}
	return nil
}

// Mislabeled returns the failure of the first kind whose labels are known to be wrong, or nil. It
// does not ask the database.
func (d *Database) Mislabeled(set *kinds.Set) error {
	for _, k := range set.Kinds() {
		q := &Query{d, k}
		failure, _ := d.labels.Load(q.labelsKey())
		if err, ok := failure.(LabelError); ok {
			return q.failure(err)
		}
	}
	return nil
}
