package postgrestest

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"go.uber.org/goleak"
)

type runnerFunc func()

func (f runnerFunc) Run() int {
	f()
	return 0
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectClosed(t *testing.T, s *Server) {
	t.Helper()
	if _, err := os.Stat(s.dir); s.process != nil || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the server in %s is left", s.dir)
	}
}

func TestSharedServerIsClean(t *testing.T) {
	defer goleak.VerifyNone(t)
	ctx := t.Context()
	servers := make(map[*Server]bool)
	var sessions []*pgconn.PgConn
	leaveTraces := func(t *testing.T) {
		s := New(t)
		servers[s] = true
		if strings.Contains(s.Log(), "a trace") {
			t.Error("the log has a line of an earlier test")
		}
		for _, session := range sessions {
			if session.Ping(ctx) == nil {
				t.Error("a session of an earlier test is open")
			}
		}
		must(t, s.Exec("postgres", `create role "an app" in role pg_monitor; create table members ();
			alter role "an app" set timezone = 'Asia/Tokyo'; do $$ begin raise log 'a trace'; end $$`))
		must(t, s.Exec("postgres", `create database other owner "an app"`))
		must(t, s.Exec("postgres", "alter database postgres set default_transaction_read_only = on"))
		for _, database := range []string{"postgres", "template1"} {
			session, err := pgconn.Connect(ctx, s.URL("postgres", database))
			must(t, err)
			sessions = append(sessions, session)
		}
	}
	Share(runnerFunc(func() {
		t.Run("first", leaveTraces)
		t.Run("second", leaveTraces)
	})).Run()
	if len(servers) > 1 {
		t.Error("each test has started a server")
	}
	for s := range servers {
		expectClosed(t, s)
	}
	for _, session := range sessions {
		_ = session.Close(ctx)
	}
}

func TestSetUpStays(t *testing.T) {
	setUps := 0
	setUp := func(s *Server) error {
		setUps++
		return errors.Join(
			s.Exec("postgres", "create role app"),
			s.Exec("postgres", "create database model is_template true"))
	}
	copyModel := func(t *testing.T) {
		must(t, New(t).Exec("postgres", "create database own owner app template model"))
	}
	ShareWith(runnerFunc(func() {
		t.Run("first", copyModel)
		t.Run("second", copyModel)
	}), setUp).Run()
	if setUps > 1 {
		t.Error("the set-up has run for each test")
	}
}

func TestServerHasOneTestAtATime(t *testing.T) {
	Share(runnerFunc(func() {
		t.Run("one server", func(t *testing.T) { New(t) })
		t.Run("two servers", func(t *testing.T) {
			first := New(t)
			if New(t) == first {
				t.Error("a server is lent twice")
			}
		})
	})).Run()
}

func TestChangedServerEndsWithItsTest(t *testing.T) {
	run := func(sql string) func(*Server) error {
		return func(s *Server) error { return s.Exec("postgres", sql) }
	}
	Share(runnerFunc(func() {
		for name, change := range map[string]func(*Server) error{
			"restart":              (*Server).Restart,
			"file":                 func(s *Server) error { return s.WriteFile("server.key", nil) },
			"setting of a server":  run("alter system set work_mem = '1MB'"),
			"setting of all roles": run("alter role all set work_mem = '1MB'"),
		} {
			var s *Server
			t.Run(name, func(t *testing.T) {
				s = New(t)
				must(t, change(s))
			})
			if s != nil { // not skipped
				expectClosed(t, s)
			}
		}
	})).Run()
}
