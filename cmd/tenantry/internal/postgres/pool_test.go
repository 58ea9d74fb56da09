package postgres_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error %v, want one with %q", err, want)
	}
}

func TestPool(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	hosttest.Must(t, server.Exec("postgres", "create role node login password 'new'"))

	t.Run("the password changes", func(t *testing.T) {
		var password atomic.Value
		password.Store("old")
		s := hosttest.Settings("")
		s.Source = func() (string, string, error) {
			return server.URL("node", "postgres"), password.Load().(string), nil
		}
		pool := hosttest.OpenWith(t, s)
		wantError(t, postgres.Explain(pool.Ping(t.Context())), "and its password")
		password.Store("new")
		hosttest.Must(t, pool.Ping(t.Context()))
	})
	t.Run("TLS", func(t *testing.T) {
		authority, stranger := tlstest.NewAuthority(t.TempDir()), tlstest.NewAuthority(t.TempDir())
		hosttest.ServeTLS(t, server, authority.Issue("127.0.0.1"))
		url := strings.Replace(server.URL("postgres", "postgres"), "disable", "verify-full", 1) +
			"&sslrootcert="
		hosttest.Must(t, hosttest.Open(t, url+authority.File).Ping(t.Context()))
		wantError(t, hosttest.Open(t, url+stranger.File).Ping(t.Context()), "unknown authority")
	})
	t.Run("a standby", func(t *testing.T) {
		standby, err := server.Standby()
		hosttest.Must(t, err)
		defer standby.Close()
		pool := hosttest.Open(t, standby.URL("postgres", "postgres"))
		if err := postgres.Explain(pool.Ping(t.Context())); !errors.Is(err, postgres.ErrStandby) {
			t.Errorf("error %v, want %v", err, postgres.ErrStandby)
		}
		both := fmt.Sprintf("postgres://postgres@127.0.0.1:%d,127.0.0.1:%d/postgres", standby.Port,
			server.Port)
		var port int
		either := hosttest.Open(t, both)
		hosttest.Must(t, either.QueryRow(t.Context(), "select inet_server_port()").Scan(&port))
		if port != server.Port {
			t.Errorf("connected to port %d, but the primary has %d", port, server.Port)
		}
		hosttest.Must(t, standby.Promote())
		hosttest.Must(t, pool.Ping(t.Context()))
	})
}

func TestParseURLHidesPassword(t *testing.T) {
	for url, want := range map[string]string{
		"host=db password=hunter2":                         "is not the URL of a database",
		"postgres://a:hunter2%zz@db/app":                   "is not a valid URL",
		"postgres://a:hunter2/x@db/app":                    "URL",
		"postgres://a:hunter2@db/app?sslmode=sure":         "sslmode is invalid",
		"postgres://a:hunter2@db/app?sslrootcert=/missing": "/missing",
		"postgres://a:hunter2@db/app?pool_max_conns=3":     "origin.postgres.connections",
	} {
		_, err := postgres.ParseURL(url)
		wantError(t, err, want)
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v shows the password", err)
		}
	}
}
