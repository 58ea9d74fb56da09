package postgres

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cache/dns"
)

// applyLibpq handles the parameters of libpq, up to PostgreSQL 18, that pgx does not know. pgx
// would send them to the server as settings, and the server would refuse the connection. An empty
// value counts as absent. Errors quote no value, because a wrong URL may put a password there.
func applyLibpq(conn *pgx.ConnConfig) error {
	for _, name := range []string{
		"load_balance_hosts",      // only the primary answers
		"tcp_user_timeout",        // each query has a timeout
		"gsslib", "gssdelegation", // nodes have no GSSAPI
		"sslcompression", "sslkeylogfile", "authtype", "tty",
	} {
		delete(conn.RuntimeParams, name)
	}
	if err := refuseUnsupported(conn); err != nil {
		return err
	}
	fallback := takeParam(conn, "fallback_application_name")
	if fallback != "" && conn.RuntimeParams["application_name"] == "" {
		conn.RuntimeParams["application_name"] = fallback
	}
	conn.LookupFunc = dns.LookupHost
	if err := applyKeepalives(conn); err != nil {
		return err
	}
	if err := applyTLSVersions(conn); err != nil {
		return err
	}
	return applyHostaddr(conn)
}

// takeParam removes a parameter, and returns its value.
func takeParam(conn *pgx.ConnConfig, name string) string {
	value := conn.RuntimeParams[name]
	delete(conn.RuntimeParams, name)
	return value
}

// refuseUnsupported refuses the parameters that ask for a protection or a login that nodes lack.
func refuseUnsupported(conn *pgx.ConnConfig) error {
	const (
		revocation = "remove it, and let sslrootcert name an authority without revoked certificates"
		login      = "remove it, and log in with a password or with sslcert and sslkey"
	)
	for _, p := range []struct {
		name     string
		harmless []string // values
		advice   string
	}{
		{"gssencmode", []string{"disable", "prefer"}, "encrypt with sslmode=verify-full instead"},
		{"requiressl", []string{"0"}, "write sslmode=require instead"},
		{"requirepeer", nil, "remove it, and let only the server write to the folder of its socket"},
		{"replication", []string{"0", "false", "no", "off"}, "remove it"},
		{"sslcrl", nil, revocation},
		{"sslcrldir", nil, revocation},
		{"scram_client_key", nil, login},
		{"scram_server_key", nil, login},
		{"oauth_issuer", nil, login},
		{"oauth_client_id", nil, login},
		{"oauth_client_secret", nil, login},
		{"oauth_scope", nil, login},
	} {
		value := takeParam(conn, p.name)
		if value != "" && !slices.Contains(p.harmless, value) {
			return fmt.Errorf("has the parameter %s, which nodes cannot honor; %s", p.name, p.advice)
		}
	}
	return nil
}

// applyKeepalives configures the probes of TCP. A value of 0 or less keeps the default of Go.
func applyKeepalives(conn *pgx.ConnConfig) error {
	const enable, idle, interval, count = "keepalives", "keepalives_idle", "keepalives_interval",
		"keepalives_count"
	numbers := map[string]int{enable: 1}
	for _, name := range []string{enable, idle, interval, count} {
		value := takeParam(conn, name)
		if value == "" {
			continue
		}
		number, err := strconv.ParseInt(value, 10, 32)
		if err != nil {
			return fmt.Errorf("has an invalid %s; write a whole number without a unit", name)
		}
		numbers[name] = int(number)
	}
	dialer := &net.Dialer{Timeout: conn.ConnectTimeout, KeepAlive: -1}
	dialer.KeepAliveConfig = net.KeepAliveConfig{
		Enable:   numbers[enable] != 0,
		Idle:     time.Duration(max(numbers[idle], 0)) * time.Second,
		Interval: time.Duration(max(numbers[interval], 0)) * time.Second,
		Count:    max(numbers[count], 0),
	}
	conn.DialFunc = dialer.DialContext
	return nil
}

// applyTLSVersions limits the versions of TLS for all hosts. Nodes never go below TLS 1.2.
func applyTLSVersions(conn *pgx.ConnConfig) error {
	versions := map[string]uint16{
		"": 0, "tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11,
		"tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13,
	}
	lowest, ok := versions[strings.ToLower(takeParam(conn, "ssl_min_protocol_version"))]
	if !ok {
		return errors.New("has an invalid ssl_min_protocol_version; write TLSv1.2 or TLSv1.3")
	}
	lowest = max(lowest, tls.VersionTLS12)
	highest, ok := versions[strings.ToLower(takeParam(conn, "ssl_max_protocol_version"))]
	isTooLow := highest != 0 && highest < lowest
	if !ok || isTooLow {
		return errors.New("has an invalid ssl_max_protocol_version; write TLSv1.2 or TLSv1.3, and " +
			"no less than ssl_min_protocol_version")
	}
	for _, attempt := range Attempts(conn) {
		if attempt.TLSConfig != nil {
			attempt.TLSConfig.MinVersion, attempt.TLSConfig.MaxVersion = lowest, highest
		}
	}
	return nil
}

// applyHostaddr replaces each host with its address. TLS still verifies the name of the host.
func applyHostaddr(conn *pgx.ConnConfig) error {
	list := takeParam(conn, "hostaddr")
	if list == "" {
		return nil
	}
	addresses, attempts := strings.Split(list, ","), Attempts(conn)
	for _, attempt := range attempts {
		// pgx has dropped sslmode for a socket, so a connection to the address would lack TLS.
		if network, _ := pgconn.NetworkAddress(attempt.Host, attempt.Port); network == "unix" {
			return errors.New("has hostaddr without the name of a host; write the address as the host")
		}
	}
	perHost := 1
	if len(attempts) > 1 && (attempts[0].TLSConfig == nil) != (attempts[1].TLSConfig == nil) {
		perHost = 2 // sslmode is allow or prefer
	}
	isInvalid := func(address string) bool {
		_, err := netip.ParseAddr(address)
		return address != "" && err != nil
	}
	if len(addresses)*perHost != len(attempts) || slices.ContainsFunc(addresses, isInvalid) {
		return errors.New("has an invalid hostaddr; write one IP address for each host")
	}
	for i, attempt := range attempts {
		attempt.Host = cmp.Or(addresses[i/perHost], attempt.Host)
	}
	conn.Host = attempts[0].Host
	return nil
}

// Attempts returns the attempts to connect, in their order. The first one is a shallow copy.
func Attempts(conn *pgx.ConnConfig) []*pgconn.FallbackConfig {
	first := &pgconn.FallbackConfig{Host: conn.Host, Port: conn.Port, TLSConfig: conn.TLSConfig}
	return append([]*pgconn.FallbackConfig{first}, conn.Fallbacks...)
}
