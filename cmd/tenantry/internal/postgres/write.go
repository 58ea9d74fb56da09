package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgconn"
)

// Write runs statements as one transaction that need not outlast a crash, and passes on their rows.
// The server gets all of it in one message, so a node that freezes holds no lock.
func Write(ctx context.Context, conn *pgconn.PgConn, sql string, each func([][]byte) error) error {
	limit := serverLimit(ctx, 80) // a statement may catch its timeout, and go on
	sql = "set transaction isolation level read committed, read write; " +
		rules(conn, limit, []string{"synchronous_commit=off", useIndexes}) + "; " + sql
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err := eachRow(conn.Exec(ctx, sql), cancel, func(result int, row [][]byte) error {
		if result < ownStatements {
			return unfit(row)
		}
		return each(row)
	})
	if errors.Is(err, errReadOnly) {
		_ = conn.Close(ctx) // the next connection looks for the new primary
	}
	return err
}

// eachRow passes on rows with the number of their statement. After an error of each, the rest may
// be long, so it cancels the results.
func eachRow(results *pgconn.MultiResultReader, cancel func(),
	each func(result int, row [][]byte) error) error {
	for result := 0; results.NextResult(); result++ {
		rows := results.ResultReader()
		for rows.NextRow() {
			if err := each(result, rows.Values()); err != nil {
				cancel()
				_, _ = rows.Close()
				_ = results.Close()
				return err
			}
		}
		_, _ = rows.Close() // results has its error too
	}
	return results.Close()
}
