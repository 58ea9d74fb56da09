package devproxy_test

import (
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

type messages = []pgproto3.FrontendMessage

// extended runs a statement in the extended protocol, without a Sync.
func extended(sql string) messages {
	return messages{&pgproto3.Parse{Query: sql}, &pgproto3.Bind{}, &pgproto3.Execute{}}
}

func simple(sql string) messages { return messages{&pgproto3.Query{String: sql}} }

// awaitReady skips all messages up to the nth ReadyForQuery, also errors.
func (s *setup) awaitReady(conn *pgx.Conn, n int) {
	s.Helper()
	for n > 0 {
		message, err := conn.PgConn().ReceiveMessage(s.Context())
		hosttest.Must(s.T, err)
		if _, isReady := message.(*pgproto3.ReadyForQuery); isReady {
			n--
		}
	}
}

func TestConnectionIsFreeAfterAnError(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.connect("create schema own", "create view own.names as select distinct name from members")
	var (
		fail    = extended("select 1/0")
		query   = simple("select 1")
		call    = messages{&pgproto3.FunctionCall{Function: 2026}} // pg_backend_pid
		flush   = messages{&pgproto3.Flush{}}
		sync    = messages{&pgproto3.Sync{}}
		copyIn  = extended("copy members from stdin")
		badRow  = messages{&pgproto3.CopyData{Data: []byte("too\tmany\n")}}
		copyEnd = messages{&pgproto3.CopyDone{}}
	)
	for _, c := range []struct {
		name string
		// The application sends before, awaits the error, and sends after.
		before, after []messages
		// ready counts the ReadyForQuery messages after the error.
		ready int
	}{
		{name: "a query before the error arrives", ready: 1,
			before: []messages{fail, query}, after: []messages{sync}},
		{name: "a query after the error arrives", ready: 1,
			before: []messages{fail, flush}, after: []messages{query, sync}},
		{name: "several queries and function calls", ready: 1,
			before: []messages{fail, query, call, flush}, after: []messages{call, query, flush, sync}},
		{name: "a savepoint around the statement, as in Ecto", ready: 2,
			before: []messages{simple("savepoint q"), fail, simple("release q")},
			after:  []messages{sync, simple("rollback to q")}},
		{name: "a pipeline with several Syncs", ready: 4,
			before: []messages{query, sync, fail, query, sync, query, fail, query, sync, sync}},
		{name: "an error in a simple query discards nothing", ready: 3,
			before: []messages{extended("select 1"), simple("select 1/0"), query},
			after:  []messages{query}},
		{name: "a COPY with a bad row", ready: 1,
			before: []messages{copyIn, sync, badRow}, after: []messages{copyEnd, query, sync}},
		{name: "a COPY that the application gives up", ready: 1,
			before: []messages{copyIn, sync, {&pgproto3.CopyFail{}}, query, sync}},
		{name: "a COPY that fails before its input", ready: 1,
			before: []messages{extended("copy own.names from stdin"), sync}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &setup{T: t, proxy: s.proxy, node: s.node}
			app := s.connect("begin", addBob, "savepoint s")
			s.send(app, slices.Concat(c.before...)...)
			receive[*pgproto3.ErrorResponse](s, app)
			s.send(app, slices.Concat(c.after...)...)
			s.awaitReady(app, c.ready)
			s.run(app, "rollback to s")
			s.expect(members, "ann bob")
			s.run(app, "rollback")
		})
	}
}

// The prepare method of asyncpg sends no Sync.
func TestReadCanFollowABarePrepare(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect("begin", addBob)
	s.send(app, &pgproto3.Parse{Query: members}, &pgproto3.Describe{ObjectType: 'S'},
		&pgproto3.Flush{})
	receive[*pgproto3.RowDescription](s, app)
	s.expect(members, "ann bob")

	s.send(app, &pgproto3.Bind{}, &pgproto3.Execute{}, &pgproto3.Sync{})
	if got := receive[*pgproto3.ReadyForQuery](s, app); got != "ann bob" {
		t.Errorf("the application gets %q", got)
	}
}

// The second write is outside of a transaction block. A savepoint would fail there, and undo it.
func TestReadAwaitsTheSyncOfAnExecute(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect("begin", addBob)
	const addEve = "insert into members values ('eve')"
	flush := messages{&pgproto3.Flush{}}
	s.send(app, slices.Concat(extended("commit"), extended(addEve), flush)...)
	receive[*pgproto3.CommandComplete](s, app)
	receive[*pgproto3.CommandComplete](s, app)
	s.expectError(4*time.Second, members, "its connection is busy")

	s.send(app, &pgproto3.Sync{})
	receive[*pgproto3.ReadyForQuery](s, app)
	s.expect(members, "ann bob eve")
}

// The Sync of a visit would end the discarding, and the server would run the application's query.
func TestReadAwaitsTheSyncAfterAnError(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect("begin", addBob, "savepoint s")
	s.send(app, extended("select 1/0")...)
	receive[*pgproto3.ErrorResponse](s, app)
	s.expectError(4*time.Second, members, "its connection is busy")

	s.send(app, &pgproto3.Query{String: "rollback"}, &pgproto3.Sync{})
	receive[*pgproto3.ReadyForQuery](s, app)
	s.run(app, "rollback to s")
	s.expect(members, "ann bob")
}
