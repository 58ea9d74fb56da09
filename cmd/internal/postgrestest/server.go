// Package postgrestest runs real PostgreSQL servers on loopback, for tests, benchmarks, and chaos.
//
// The programs come from the folder in POSTGRES_BIN, from the PATH, or from Debian's package.
// Without them, [New] skips its test, unless REQUIRE_POSTGRES is set. PostgreSQL refuses to run as
// root, so root runs it as the user nobody.
//
// The user postgres needs no password. All other users need theirs. The methods that start or stop
// a [Server] must not overlap.
package postgrestest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/internal/portlock"
)

// Password is the password in the URLs of all users but postgres.
const Password = "secret-of-tests"

// HashedPassword can replace [Password] in "create role". It has one round of SCRAM and not 4,096,
// which a client would compute for each connection.
const HashedPassword = "SCRAM-SHA-256$1:c2FsdC1vZi10ZXN0cy0xNg==$" +
	"LVkz1gT+HwT2uIGfZjJwChdhYN8CRyZEL/L8jiOHmq8=:2zDyRZLFr8qJQp5b3lU1TmOT2AKfrJIXnamq+guaLZA="

// patience limits each step. It allows for a starved machine.
const patience = 2 * time.Minute

// ErrNotInstalled means that the programs of PostgreSQL are missing.
var ErrNotInstalled = errors.New("PostgreSQL is not installed; install it, or set POSTGRES_BIN")

// Server is a PostgreSQL server with its own data.
type Server struct {
	// Port stays the same across restarts.
	Port int

	bin, dir string
	settings []string
	process  *os.Process
	exited   chan struct{}
	releases []func() // of the reserved ports

	hasNewFiles atomic.Bool // also after a restart, which writes a new log
}

// New starts a server that ends with the test. Settings have the form name=value. Without
// settings, the tests of a package can [Share] their servers.
func New(tb testing.TB, settings ...string) *Server {
	tb.Helper()
	if shared != nil {
		return shared.lend(tb, settings)
	}
	s := mustStart(tb, settings...)
	tb.Cleanup(s.Close)
	return s
}

func mustStart(tb testing.TB, settings ...string) *Server {
	tb.Helper()
	s, err := Start(settings...)
	if errors.Is(err, ErrNotInstalled) && os.Getenv("REQUIRE_POSTGRES") == "" {
		tb.Skip(err) //nolint:forbidigo // make test needs no PostgreSQL, and CI requires it
	}
	if err != nil {
		tb.Fatal(err)
	}
	return s
}

// Start is [New] outside of tests. The caller must close the server.
func Start(settings ...string) (*Server, error) { return StartFrom("", settings...) }

// StartFrom is [Start] with the programs of a folder. Without one, it finds them as usual.
func StartFrom(folder string, settings ...string) (*Server, error) {
	bin, err := findPrograms(folder)
	if err != nil {
		return nil, err
	}
	return create(bin, settings, (*Server).initialize)
}

// Standby starts a server that replicates this one. The caller must close it.
func (s *Server) Standby() (*Server, error) {
	return create(s.bin, s.settings, func(standby *Server) error {
		return standby.run("pg_basebackup", "--pgdata", standby.dir, "--dbname",
			s.URL("postgres", "postgres"), "--write-recovery-conf", "--checkpoint", "fast", "--no-sync")
	})
}

// Promote turns a standby into a primary.
func (s *Server) Promote() error { return s.Exec("postgres", "select pg_promote()") }

func findPrograms(folder string) (string, error) {
	if bin := cmp.Or(folder, os.Getenv("POSTGRES_BIN")); bin != "" {
		return filepath.Abs(bin)
	}
	if path, err := exec.LookPath("initdb"); err == nil {
		path, err = filepath.EvalSymlinks(path)
		return filepath.Dir(path), err
	}
	found, _ := filepath.Glob("/usr/lib/postgresql/[1-9][0-9]/bin/initdb")
	if len(found) == 0 {
		return "", ErrNotInstalled
	}
	return filepath.Dir(found[len(found)-1]), nil
}

// create starts a server in a new folder, which fill gives its data.
func create(bin string, settings []string, fill func(*Server) error) (_ *Server, err error) {
	s := &Server{bin: bin, settings: settings}
	if s.dir, err = os.MkdirTemp("", "postgres"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	if err := giveAway(s.dir); err != nil {
		return nil, err
	}
	if err := fill(s); err != nil {
		return nil, err
	}
	for range 3 { // another program may take the port first
		if err = s.choosePort(); err != nil {
			return nil, err
		}
		if err = s.Restart(); err == nil {
			return s, nil
		}
	}
	return nil, err
}

// choosePort reserves a free port until Close. The kernel gives no such port to a connection or to
// another listener, so it stays free while the server is down. Package redistest and the tests of
// the demo use lower ones.
func (s *Server) choosePort() error {
	const first, count = 31500, 1250
	port, release, err := portlock.Reserve(first, count)
	if err != nil {
		return err
	}
	s.Port = port
	s.releases = append(s.releases, release)
	return nil
}

// Program returns the path of a program of this server's version, such as psql.
func (s *Server) Program(name string) string { return filepath.Join(s.bin, name) }

func (s *Server) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, s.Program(name), args...)
	cmd.Dir, cmd.SysProcAttr = s.dir, attributes()
	return cmd
}

func (s *Server) run(name string, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if out, err := s.command(ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, out)
	}
	return nil
}

// WriteFile writes a file that only the server can read, such as its server.key.
func (s *Server) WriteFile(name string, data []byte) error {
	s.hasNewFiles.Store(true)
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		return err
	}
	return giveAway(path)
}

// Restart stops the server if it runs, starts it, and waits until it accepts connections.
func (s *Server) Restart() error {
	s.Stop()
	if err := s.WriteFile("log", nil); err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer log.Close()
	args := []string{"-D", s.dir, "-h", "127.0.0.1", "-p", strconv.Itoa(s.Port), "-k", "", "-F"}
	for _, setting := range s.settings {
		args = append(args, "-c", setting)
	}
	cmd := s.command(context.Background(), "postgres", args...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	s.process, s.exited = cmd.Process, exited
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()

	timeout := time.After(patience)
	for {
		err := s.Exec("postgres", "")
		if err == nil {
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-exited:
			return fmt.Errorf("postgres has ended:\n%s", s.Log())
		case <-timeout:
			return fmt.Errorf("postgres does not answer: %w\n%s", err, s.Log())
		}
	}
}

// Log returns the server's log since its last start.
func (s *Server) Log() string {
	text, _ := os.ReadFile(filepath.Join(s.dir, "log"))
	return string(text)
}

// Stop ends the server without a checkpoint, as a crash does. Committed data stays.
func (s *Server) Stop() { s.end(syscall.SIGQUIT) }

// Shutdown ends the server as "pg_ctl stop" does. Unlogged tables keep their rows.
func (s *Server) Shutdown() { s.end(syscall.SIGINT) }

func (s *Server) end(signal syscall.Signal) {
	if s.process != nil {
		_ = s.process.Signal(signal)
		<-s.exited
		s.process = nil
	}
}

// Freeze pauses all processes of the server while a function runs. Old and new connections hang.
func (s *Server) Freeze(meanwhile func()) error {
	if err := s.process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	defer s.process.Signal(syscall.SIGCONT)
	// Each child has a process group of its own, so no single signal reaches all.
	children, err := s.Children()
	if err != nil {
		return err
	}
	for _, pid := range children {
		_ = syscall.Kill(pid, syscall.SIGSTOP)
		defer syscall.Kill(pid, syscall.SIGCONT)
	}
	meanwhile()
	return nil
}

// PID returns the ID of the running server's first process.
func (s *Server) PID() int { return s.process.Pid }

// Children returns the IDs of its other processes.
func (s *Server) Children() (pids []int, _ error) {
	children, err := exec.Command("pgrep", "-P", strconv.Itoa(s.PID())).Output()
	if err != nil {
		return nil, fmt.Errorf("pgrep: %w", err)
	}
	for child := range strings.FieldsSeq(string(children)) {
		pid, err := strconv.Atoi(child)
		if err != nil {
			return nil, fmt.Errorf("pgrep: %w", err)
		}
		pids = append(pids, pid)
	}
	return pids, nil
}

// Close stops the server and removes its data.
func (s *Server) Close() {
	s.Stop()
	for _, release := range s.releases {
		release()
	}
	_ = os.RemoveAll(s.dir)
}

// URL returns the URL of a database for a user.
func (s *Server) URL(user, database string) string {
	if user != "postgres" {
		user += ":" + Password
	}
	return fmt.Sprintf("postgres://%s@127.0.0.1:%d/%s?sslmode=disable", user, s.Port, database)
}

// Exec runs statements in a database as the user postgres, in one transaction.
func (s *Server) Exec(database, sql string) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	conn, err := pgconn.Connect(ctx, s.URL("postgres", database))
	if err != nil {
		return err
	}
	return errors.Join(conn.Exec(ctx, sql).Close(), conn.Close(ctx))
}
