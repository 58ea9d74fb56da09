package check

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/queryplan"
)

// scannedTable describes the table of a scan, from the catalog.
type scannedTable struct {
	name        string // of the root, for a partition
	firstColumn string // of the index, if that is a B-tree over a plain column
}

// describeScan needs no right to the table's schema, which a view may hide.
func describeScan(ctx context.Context, conn *pgconn.PgConn,
	s *queryplan.Scan) (t scannedTable, err error) {
	const sql = `
		select coalesce(pg_partition_root(c.oid), c.oid::regclass),
			(select attname from pg_index
				join pg_class i on i.oid = indexrelid
				join pg_am on pg_am.oid = i.relam and amname = 'btree'
				join pg_attribute on attrelid = indrelid and attnum = indkey[0]
				where indrelid = c.oid and i.relname = $3)
		from pg_class c join pg_namespace n on n.oid = relnamespace
		where nspname = $1 and relname = $2`
	parameters := [][]byte{[]byte(s.Schema), []byte(s.Table), []byte(s.Index)}
	err = postgres.Select(ctx, conn, sql, parameters, func(row [][]byte) error {
		t = scannedTable{string(row[0]), string(row[1])}
		return nil
	})
	return t, err
}

// isLarge measures the table with all its partitions, or else the partial index of the scan. It
// needs no statistics.
func isLarge(ctx context.Context, conn *pgconn.PgConn,
	s *queryplan.Scan) (isLarge bool, err error) {
	sql := fmt.Sprintf(`select %d <= coalesce(
		(select pg_relation_size(indexrelid) from pg_index where indexrelid = %s and indpred is not null),
		(select sum(pg_relation_size(relid)) from pg_partition_tree(pg_partition_root(%s))),
		pg_relation_size(%[3]s))`, postgres.LargeBytes,
		kinds.Table{Schema: s.Schema, Name: s.Index}.OID(),
		kinds.Table{Schema: s.Schema, Name: s.Table}.OID())
	err = postgres.Select(ctx, conn, sql, nil, func(row [][]byte) error {
		isLarge = string(row[0]) == "t"
		return nil
	})
	return isLarge, err
}
