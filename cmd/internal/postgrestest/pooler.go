package postgrestest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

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
	err = s.WriteFile("pgbouncer.ini", fmt.Appendf(nil, `[databases]
postgres = host=127.0.0.1 port=%d user=%s password=%s pool_size=2
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = any
pool_mode = transaction
server_round_robin = 1
`, s.Port, user, Password, pooler.Port))
	if err != nil {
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
