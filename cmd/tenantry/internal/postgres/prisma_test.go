package postgres_test

import (
	"fmt"
	"net"
	"strconv"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

func TestPrismaParametersConnect(t *testing.T) {
	t.Parallel()
	const all = "&schema=public&pgbouncer=true&connection_limit=1&pool_timeout=0&connect_timeout=60" +
		"&socket_timeout=5&statement_cache_size=0&max_connection_lifetime=9&channel_binding=prefer" +
		"&max_idle_connection_lifetime=9&sslaccept=accept_invalid_certs&application_name=app"
	server := postgrestest.New(t)
	for _, url := range []string{server.URL("postgres", "postgres"), server.Pooler(t, "postgres")} {
		hosttest.Must(t, hosttest.Open(t, url+all).Ping(t.Context()))
	}
}

func TestPrismaStrictVerifiesTheServer(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	authority := tlstest.NewAuthority(t.TempDir())
	hosttest.ServeTLS(t, server, authority.Issue("db.invalid"))
	ping := func(host, parameters string) error {
		url := fmt.Sprintf("postgres://postgres@%s/postgres?hostaddr=127.0.0.1&sslaccept=strict&%s",
			net.JoinHostPort(host, strconv.Itoa(server.Port)), parameters)
		return hosttest.Open(t, url).Ping(t.Context())
	}
	for _, mode := range []string{"allow", "prefer", "require", "verify-full"} {
		trusting := "sslmode=" + mode + "&sslrootcert=" + authority.File
		hosttest.Must(t, ping("db.invalid", trusting))
		wantError(t, ping("other.invalid", trusting), "not other.invalid")
		wantError(t, ping("db.invalid", "sslmode="+mode), "unknown authority")
	}
	hosttest.Must(t, ping("other.invalid", "sslmode=disable"))
}

func TestPrismaParametersThatNodesRefuse(t *testing.T) {
	for parameters, want := range map[string]string{
		"schema=app":                      "search_path=app ",
		"sch%65ma=app&pgbouncer=true":     "app.TABLE",
		"schema=public&schema=app":        "app.TABLE",
		"schema=Public":                   `search_path="NAME"`,
		"sslidentity=a.p12&sslpassword=b": "write sslcert and sslkey",
		"sslcert=server-ca.pem":           "write sslrootcert",
	} {
		_, err := postgres.ParseURL("postgresql://a@db/app?" + parameters)
		wantError(t, err, want)
	}
}
