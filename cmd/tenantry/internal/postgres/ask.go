package postgres

import (
	"cmp"
	"context"
	"io"

	"github.com/jackc/pgx/v5/pgconn"
)

// sessionRules replace the rules of each transaction for [Ask].
const sessionRules = `set default_transaction_isolation = 'read committed'; set row_security = off;
	set lock_timeout = 100; set jit = off; set plan_cache_mode = force_generic_plan; set ` + useIndexes

// HasSession reports whether a connection has its own server process, so that its state lasts.
func HasSession(conn *pgconn.PgConn) bool { return preparedOn(conn) != nil }

// Ask returns the rows of a frequent, small query, which it sends as one prepared statement. It
// needs [HasSession]. It changes the session's planner, so use no connection that reads items.
func Ask(ctx context.Context, conn *pgconn.PgConn, sql string,
	parameters ...string) ([][][]byte, error) {
	p := preparedOn(conn)
	if !p.hasRules {
		if err := conn.Exec(ctx, sessionRules).Close(); err != nil {
			return nil, err
		}
		p.hasRules = true
	}
	s := statement{sql: sql + onlyOnPrimary}
	for _, text := range parameters {
		s.parameters = append(s.parameters, []byte(text))
	}
	pipeline := conn.StartPipeline(ctx)
	p.expire(pipeline)
	p.send(pipeline, s)
	rows, err := firstRows(pipeline)
	err = cmp.Or(err, pipeline.Close())
	if err != nil {
		dropPrepared(conn, err)
		return nil, err
	}
	return rows, nil
}

// firstRows sends a pipeline, and returns the rows of its first query.
func firstRows(pipeline *pgconn.Pipeline) ([][][]byte, error) {
	err := pipeline.Sync()
	for err == nil {
		var result any
		result, err = pipeline.GetResults()
		if result == nil {
			break
		}
		if reader, ok := result.(*pgconn.ResultReader); ok {
			all := reader.Read()
			return all.Rows, all.Err
		}
	}
	return nil, cmp.Or(err, io.ErrUnexpectedEOF)
}
