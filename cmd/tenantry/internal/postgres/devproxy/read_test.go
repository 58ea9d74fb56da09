package devproxy_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

const (
	addBob = "insert into members values ('bob')"
	// quietWrite has the tag SELECT.
	quietWrite = "with added as (insert into members values ('eve') returning 1) select from added"
)

func TestNodeSeesWhatTheTestSees(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect()
	// frame is the state at a savepoint.
	type frame = map[string]bool
	rapid.Check(t, func(t *rapid.T) {
		s.run(app, "rollback", "delete from members")
		stack := []frame{{}} // the commits, the transaction, and each savepoint
		exec := func(sql string) {
			mode := rapid.SampledFrom([]pgx.QueryExecMode{
				pgx.QueryExecModeCacheStatement, pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol,
			}).Draw(t, "mode")
			rows, _ := app.Query(t.Context(), sql, mode)
			rows.Close()
			if rows.Err() != nil {
				t.Fatalf("%s: %v", sql, rows.Err())
			}
		}
		top := func() frame { return stack[len(stack)-1] }
		names := rapid.SampledFrom([]string{"a", "b", "c"})
		t.Repeat(map[string]func(*rapid.T){
			"nest": func(*rapid.T) {
				exec([]string{"begin", "savepoint s"}[min(len(stack)-1, 1)])
				stack = append(stack, maps.Clone(top()))
			},
			"end": func(t *rapid.T) {
				keeps := rapid.Bool().Draw(t, "keeps")
				switch {
				case len(stack) == 1:
					return
				case len(stack) == 2 && keeps:
					exec("commit")
				case len(stack) == 2:
					exec("rollback")
				case keeps:
					exec("release s")
				default:
					exec("rollback to s")
					exec("release s")
				}
				if keeps {
					stack[len(stack)-2] = top()
				}
				stack = stack[:len(stack)-1]
			},
			"add": func(t *rapid.T) {
				name := names.Draw(t, "name")
				form := rapid.SampledFrom([]string{"%s", "with x as (%s) select"}).Draw(t, "form")
				exec(fmt.Sprintf(form, "insert into members values ('"+name+"') on conflict do nothing"))
				top()[name] = true
			},
			"remove": func(t *rapid.T) {
				name := names.Draw(t, "name")
				exec("delete from members where name = '" + name + "'")
				delete(top(), name)
			},
			"failing read": func(t *rapid.T) {
				if _, err := s.read(time.Minute, "select 1/0"); postgres.State(err) != "22012" {
					t.Fatalf("a division by zero gives %v", err)
				}
			},
			"read": func(t *rapid.T) {
				want := strings.Join(slices.Sorted(maps.Keys(top())), " ")
				if got, err := s.read(time.Minute, members); got != want || err != nil {
					t.Fatalf("the node reads %q, %v; want %q", got, err, want)
				}
			},
		})
	})
}

func TestChoiceOfTheTransaction(t *testing.T) {
	t.Parallel()
	s := start(t)
	const fail = "select 1/0"
	for _, c := range []struct {
		name        string
		connections [][]string
		want, error string
	}{
		{name: "none", want: "ann"},
		{name: "a writer beside readers", want: "ann bob", connections: [][]string{
			{"begin", "select 1"}, {"begin"}, {"begin", "delete from members where false"},
			{"begin", addBob}, {"begin", "select 1", fail},
		}},
		{name: "a write that looks like a read", want: "ann eve", connections: [][]string{
			{"begin", "select 1"}, {"begin", quietWrite},
		}},
		{name: "two writers", error: "cannot tell which transaction", connections: [][]string{
			{"begin", addBob}, {"begin", "delete from members"},
		}},
		{name: "a quiet second writer", error: "cannot tell which", connections: [][]string{
			{"begin", quietWrite}, {"begin", addBob},
		}},
		{name: "a failed writer", error: "it has failed; roll it back", connections: [][]string{
			{"begin", "delete from members", fail},
		}},
		{name: "a recovered writer", want: "ann bob", connections: [][]string{
			{"begin", addBob, "savepoint s", "delete from members", fail, "rollback to s"},
		}},
		{name: "a failed reader", want: "ann", connections: [][]string{{"begin", "select 1", fail}}},
		{name: "a temporary table", want: "ann bob", connections: [][]string{
			{"begin", addBob, "create temporary table members (name text)"},
		}},
		{name: "a failure before any work", want: "ann", connections: [][]string{{"begin", fail}}},
		{name: "a chain", want: "ann", connections: [][]string{
			{"begin", addBob, "rollback and chain"},
		}},
		{name: "a table that only the test has", want: "zoe", connections: [][]string{
			{"begin", "alter table members add age int", "truncate members", "insert into members " +
				"values ('zoe', 1)"},
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &setup{T: t, proxy: s.proxy, node: s.node}
			for _, statements := range c.connections {
				app := s.connect()
				defer s.run(app, "rollback")
				for _, sql := range statements {
					if _, err := app.Exec(t.Context(), sql); (err != nil) != (sql == fail) {
						t.Fatalf("%s: %v", sql, err)
					}
				}
			}
			if c.error != "" {
				s.expectError(time.Minute, members, c.error)
			} else {
				s.expect(members, c.want)
			}
		})
	}
}

func TestOldSnapshotOfAReaderHidesNoCommit(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.connect("begin isolation level repeatable read", members)
	s.connect(addBob)
	s.expect(members, "ann bob")
}

func TestOtherDatabaseDoesNotCount(t *testing.T) {
	t.Parallel()
	s := start(t)
	admin := s.connect("create database other")
	other, err := pgx.Connect(t.Context(), s.url("other"))
	hosttest.Must(t, err)
	s.run(other, "begin", "create table members (name text)")
	s.expect(members, "ann")
	hosttest.Must(t, other.Close(t.Context()))
	s.run(admin, "drop database other") // it fails if the proxy has kept a connection
}

func TestLostConnectionEndsItsTransaction(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect("begin", addBob)
	s.expect(members, "ann bob")
	hosttest.Must(t, app.Close(t.Context()))
	hosttest.Must(t, s.server.Exec("postgres", addBob+"; delete from members")) // awaits the rollback
	s.expect(members, "")
}

func TestBusyConnection(t *testing.T) {
	t.Parallel()
	s := start(t)
	sleep := func(app *pgx.Conn) (wake func()) {
		var sleeper sync.WaitGroup
		sleeper.Go(func() {
			_, err := app.Exec(t.Context(), "select pg_sleep(600)")
			if !postgres.IsCanceled(err) {
				t.Errorf("the sleep ends with %v", err)
			}
		})
		s.awaitSleep()
		return func() {
			hosttest.Must(t, app.PgConn().CancelRequest(t.Context()))
			sleeper.Wait()
		}
	}
	reader := s.connect("begin", "select 1")
	wake := sleep(reader)
	s.expect(members, "ann")
	writer := s.connect("begin", addBob, "savepoint s")
	s.expect(members, "ann bob")
	wake()

	s.run(reader, "rollback", "begin", quietWrite)
	wake = sleep(reader)
	s.expectError(4*time.Second, members, "its connection is busy") // and not only the other writer
	wake()
	s.run(reader, "rollback")

	wake = sleep(writer)
	s.expectError(4*time.Second, members, "its connection is busy")
	wake()
	s.run(writer, "rollback to s")

	// A short request only delays the read.
	s.send(writer, &pgproto3.Query{String: "select pg_sleep(0.3); delete from members"})
	hosttest.Must(t, s.server.Exec("postgres", `do $$ begin
		while not exists (select from pg_stat_activity where query like 'select pg_sleep(0.3)%') loop
			perform pg_stat_clear_snapshot();
		end loop; end $$`))
	s.expect(members, "")
	receive[*pgproto3.ReadyForQuery](s, writer)
}

func TestReadCannotHarmTheTransaction(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect("begin", addBob)
	s.expectError(time.Minute, "select nothing from members", "does not exist")
	s.expectError(time.Minute, "delete from members returning name", "read-only")
	s.expectError(time.Minute, "select name from members for update", "read-only")
	s.expect(members, "ann bob")

	// The server's timeout, or the reader's, hits each step of a visit.
	for timeout := time.Duration(0); timeout < 30*time.Millisecond; timeout += 300 * time.Microsecond {
		if _, err := s.read(timeout, "select pg_sleep(1)"); err == nil {
			t.Fatalf("no error after %s", timeout)
		}
		s.run(app, "update members set name = name")
	}

	enough := errors.New("enough")
	err := s.node.Step(t.Context(), func(ctx context.Context, conn *pgconn.PgConn) error {
		const long = "select repeat('x', 1000) from generate_series(1, 10000)"
		return postgres.Select(ctx, conn, long, nil, func([][]byte) error { return enough })
	})
	if !errors.Is(err, enough) {
		t.Errorf("a read that gives up ends with %v", err)
	}

	s.run(app, "commit")
	s.expect(members, "ann bob")
}

func TestReadLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	s := start(t)
	cfg, err := pgx.ParseConfig(s.url("postgres"))
	hosttest.Must(t, err)
	cfg.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { t.Errorf("notice: %s", n.Message) }
	app, err := pgx.ConnectConfig(t.Context(), cfg)
	hosttest.Must(t, err)
	s.run(app, "begin", "insert into members values ('Zoë')", "create schema own",
		`create function own.noisy() returns int language plpgsql as $$ begin
			raise warning 'of the node';
			perform set_config('work_mem', '1MB', false), count(*) from pg_tables;
			return 1;
		end $$`,
		"set search_path = own", "set local timezone = 'Asia/Tokyo'", "set role app",
		"set client_encoding = 'LATIN1'", "declare kept cursor for select 1")
	const state = `select concat_ws(' ', current_setting('role'),
		(select string_agg(name || '=' || setting, ' ') from pg_settings where source = 'session'),
		current_setting('transaction_read_only'), current_setting('lock_timeout'),
		(select count(*) from pg_prepared_statements), (select string_agg(name, ' ') from pg_cursors),
		(select count(*) from pg_locks where pid = pg_backend_pid()
			and relation = 'pg_tables'::regclass))`
	before := s.value(app, state)

	s.expect(members, "Zoë ann")
	s.expect("select own.noisy()", "1")
	s.expectError(time.Minute, "select 1/(own.noisy() - 1)", "division by zero")
	s.expect("select current_setting('role') || ' ' || (current_setting('timezone') = 'Asia/Tokyo')",
		"none false")

	if after := s.value(app, state); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	if got := app.PgConn().ParameterStatus("client_encoding"); got != "LATIN1" {
		t.Errorf("the driver believes the encoding to be %s", got)
	}
	if _, err := app.Exec(t.Context(), "release tenantry_dev_visit"); err == nil {
		t.Error("the savepoint remains")
	}
}

func TestReadHasTheSettingsOfTheNode(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.connect(`create schema "it's"`, `create table "it's".members as select 'zoe' as name`)
	s = startFor(t, s.server, s.server.URL("app", "postgres")+
		"&search_path=%22it's%22&app.region=eu&options=-c%20app.tier%3Dgold%20--app.mode%3Dtest")
	s.connect("begin", `insert into "it's".members values ('yan')`, "set app.region = 'us'")
	s.expect(members, "yan zoe")
	s.expect("select string_agg(current_setting('app.' || name), ' ') "+
		"from unnest('{region,tier,mode}'::text[]) name", "eu gold test")
}

// A test ends a plan at the present moment, which is later than the start of its transaction.
func TestClockRunsDuringATest(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.connect("begin", "alter table members add ends timestamptz", "select pg_sleep(0.01)",
		"update members set ends = clock_timestamp() - interval '1 millisecond'")
	for _, clock := range []string{
		"now()", "NOW ( )", "current_timestamp", "current_timestamp(3)", "localtimestamp",
		"transaction_timestamp()", "(select t.now from (select now()) t)",
		"to_timestamp(extract(epoch from now()))",
	} {
		s.expect("select ends < "+clock+" from members group by ends < "+clock, "t")
	}
	s.expect("select 'now()' || pg_typeof(localtimestamp(0))", "now()timestamp without time zone")
}

func TestIsolationCanFollowARead(t *testing.T) {
	t.Parallel()
	s := start(t)
	for _, sql := range []string{
		"set local work_mem = '1MB'", "lock members in share mode", "listen news",
		addBob + "; rollback and chain", "select 1; rollback; begin",
	} {
		app := s.connect("begin", sql)
		s.expect(members, "ann")
		s.run(app, "set transaction isolation level serializable", addBob)
		s.expect(members, "ann bob")
		s.run(app, "rollback")
	}
}

func TestUnnamedStatementAndPortalSurvive(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect("begin")
	// The write ends with PortalSuspended, and not with its tag.
	s.send(app, &pgproto3.Parse{Query: "insert into members values ('x'), ('y') on conflict (name) " +
		"do update set name = excluded.name returning name"},
		&pgproto3.Bind{}, &pgproto3.Execute{MaxRows: 1}, &pgproto3.Sync{})
	first := receive[*pgproto3.ReadyForQuery](s, app)
	s.expect(members, "ann x y")

	s.send(app, &pgproto3.Execute{}, &pgproto3.Bind{}, &pgproto3.Execute{}, &pgproto3.Sync{})
	if got := first + " " + receive[*pgproto3.ReadyForQuery](s, app); got != "x y x y" {
		t.Errorf("the application gets %q", got)
	}
}

func TestCopy(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect("begin")
	_, err := app.CopyFrom(t.Context(), pgx.Identifier{"members"}, []string{"name"},
		pgx.CopyFromRows([][]any{{"bob"}}))
	hosttest.Must(t, err)
	s.expect(members, "ann bob")

	// As libpq does it with parameters. The server ignores the first Sync.
	begin := []pgproto3.FrontendMessage{
		&pgproto3.Parse{Query: "copy members from stdin"}, &pgproto3.Bind{}, &pgproto3.Execute{},
		&pgproto3.Sync{},
	}
	end := func(name string) []pgproto3.FrontendMessage {
		return []pgproto3.FrontendMessage{
			&pgproto3.CopyData{Data: []byte(name + "\n")}, &pgproto3.CopyDone{}, &pgproto3.Sync{},
		}
	}
	s.send(app, begin...)
	receive[*pgproto3.CopyInResponse](s, app)
	s.expectError(4*time.Second, members, "its connection is busy")
	s.send(app, end("cy")...)
	receive[*pgproto3.ReadyForQuery](s, app)
	s.expect(members, "ann bob cy")

	s.send(app, append(begin, end("di")...)...)
	receive[*pgproto3.ReadyForQuery](s, app)
	s.expect(members, "ann bob cy di")

	s.run(app, "savepoint s")
	bad := strings.NewReader(strings.Repeat("too\tmany\n", 100_000))
	if _, err := app.PgConn().CopyFrom(t.Context(), bad, "copy members from stdin"); err == nil {
		t.Fatal("bad rows pass")
	}
	s.run(app, "rollback to s")
	s.expect(members, "ann bob cy di")

	var out strings.Builder
	_, err = app.PgConn().CopyTo(t.Context(), &out, "copy (select repeat('x', 3000000)) to stdout")
	if err != nil || out.Len() != 3_000_001 {
		t.Errorf("%d bytes, %v", out.Len(), err)
	}
}

func TestReadsAndRequestsTakeTurns(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect("begin", addBob)
	var readers sync.WaitGroup
	defer readers.Wait()
	for range 4 {
		readers.Go(func() {
			for range 25 {
				if got, err := s.read(time.Minute, members); got != "ann bob" || err != nil {
					t.Errorf("the node reads %q, %v", got, err)
				}
			}
		})
	}
	for range 100 {
		batch := new(pgx.Batch)
		batch.Queue("delete from members where name = $1", "bob")
		batch.Queue("insert into members values ($1)", "bob")
		hosttest.Must(t, app.SendBatch(t.Context(), batch).Close())
	}
}

func TestCancelSparesARead(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect("begin", addBob)
	var reader sync.WaitGroup
	defer reader.Wait()
	reader.Go(func() {
		if _, err := s.read(time.Minute, "select pg_sleep(2)"); err != nil {
			t.Errorf("the read ends with %v", err)
		}
	})
	s.awaitSleep()
	hosttest.Must(t, app.PgConn().CancelRequest(t.Context()))
}

func TestBehindAPooler(t *testing.T) {
	t.Parallel()
	s := start(t)
	s = startFor(t, s.server, s.server.Pooler(t, "app"))
	app := s.connect("begin isolation level repeatable read", members)
	hosttest.Must(t, s.server.Exec("postgres", addBob))
	s.expect(members, "ann bob") // the reader does not count
	s.run(app, "rollback", "delete from members where name = 'bob'", "begin", addBob)
	s.expect(members, "ann bob")
	s.expectError(time.Minute, "select 1/0", "division by zero")
	s.run(app, "rollback")
	s.expect(members, "ann")
}
