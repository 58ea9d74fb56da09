package devproxy_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/devproxy"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

func TestMain(m *testing.M) { postgrestest.Share(m).Run() }

// schema has the role of the application, which logs in with SCRAM, and one committed member.
const schema = `
	create role app login createdb password '` + postgrestest.Password + `';
	create table members (name text primary key);
	alter table members owner to app;
	grant create on database postgres to app;
	insert into members values ('ann')`

// setup is a proxy and the database of its node.
type setup struct {
	*testing.T
	server *postgrestest.Server
	proxy  *devproxy.Proxy
	node   *postgres.Database
	// otherDatabases gets the calls of OnOtherDatabase.
	otherDatabases chan string
}

func start(t *testing.T) *setup {
	t.Helper()
	server := postgrestest.New(t)
	hosttest.Must(t, server.Exec("postgres", schema))
	return startFor(t, server, server.URL("app", "postgres"))
}

// startFor starts a proxy for a node with that URL.
func startFor(t *testing.T, server *postgrestest.Server, url string) *setup {
	t.Helper()
	proxy, err := devproxy.Listen(t.Context(), "127.0.0.1:0", hosttest.Settings(url))
	hosttest.Must(t, err)
	others := make(chan string, 100)
	proxy.OnOtherDatabase = func(written, read string) { others <- written + ", not " + read }
	var running sync.WaitGroup
	running.Go(func() { proxy.Run(t.Context()) })
	t.Cleanup(running.Wait)
	node := &postgres.Database{Pool: hosttest.Open(t, url), Detour: proxy.Read}
	return &setup{T: t, server: server, proxy: proxy, node: node, otherDatabases: others}
}

func (s *setup) url(database string) string {
	return fmt.Sprintf("postgres://app:%s@%s/%s", postgrestest.Password, s.proxy.Addr(), database)
}

// connect opens a connection of the application, and runs statements on it.
func (s *setup) connect(statements ...string) *pgx.Conn {
	s.Helper()
	conn, err := pgx.Connect(s.Context(), s.url("postgres"))
	hosttest.Must(s.T, err)
	s.Cleanup(func() { _ = conn.Close(context.Background()) })
	s.run(conn, statements...)
	return conn
}

func (s *setup) run(conn *pgx.Conn, statements ...string) {
	s.Helper()
	for _, sql := range statements {
		if _, err := conn.Exec(s.Context(), sql); err != nil {
			s.Fatalf("%s: %v", sql, err)
		}
	}
}

// value returns the result of a query of the application.
func (s *setup) value(conn *pgx.Conn, sql string) (text string) {
	s.Helper()
	hosttest.Must(s.T, conn.QueryRow(s.Context(), sql, pgx.QueryExecModeExec).Scan(&text))
	return text
}

const members = "select coalesce(string_agg(name, ' ' order by name), '') from members"

// read returns the result of a query of the node.
func (s *setup) read(timeout time.Duration, sql string) (text string, _ error) {
	ctx, cancel := context.WithTimeout(s.Context(), timeout)
	defer cancel()
	err := s.node.Step(ctx, func(ctx context.Context, conn *pgconn.PgConn) error {
		return postgres.Select(ctx, conn, sql, nil, func(row [][]byte) error {
			text = string(row[0])
			return nil
		})
	})
	return text, err
}

func (s *setup) expect(sql, want string) {
	s.Helper()
	if got, err := s.read(time.Minute, sql); got != want || err != nil {
		s.Fatalf("the node reads %q, %v; want %q", got, err, want)
	}
}

func (s *setup) expectError(timeout time.Duration, sql, want string) {
	s.Helper()
	if got, err := s.read(timeout, sql); err == nil || !strings.Contains(err.Error(), want) {
		s.Fatalf("the node reads %q, %v; want the error %q", got, err, want)
	}
}

// send sends messages as they are, which pgx would not.
func (s *setup) send(conn *pgx.Conn, messages ...pgproto3.FrontendMessage) {
	s.Helper()
	for _, m := range messages {
		conn.PgConn().Frontend().Send(m)
	}
	hosttest.Must(s.T, conn.PgConn().Frontend().Flush())
}

// receive returns the first column of the rows before the next message of a type.
func receive[Last pgproto3.BackendMessage](s *setup, conn *pgx.Conn) string {
	s.Helper()
	var rows []string
	for {
		message, err := conn.PgConn().ReceiveMessage(s.Context())
		hosttest.Must(s.T, err)
		if _, isLast := message.(Last); isLast {
			return strings.Join(rows, " ")
		}
		switch m := message.(type) {
		case *pgproto3.DataRow:
			rows = append(rows, string(m.Values[0]))
		case *pgproto3.ErrorResponse:
			s.Fatal(m.Message)
		}
	}
}

// awaitSleep waits until a statement of the application runs pg_sleep.
func (s *setup) awaitSleep() {
	s.Helper()
	hosttest.Must(s.T, s.server.Exec("postgres", `do $$ begin
		while not exists (select from pg_stat_activity where wait_event = 'PgSleep'
			and pid <> pg_backend_pid()) loop
			perform pg_sleep(0.01), pg_stat_clear_snapshot();
		end loop; end $$`))
}
