package postgrestest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// shared is nil without [Share].
var shared *pool //nolint:gochecknoglobals // all tests of a process share it

// Runner runs the tests of a package, as [testing.M] does.
type Runner interface{ Run() int }

// Share returns a runner whose tests share their servers. Call it in TestMain:
//
//	postgrestest.Share(m).Run()
//	goleak.VerifyTestMain(postgrestest.Share(m))
//
// [New] without settings then lends a running server to one test at a time. So parallel tests do
// not see each other's roles, sessions, or transactions. The test finds an empty database postgres,
// an empty log, and no roles or databases of earlier tests. Autovacuum stays away, as in the first
// seconds of a new server. Only IDs and the statistics of the whole server keep counting.
//
// The clients of a test must end with it, and must not change template1. All else is allowed. If a
// test stops the server, writes a file, or runs ALTER SYSTEM, the server ends with that test.
func Share(tests Runner) Runner { return ShareWith(tests, func(*Server) error { return nil }) }

// ShareWith is [Share] with a set-up, which runs once for each server of [New]. Its roles and its
// databases with IS_TEMPLATE stay from test to test. Tests must not change those databases.
func ShareWith(tests Runner, setUp func(*Server) error) Runner {
	return &pool{tests: tests, setUp: setUp}
}

// pool keeps the servers that no test uses at the moment.
type pool struct {
	tests Runner
	setUp func(*Server) error

	mu   sync.Mutex
	idle []*sharedServer
}

// Run runs the tests, and then closes the servers.
func (p *pool) Run() int {
	shared = p
	code := p.tests.Run()
	shared = nil
	for _, s := range p.idle {
		s.Close()
	}
	return code
}

// start returns a new server after the set-up. The caller must close it.
func (p *pool) start(tb testing.TB, settings ...string) *Server {
	tb.Helper()
	s := mustStart(tb, settings...)
	if err := p.setUp(s); err != nil {
		s.Close()
		tb.Fatal(err)
	}
	return s
}

// lend returns a server that comes back at the end of the test. One with settings ends then.
func (p *pool) lend(tb testing.TB, settings []string) *Server {
	tb.Helper()
	if len(settings) > 0 {
		own := p.start(tb, settings...)
		tb.Cleanup(own.Close)
		return own
	}
	s := p.take()
	if s == nil {
		s = &sharedServer{Server: p.start(tb)}
		if err := s.prepare(); err != nil {
			s.Close()
			tb.Fatal(err)
		}
	}
	tb.Cleanup(func() {
		if err := s.reset(); err != nil {
			tb.Logf("PostgreSQL ends with this test: %v", err)
			s.Close()
			return
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.idle = append(p.idle, s)
	})
	return s.Server
}

// take returns nil if no server is idle.
func (p *pool) take() *sharedServer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	s := p.idle[0]
	p.idle = p.idle[1:]
	return s
}

// sharedServer is a server that can return to its first state.
type sharedServer struct {
	*Server

	state    string // the first result of selectState
	lastRole string // the highest ID of a role that stays
}

// selectState describes the parts of a server that outlast its databases.
const selectState = `select concat(
	array(select s::text from pg_file_settings s order by 1),
	array(select s::text from pg_db_role_setting s order by 1),
	array(select r::text from pg_authid r order by 1),
	array(select m::text from pg_auth_members m order by 1),
	array(select datname from pg_database order by 1),
	array(select slot_name from pg_replication_slots order by 1),
	array(select spcname from pg_tablespace order by 1))`

// selectReset lists the statements that remove the databases of a test, and the roles above an ID.
const selectReset = `
	select format('drop database %%I with (force)', datname), 1 as step
	from pg_database where not datistemplate
	union all
	select format('drop role %%I', rolname), 2 from pg_roles where oid > %s
	union all
	select 'create database postgres template template0', 3
	where not exists (select from pg_database where datname = 'postgres' and datistemplate)
	order by step`

// prepare records the first state.
func (s *sharedServer) prepare() error {
	// A test could not override a setting on the command line.
	state, err := s.administer("alter system set autovacuum_naptime = '1d'",
		"select pg_reload_conf()", selectState)
	if err != nil {
		return err
	}
	lastRole, err := s.administer("select max(oid) from pg_roles")
	if err != nil {
		return err
	}
	s.state = state[0]
	s.lastRole = lastRole[0]
	s.hasNewFiles.Store(false)
	return s.clearLog()
}

// reset removes the traces of a test. After an error, no other test may get the server.
func (s *sharedServer) reset() error {
	if s.process == nil || s.hasNewFiles.Load() {
		return errors.New("the test has stopped it, or written a file")
	}
	steps, err := s.administer(`select pg_terminate_backend(pid) from pg_stat_activity
		where client_port is not null and pid <> pg_backend_pid()`, fmt.Sprintf(selectReset, s.lastRole))
	if err != nil {
		return err
	}
	state, err := s.administer(append(steps, selectState)...)
	if err != nil {
		return err
	}
	if state[0] != s.state {
		return errors.New("the test has changed more than its databases and roles")
	}
	return s.clearLog()
}

func (s *sharedServer) clearLog() error { return os.Truncate(filepath.Join(s.dir, "log"), 0) }

// administer runs each statement in its own transaction, outside of the databases of tests. It
// returns the first column of the last result.
func (s *sharedServer) administer(statements ...string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	conn, err := pgconn.Connect(ctx, s.URL("postgres", "template1"))
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	var column []string
	for _, sql := range statements {
		results, err := conn.Exec(ctx, sql).ReadAll()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", sql, err)
		}
		column = nil
		for _, row := range results[0].Rows {
			column = append(column, string(row[0]))
		}
	}
	return column, nil
}
