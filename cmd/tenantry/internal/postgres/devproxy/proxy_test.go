package devproxy_test

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/devproxy"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

func TestServerChecksThePassword(t *testing.T) {
	t.Parallel()
	s := start(t)
	url := strings.Replace(s.url("postgres"), postgrestest.Password, "wrong", 1)
	if _, err := pgx.Connect(t.Context(), url); postgres.State(err) != "28P01" {
		t.Errorf("a wrong password gives %v", err)
	}
}

func TestNotificationsPass(t *testing.T) {
	t.Parallel()
	s := start(t)
	app := s.connect("listen news", "begin", addBob)
	s.connect("notify news, 'hello'")
	s.expect(members, "ann bob")
	s.run(app, "rollback")
	if got, err := app.WaitForNotification(t.Context()); err != nil || got.Payload != "hello" {
		t.Errorf("the application gets %v, %v", got, err)
	}
}

func TestOtherProtocolIsRefused(t *testing.T) {
	t.Parallel()
	s := startFor(t, nil, "postgres://app@127.0.0.1:"+redistest.FreePort(t))
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", s.proxy.Addr())
	hosttest.Must(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "POST / HTTP/1.1\r\n\r\n")
	hosttest.Must(t, err)
	if answer, _ := io.ReadAll(conn); len(answer) > 0 {
		t.Errorf("the proxy answers %q", answer)
	}
}

func TestServerIsDown(t *testing.T) {
	t.Parallel()
	s := startFor(t, nil, "postgres://app@127.0.0.1:"+redistest.FreePort(t))
	_, err := pgx.Connect(t.Context(), s.url("postgres"))
	if err == nil || !strings.Contains(err.Error(), "tenantry dev cannot reach PostgreSQL") {
		t.Errorf("the application gets %v", err)
	}
}

func TestProxyDoesNotLeadToItself(t *testing.T) {
	t.Parallel()
	port := redistest.FreePort(t)
	for _, host := range []string{"127.0.0.1", "localhost", "0.0.0.0"} {
		database := hosttest.Settings("postgres://app@" + host + ":" + port)
		_, err := devproxy.Listen(t.Context(), "127.0.0.1:"+port, database)
		if err == nil || !strings.Contains(err.Error(), "give the node the port of PostgreSQL") {
			t.Errorf("%s: %v", host, err)
		}
	}
}
