package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// writableKey marks a connection whose URL has target_session_attrs=read-write.
const writableKey = "must be writable"

// isReadOnly tells whether this session or a new one is read-only. ALTER DATABASE and ALTER ROLE
// reach no open session.
const isReadOnly = `current_setting('default_transaction_read_only')::boolean or (
	select split_part(setting, '=', 2)::boolean from pg_db_role_setting, unnest(setconfig) as setting
	where starts_with(setting, 'default_transaction_read_only=')
		and setrole in (0, (select oid from pg_roles where rolname = session_user))
		and setdatabase in (0, (select oid from pg_database where datname = current_database()))
	order by setrole desc, setdatabase desc limit 1)`

// toPrimary begins a statement. Without it, Pgpool-II may test the primary, and then take the rows
// from a standby or from its cache. A message with several statements needs none.
const toPrimary = "/*NO LOAD BALANCE*/"

// onlyOnPrimary ends a query, because a proxy may ignore toPrimary and route each statement by
// itself. On a standby the offset is negative, which fails the query before its first row, and also
// without rows. Unlike a condition or a union, an offset leaves the plan alone.
//
// The function is volatile, so by default Pgpool-II neither balances nor caches the query.
const onlyOnPrimary = " offset -pg_is_in_recovery()::int"

// fitness returns the columns for unfit.
func fitness(conn *pgconn.PgConn) string {
	if mustBeWritable, _ := conn.CustomData()[writableKey].(bool); mustBeWritable {
		return "pg_is_in_recovery(), " + isReadOnly
	}
	return "pg_is_in_recovery()"
}

// unfit returns why the answers of a server do not count, or nil.
func unfit(row [][]byte) error {
	switch {
	case string(row[0]) != "f":
		return ErrStandby
	case len(row) > 1 && string(row[1]) == "t":
		return errReadOnly
	}
	return nil
}

// lockWait is the longest wait for a lock, in milliseconds. A node may hold one table while it
// waits for another. It gives up before PostgreSQL looks for a deadlock, whose victim could be the
// application.
const lockWait = `least(250, ceil(250 * extract(epoch from
	current_setting('deadlock_timeout')::interval)))::text`

// rules returns the first query of a transaction. It overrides each default of the database that a
// node relies on, and returns the row for unfit. Settings have the form name=value.
//
// The server ends a connection that takes no rows, because a frozen node would keep its locks.
// Compiling a query would take longer than running it.
func rules(conn *pgconn.PgConn, limit time.Duration, settings []string) string {
	timeout := max(1, limit.Milliseconds())
	calls := []string{"set_config('lock_timeout', " + lockWait + ", true)"}
	for _, setting := range append([]string{
		fmt.Sprint("statement_timeout=", timeout), fmt.Sprint("tcp_user_timeout=", max(timeout, 1000)),
		"row_security=off", "jit=off",
	}, settings...) {
		name, value, _ := strings.Cut(setting, "=")
		calls = append(calls, fmt.Sprintf("set_config('%s', '%s', true)", name, value))
	}
	return "select " + fitness(conn) + " where concat(" + strings.Join(calls, ", ") + ") <> ''"
}

// serverLimit returns a part of the time that is left. The server gives up before the node does, so
// that the connection survives.
func serverLimit(ctx context.Context, percent int) time.Duration {
	left := time.Minute
	if deadline, ok := ctx.Deadline(); ok {
		left = time.Until(deadline)
	}
	return left / 100 * time.Duration(percent)
}

// useIndexes is a setting for our own queries. The planner underrates the cost of scanning a
// catalog, or a table with many dead rows.
const useIndexes = "enable_seqscan=off"

// The statements that begin and end a read.
const (
	beginRead    = "begin isolation level read committed, read only"
	commitRead   = "commit"
	rollbackRead = "rollback"
)

// BoundsTransaction reports whether a statement of a read begins or ends its transaction.
func BoundsTransaction(sql string) bool {
	sql = strings.TrimPrefix(sql, toPrimary)
	return sql == beginRead || sql == commitRead || sql == rollbackRead
}

// ownStatements begin each transaction: its isolation, and its rules.
const ownStatements = 2

// statement is a query of a read.
type statement struct {
	sql        string
	parameters [][]byte
	// row gets the text of each row. Its error ends the read.
	row func([][]byte) error
}

// read runs statements as one read-only transaction. They travel together. After a long wait for a
// lock, it lets the application go first, and starts again.
//
// A stricter isolation would do harm. The application's serializable transactions would fail on
// a conflict with the read. And a snapshot from before a wait shows a rewritten table as empty.
func read(ctx context.Context, conn *pgconn.PgConn, settings []string, all ...statement) error {
	return yieldToLocks(ctx, func() (bool, error) {
		t := transaction{settings: settings, limit: serverLimit(ctx, 95)}
		return t.run(ctx, conn, all)
	})
}

// yieldToLocks repeats a try that has given up a lock before its first row.
func yieldToLocks(ctx context.Context, try func() (hasRows bool, err error)) error {
	const pause = 10 * time.Millisecond
	for {
		hasRows, err := try()
		if hasRows || !hasState(err, lockNotAvailable) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

// transaction is one try of a read.
type transaction struct {
	settings []string
	limit    time.Duration // of each statement
	prepared *prepared     // nil: the statements have no names
}

func (t transaction) run(ctx context.Context, conn *pgconn.PgConn,
	all []statement) (hasRows bool, err error) {
	settings := t.settings
	if conn.ParameterStatus("server_encoding") == "SQL_ASCII" {
		// The server would fail the read for one row that is not UTF-8. The node refuses only that item.
		settings = append(slices.Clip(settings), "client_encoding=SQL_ASCII")
	}
	if err := ctx.Err(); err != nil {
		return false, err
	}
	meter := lagMeterOf(conn)
	var hasBegun atomic.Bool
	late, cancel := withLateness(ctx, func() bool {
		return meter != nil && (hasBegun.Load() || meter.lags())
	})
	defer cancel()
	all = slices.Concat([]statement{
		{sql: beginRead},
		{sql: rules(conn, t.limit, settings), row: unfit},
	}, all, []statement{{sql: commitRead}})
	pipeline := conn.StartPipeline(late)
	t.prepared.expire(pipeline)
	for i, s := range all {
		t.prepared.send(pipeline, s)
		if i == 0 && meter != nil {
			pipeline.SendFlushRequest() // or the answer to BEGIN would wait for all others
		}
	}

	sent := time.Now()
	err = pipeline.Sync()
	for done := 0; err == nil && done < len(all); {
		var result any
		result, err = pipeline.GetResults()
		rows, ok := result.(*pgconn.ResultReader)
		if !ok { // an error, or a name that has come or gone
			continue
		}
		for err == nil && rows.NextRow() {
			hasRows = hasRows || done >= ownStatements
			err = all[done].row(rows.Values())
		}
		if err != nil {
			cancel() // the rest may be long
		}
		_, closeErr := rows.Close()
		err = cmp.Or(err, closeErr)
		if done == 0 && err == nil && meter != nil {
			meter.add(time.Since(sent))
			hasBegun.Store(true)
		}
		done++
	}
	err = cmp.Or(err, pipeline.Close())
	if err != nil && !conn.IsClosed() {
		_ = conn.Exec(late, rollbackRead).Close() // after an error, the pool drops the connection
	}
	if errors.Is(err, context.Canceled) {
		return hasRows, cmp.Or(ctx.Err(), err) // the reason why late has ended
	}
	if hasState(err, negativeOffset) {
		return hasRows, ErrStandby
	}
	return hasRows, err
}
