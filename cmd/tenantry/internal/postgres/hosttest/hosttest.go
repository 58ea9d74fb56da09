// Package hosttest gives the tests of postgres, depend, and check the database of an application.
package hosttest

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// Host is a server with [Schema], and the reader of a node.
type Host struct {
	*testing.T
	Server *postgrestest.Server
	DB     *postgres.Database
}

// New returns a host that the test has to itself, and runs some SQL in it.
func New(t *testing.T, sql string, serverSettings ...string) *Host {
	t.Helper()
	h := &Host{T: t, Server: postgrestest.New(t, serverSettings...)}
	h.Exec(Schema + "; " + sql)
	pool := Open(t, h.Server.URL("node", "postgres"))
	h.DB = &postgres.Database{Pool: pool, MaxBytes: 1024, SampleTime: time.Minute}
	return h
}

// Exec runs SQL as the superuser.
func (h *Host) Exec(sql string) {
	h.Helper()
	Must(h.T, h.Server.Exec("postgres", sql))
}

// Derive returns the tables of a query.
func (h *Host) Derive(query string) (*depend.Derivation, error) {
	h.Helper()
	return depend.Derive(h.Context(), h.DB, Kind(h.T, query, "", "").Kinds()[0])
}

// Settings describe a small pool.
func Settings(url string) postgres.Settings {
	return postgres.Settings{
		Source:      func() (string, string, error) { return url, "", nil },
		Connections: 2, Timeout: time.Minute,
	}
}

// Open returns a pool that ends with the test.
func Open(t *testing.T, url string) *postgres.Pool {
	t.Helper()
	return OpenWith(t, Settings(url))
}

// OpenWith is [Open] with other settings.
func OpenWith(t *testing.T, s postgres.Settings) *postgres.Pool {
	t.Helper()
	pool, err := postgres.Open(s)
	Must(t, err)
	t.Cleanup(pool.Close)
	return pool
}

// ServeTLS restarts a server with a certificate.
func ServeTLS(t *testing.T, server *postgrestest.Server, pair tlstest.Pair) {
	t.Helper()
	for name, path := range map[string]string{"server.crt": pair.Cert, "server.key": pair.Key} {
		data, err := os.ReadFile(path)
		Must(t, err)
		Must(t, server.WriteFile(name, data))
	}
	Must(t, server.Exec("postgres", "alter system set ssl = on"))
	Must(t, server.Restart())
}

// Must ends the test after an error.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Kind returns a set with one critical kind. More has further keys of the kind.
func Kind(t *testing.T, query, tables, more string) *kinds.Set {
	t.Helper()
	text := fmt.Sprintf("kinds: [{name: item, class: critical, ttl: 1h, topics: [{name: items}], "+
		"postgres: {query: %q, tables: {%s}}, %s}]", query, tables, more)
	if !strings.Contains(more, "per_tenant") {
		text = strings.Replace(text, "ttl:", "event: {key: event.data.id}, ttl:", 1)
	}
	set, err := kinds.Parse("kinds.yaml", []byte(text), kinds.Options{})
	Must(t, err)
	return set
}

// Matches compares a text with a pattern in which … stands for any text.
func Matches(text, pattern string) bool {
	parts := strings.Split(pattern, "…")
	text, ok := strings.CutPrefix(text, parts[0])
	for _, part := range parts[1:] {
		if ok && part != "" {
			_, text, ok = strings.Cut(text, part)
		}
	}
	return ok && (text == "" || strings.HasSuffix(pattern, "…"))
}
