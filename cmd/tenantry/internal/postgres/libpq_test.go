package postgres_test

import (
	"crypto/tls"
	"net"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

func TestLibpqParametersConnect(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	authority := tlstest.NewAuthority(t.TempDir())
	hosttest.ServeTLS(t, server, authority.Issue("db.invalid"))
	at := func(host, parameters string) postgres.Settings {
		address := net.JoinHostPort(host, strconv.Itoa(server.Port))
		return hosttest.Settings("postgres://postgres@" + address + "/postgres?" + parameters)
	}

	const session = `select concat_ws(' ', current_setting('application_name'), version)
		from pg_stat_ssl where pid = pg_backend_pid()`
	const usual = "tenantry TLSv1.3"
	for _, c := range []struct{ parameters, want string }{
		{"keepalives=1&keepalives_idle=30&keepalives_interval=10&keepalives_count=5", usual},
		{"keepalives=0&tcp_user_timeout=1000&load_balance_hosts=random", usual},
		{"gssencmode=disable&gsslib=gssapi&gssdelegation=0&sslcompression=1", usual},
		{"gssencmode=prefer&requiressl=0&replication=false&sslkeylogfile=keys&tty=1&authtype=a", usual},
		{"sslcrl=&requirepeer=&hostaddr=&keepalives=&ssl_max_protocol_version=", usual},
		{"fallback_application_name=spare", "spare TLSv1.3"},
		{"fallback_application_name=spare&application_name=own", "own TLSv1.3"},
		{"ssl_min_protocol_version=TLSv1&ssl_max_protocol_version=tlsv1.2", "tenantry TLSv1.2"},
		{"ssl_min_protocol_version=TLSv1.3&sslmode=disable", "tenantry"},
	} {
		var got string
		pool := hosttest.OpenWith(t, at("127.0.0.1", c.parameters))
		err := pool.QueryRow(t.Context(), session).Scan(&got)
		if err != nil || got != c.want {
			t.Errorf("%s: session %q, error %v, want %q", c.parameters, got, err, c.want)
		}
	}

	verified := "hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert=" + authority.File
	hosttest.Must(t, hosttest.OpenWith(t, at("db.invalid", verified)).Ping(t.Context()))
	other := hosttest.OpenWith(t, at("other.invalid", verified))
	wantError(t, other.Ping(t.Context()), "not other.invalid")

	hosttest.Must(t, server.Exec("postgres", "alter system set ssl_max_protocol_version = 'TLSv1.2'"))
	hosttest.Must(t, server.Restart())
	newest := at("127.0.0.1", "sslmode=require&ssl_min_protocol_version=TLSv1.3")
	wantError(t, hosttest.OpenWith(t, newest).Ping(t.Context()), "protocol version")
}

func TestLibpqParametersReachAllHosts(t *testing.T) {
	for mode, want := range map[string][]string{
		"disable": {"127.0.0.2", "b", "::1"},
		"require": {"127.0.0.2 a", "b b", "::1 a"},
		"prefer":  {"127.0.0.2 a", "127.0.0.2", "b b", "b", "::1 a", "::1"},
		"allow":   {"127.0.0.2", "127.0.0.2 a", "b", "b b", "::1", "::1 a"},
	} {
		conn, err := postgres.ParseURL("postgres://a,b,a/app?hostaddr=127.0.0.2,,::1" +
			"&ssl_min_protocol_version=TLSv1.3&sslmode=" + mode)
		hosttest.Must(t, err)
		var got []string
		add := func(host string, c *tls.Config) {
			if c != nil && c.MinVersion == tls.VersionTLS13 {
				host += " " + c.ServerName
			}
			got = append(got, host)
		}
		add(conn.Host, conn.TLSConfig)
		for _, f := range conn.Fallbacks {
			add(f.Host, f.TLSConfig)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("sslmode=%s: addresses and names (-want +got):\n%s", mode, diff)
		}
	}
}

func TestLibpqParametersAreRefused(t *testing.T) {
	for _, c := range []struct{ parameters, want string }{
		{"gssencmode=require", "sslmode=verify-full"},
		{"gssencmode=hunter2", "gssencmode"},
		{"requiressl=1", "sslmode=require"},
		{"requirepeer=hunter2", "requirepeer"},
		{"replication=database", "replication"},
		{"sslcrl=hunter2", "sslcrl,"},
		{"sslcrldir=hunter2", "sslcrldir"},
		{"scram_client_key=hunter2", "with a password"},
		{"scram_server_key=hunter2", "with a password"},
		{"oauth_issuer=hunter2", "with a password"},
		{"oauth_client_id=hunter2", "with a password"},
		{"oauth_client_secret=hunter2", "with a password"},
		{"oauth_scope=hunter2", "with a password"},
		{"keepalives=hunter2", "invalid keepalives;"},
		{"keepalives_idle=30s", "invalid keepalives_idle"},
		{"keepalives_count=9999999999", "invalid keepalives_count"},
		{"ssl_min_protocol_version=hunter2", "invalid ssl_min"},
		{"ssl_max_protocol_version=hunter2", "invalid ssl_max"},
		{"ssl_max_protocol_version=TLSv1.1", "invalid ssl_max"},
		{"ssl_min_protocol_version=TLSv1.3&ssl_max_protocol_version=TLSv1.2", "invalid ssl_max"},
		{"hostaddr=hunter2", "one IP address"},
		{"hostaddr=127.0.0.1,127.0.0.2", "one IP address"},
		{"hostaddr=127.0.0.1&host=a,b", "one IP address"},
		{"hostaddr=127.0.0.1&host=/run&sslmode=require", "the address as the host"},
	} {
		t.Run(c.parameters, func(t *testing.T) {
			_, err := postgres.ParseURL("postgres://a:hunter2@db/app?" + c.parameters)
			wantError(t, err, c.want)
			if err != nil && strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%v shows the password", err)
			}
		})
	}
}

// FuzzLibpqParameters checks that no value reaches the server as a setting, or weakens TLS.
func FuzzLibpqParameters(f *testing.F) {
	f.Add("a,b", "127.0.0.1,::1", "TLSv1.3", "30")
	f.Add("a,/run", ",", "tlsv1", "-1")
	f.Add("a", "fe80::1%lo", "", "")
	f.Fuzz(func(t *testing.T, hosts, addresses, version, number string) {
		query := url.Values{
			"host": {hosts}, "hostaddr": {addresses}, "ssl_min_protocol_version": {version},
			"keepalives_idle": {number}, "sslmode": {"require"},
		}
		conn, err := postgres.ParseURL("postgres://a@db/app?" + query.Encode())
		if err != nil {
			return
		}
		for name := range query {
			if _, ok := conn.RuntimeParams[name]; ok {
				t.Errorf("%s is a setting", name)
			}
		}
		if addresses != "" && (conn.TLSConfig == nil || conn.TLSConfig.MinVersion < tls.VersionTLS12) {
			t.Errorf("%s gets less than TLS 1.2", conn.Host)
		}
	})
}
