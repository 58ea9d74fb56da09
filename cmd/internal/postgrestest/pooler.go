package postgrestest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// PoolerConfig returns the file of a PgBouncer in transaction mode, for one user. More settings may
// follow it.
func PoolerConfig(user string, serverPort int, port string) string {
	return fmt.Sprintf(`[databases]
* = host=127.0.0.1 port=%d user=%s password=%s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %s
unix_socket_dir =
auth_type = any
pool_mode = transaction
server_round_robin = 1
server_login_retry = 1
`, serverPort, user, Password, port)
}

// Pooler starts a PgBouncer in transaction mode that ends with the test, and returns its URL for a
// user of the database postgres. Its clients take turns on two connections. The program comes from
// PGBOUNCER or from Debian's package. Without it, Pooler skips the test.
func (s *Server) Pooler(tb testing.TB, user string) string {
	tb.Helper()
	program := findPooler(tb, "PGBOUNCER", "/usr/sbin/pgbouncer")
	pooler := reservePort(tb)
	config := PoolerConfig(user, s.Port, strconv.Itoa(pooler.Port)) + "default_pool_size = 2\n"
	if err := s.WriteFile("pgbouncer.ini", []byte(config)); err != nil {
		tb.Fatal(err)
	}
	return s.runPooler(tb, pooler.URL(user, "postgres"), program, "pgbouncer.ini")
}

// Pgpool starts a Pgpool-II that ends with the test, and returns its URL for a user and a database.
// Settings are lines of its file, in which this server is backend 0. The program comes from PGPOOL
// or from Debian's package. Without it, Pgpool skips the test.
func (s *Server) Pgpool(tb testing.TB, user, database string, settings ...string) string {
	tb.Helper()
	program := findPooler(tb, "PGPOOL", "/usr/sbin/pgpool")
	pooler := reservePort(tb)
	name := fmt.Sprint("pgpool", pooler.Port)
	config := fmt.Sprintf(`backend_clustering_mode = 'streaming_replication'
backend_hostname0 = '127.0.0.1'
backend_port0 = %d
backend_weight0 = 1
memqcache_total_size = 4MB
memqcache_max_num_cache = 10000
sr_check_user = 'postgres'
listen_addresses = '127.0.0.1'
port = %d
pcp_listen_addresses = ''
pcp_port = %[2]d
socket_dir = '%[3]s'
unix_socket_directories = '%[3]s'
pcp_socket_dir = '%[3]s/pg_stat_tmp'
logdir = '%[3]s'
pid_file_name = '%[3]s/%[4]s.pid'
pool_passwd = '%[4]s.passwd'
%[5]s
`, s.Port, pooler.Port, s.dir, name, strings.Join(settings, "\n"))
	err := errors.Join(
		s.WriteFile(name+".conf", []byte(config)),
		s.WriteFile(name+".passwd", []byte(user+":TEXT"+Password+"\n")))
	if err != nil {
		tb.Fatal(err)
	}
	return s.runPooler(tb, pooler.URL(user, database), program, "--dont-detach", "--discard-status",
		"--config-file", filepath.Join(s.dir, name+".conf"))
}

func findPooler(tb testing.TB, variable, usual string) string {
	tb.Helper()
	program, err := exec.LookPath(cmp.Or(os.Getenv(variable), usual))
	if err != nil {
		tb.Skipf("%v; install it, or set %s", err, variable) //nolint:forbidigo // optional
	}
	return program
}

// reservePort returns a server that has only a port and URLs.
func reservePort(tb testing.TB) *Server {
	tb.Helper()
	s := new(Server)
	tb.Cleanup(s.Close)
	if err := s.choosePort(); err != nil {
		tb.Fatal(err)
	}
	return s
}

// runPooler runs a program until the test ends. It returns the URL once that answers.
func (s *Server) runPooler(tb testing.TB, url, program string, args ...string) string {
	tb.Helper()
	var log bytes.Buffer
	cmd := exec.CommandContext(tb.Context(), program, args...)
	cmd.Dir = s.dir
	cmd.SysProcAttr = attributes()
	cmd.Stderr = &log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // ends its children too
	cmd.WaitDelay = 10 * time.Second
	if err := cmd.Start(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		_ = cmd.Wait()
		if tb.Failed() {
			tb.Logf("%s:\n%s", program, log.Bytes()[max(0, log.Len()-4000):])
		}
	})

	timeout := time.After(patience)
	for {
		conn, err := pgconn.Connect(tb.Context(), url)
		if err == nil {
			_ = conn.Close(tb.Context())
			return url
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-timeout:
			tb.Fatalf("%s does not answer: %v", program, err)
		}
	}
}
