package postgres_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

func TestParametersOfNodePostgresConnect(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	address := fmt.Sprintf("postgres://postgres@127.0.0.1:%d/postgres?", server.Port)
	open := func(parameters string) *postgres.Pool {
		return hosttest.OpenWith(t, hosttest.Settings(address+parameters))
	}
	wantError(t, open("sslmode=no-verify").Ping(t.Context()), "refused TLS")

	hosttest.ServeTLS(t, server, tlstest.NewAuthority(t.TempDir()).Issue("db.invalid"))
	for _, parameters := range []string{
		"sslmode=no-verify", "uselibpqcompat=true&sslmode=require", "uselibpqcompat=false",
	} {
		const sql = "select ssl from pg_stat_ssl where pid = pg_backend_pid()"
		var isEncrypted bool
		err := open(parameters).QueryRow(t.Context(), sql).Scan(&isEncrypted)
		if err != nil || !isEncrypted {
			t.Errorf("%s: encrypted %t, error %v", parameters, isEncrypted, err)
		}
	}
}

func TestPoolOpensWithNoVerifyInTheVariable(t *testing.T) {
	t.Setenv("PGHOST", "db") // the default may be a socket, which ignores the mode
	t.Setenv("PGSSLMODE", "no-verify")
	pool := hosttest.OpenWith(t, hosttest.Settings("postgres://a@db/app"))
	conn := pool.Config().ConnConfig
	if conn.TLSConfig == nil || len(conn.Fallbacks) > 0 {
		t.Error("the pool may connect without TLS")
	}
}

// modeOf names the sslmode that a URL of one host has in effect.
func modeOf(text string) string {
	conn, err := postgres.ParseURL(text)
	switch {
	case err != nil:
		return "an error"
	case conn.TLSConfig == nil:
		return "disable"
	case len(conn.Fallbacks) > 0:
		return "prefer"
	case conn.TLSConfig.InsecureSkipVerify:
		return "require"
	}
	return "verify-full"
}

func TestNoVerifyMeansRequire(t *testing.T) {
	for _, tt := range []struct{ variable, url, want string }{
		{"", "db/app?sslmode=no-verify", "require"},
		{"", "db?sslmode=no-verify&", "require"},
		{"", "db/app?application_name=a@b&sslmode=no%2Dverify&connect_timeout=1", "require"},
		{"", "db/app?sslmode=disable&sslmode=no-verify", "require"},
		{"", "db/app?sslmode=no-verify&sslmode=verify-full", "verify-full"},
		{"", "db/app?sslmode=no-verify&sslaccept=strict", "verify-full"},
		{"", "a:b?sslmode=no-verify&@db/app", "prefer"},
		{"", "db/app?sslmode=no-verification", "an error"},
		{"verify-full", "db/app?sslmode=no-verify", "require"},
		{"no-verify", "", "require"},
		{"no-verify", "a:b?c@db/app", "require"},
		{"no-verify", "db/app?", "require"},
		{"no-verify", "db/app?uselibpqcompat=true", "require"},
		{"no-verify", "db/app?sslmode=verify-full", "verify-full"},
		{"no-verify", "db/app?sslmode=disable", "disable"},
	} {
		t.Setenv("PGHOST", "db")
		t.Setenv("PGSSLMODE", tt.variable)
		got := modeOf("postgres://" + tt.url)
		if got != tt.want {
			t.Errorf("%q with PGSSLMODE=%s: got %s, want %s", tt.url, tt.variable, got, tt.want)
		}
	}
}

// FuzzNoVerify checks that the variable never weakens the mode of a URL.
func FuzzNoVerify(f *testing.F) {
	f.Setenv("PGSSLMODE", "no-verify")
	f.Add("a?sslmode=no-verify&", "sslmode=verify-full")
	f.Add("", " ssl%6dode = verify-full ")
	f.Add("", "sslmode=no-verify&sslmode =verify-full")
	f.Fuzz(func(t *testing.T, password, query string) {
		text := "postgres://a:" + password + "@db/app?" + query
		conn, err := pgconn.ParseConfig(text)
		if err != nil || conn.TLSConfig == nil || conn.TLSConfig.InsecureSkipVerify {
			return
		}
		ours, err := postgres.ParseURL(text)
		if err == nil && (ours.TLSConfig == nil || ours.TLSConfig.InsecureSkipVerify) {
			t.Errorf("%q does not verify the server", text)
		}
	})
}

func TestFailedLoginNamesAStraySpace(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	hosttest.Must(t, server.Exec("postgres", "create role node login password 'hunter2'"))
	for password, want := range map[string]string{
		"hunter2 ":      "its password, which ends with a space; remove that",
		"hunter2\u00a0": "its password, which ends with a space; remove that",
		" hunter2":      "its password, which begins with a space; remove that",
		"hunter2 3":     "and its password",
	} {
		text := fmt.Sprintf("postgres://node:%s@127.0.0.1:%d/postgres", url.PathEscape(password),
			server.Port)
		err := hosttest.OpenWith(t, hosttest.Settings(text)).Ping(t.Context())
		got := fmt.Sprint(postgres.Explain(err))
		namesSpace := strings.Contains(got, "space")
		if !strings.Contains(got, want) || namesSpace != strings.Contains(want, "space") ||
			strings.Contains(got, "hunter2") {
			t.Errorf("%q: got %s, want %q", password, got, want)
		}
	}
}
