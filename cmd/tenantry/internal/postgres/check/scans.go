package check

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/queryplan"
)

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
	err = postgres.Read(ctx, conn, nil, postgres.Statement{SQL: sql, Row: func(row [][]byte) error {
		isLarge = string(row[0]) == "t"
		return nil
	}})
	return isLarge, err
}
