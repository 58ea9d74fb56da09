package postgrestest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// PoolerConfig returns the file of a PgBouncer in transaction mode, for one user of the database
// postgres. More settings may follow it.
func PoolerConfig(user string, serverPort int, port string) string {
	return fmt.Sprintf(`[databases]
postgres = host=127.0.0.1 port=%d user=%s password=%s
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
	program, err := exec.LookPath(cmp.Or(os.Getenv("PGBOUNCER"), "/usr/sbin/pgbouncer"))
	if err != nil {
		tb.Skip("PgBouncer is missing; install it, or set PGBOUNCER") //nolint:forbidigo // optional
	}
	pooler := new(Server) // only for its port and URL
	tb.Cleanup(pooler.Close)
	if err := pooler.choosePort(); err != nil {
		tb.Fatal(err)
	}
	config := PoolerConfig(user, s.Port, strconv.Itoa(pooler.Port)) + "default_pool_size = 2\n"
	if err := s.WriteFile("pgbouncer.ini", []byte(config)); err != nil {
		tb.Fatal(err)
	}
	cmd := exec.CommandContext(tb.Context(), program, "pgbouncer.ini")
	cmd.Dir = s.dir
	cmd.SysProcAttr = attributes()
	if err := cmd.Start(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = cmd.Wait() })

	url := pooler.URL(user, "postgres")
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
			tb.Fatalf("PgBouncer does not answer: %v", err)
		}
	}
}
