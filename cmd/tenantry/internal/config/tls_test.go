package config_test

import (
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

func TestCertificates(t *testing.T) {
	dir := t.TempDir()
	authority, other := tlstest.NewAuthority(dir), tlstest.NewAuthority(dir)
	node, stranger := authority.Issue(config.NodeName), other.Issue(config.NodeName)
	now, names := time.Now(), []string{config.NodeName}
	expired := authority.Sign(&x509.Certificate{
		DNSNames: names, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(-time.Minute),
	})
	early := authority.Sign(&x509.Certificate{DNSNames: names, NotBefore: now.Add(time.Hour)})
	serverOnly := authority.Sign(&x509.Certificate{
		DNSNames: names, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	crossed := tlstest.Pair{Cert: node.Cert, Key: stranger.Key}
	for _, test := range []struct {
		name    string
		pair    tlstest.Pair
		clients string // why tls refuses the pair; empty: it does not
		nodes   string // the same for cluster.tls
	}{
		{"valid", node, "", ""},
		{"expired", expired, "expired on", "expired on"},
		{"not valid yet", early, "is not valid before", "is not valid before"},
		{"another key", crossed, "private key does not match", "private key does not match"},
		{"another authority", stranger, "", "unknown authority"},
		{"another name", authority.Issue("localhost"), "", "valid for localhost, not tenantry-node"},
		{"only for servers", serverOnly, "", "incompatible key usage"},
	} {
		for section, want := range map[string]string{"tls": test.clients, "cluster": test.nodes} {
			file := fmt.Sprintf("tls: {cert: %s, key: %s}", test.pair.Cert, test.pair.Key)
			key := "tls.cert"
			if section == "cluster" {
				file = fmt.Sprintf("cluster: {tls: {cert: %s, key: %s, ca: %s}}", test.pair.Cert, test.pair.Key,
					authority.File)
				key = "cluster.tls.cert"
			}
			_, err := config.Options{}.Parse("c.yaml", []byte(file), nil)
			switch {
			case want == "" && err != nil:
				t.Errorf("%s as %s: %v", test.name, key, err)
			case want == "":
			case err == nil || !strings.HasPrefix(err.Error(), "c.yaml:1: "+key+": ") ||
				!strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), test.pair.Cert):
				t.Errorf("%s as %s: got %v, want %q", test.name, key, err, want)
			case test.clients != "" && !strings.Contains(err.Error(), test.pair.Key):
				t.Errorf("%s as %s: no name of the key file in %v", test.name, key, err)
			}
		}
	}
}

func TestIncompleteTLS(t *testing.T) {
	authority := tlstest.NewAuthority(t.TempDir())
	pair := authority.Issue(config.NodeName)
	for file, want := range map[string]string{
		"tls: {cert: CERT}":    "tls.key: is missing; tls.cert needs it",
		"tls: {key: KEY}":      "tls.cert: is missing; tls.key needs it",
		"tls: {client_ca: CA}": "tls.cert: is missing; tls.client_ca needs it",
		"tls: {cert: CERT, key: KEY, client_auth: require}": "tls.client_auth: has no effect without",
		"tls: {cert: CERT, key: KEY, client_ca: CA, client_auth: maybe}": `tls.client_auth: "maybe" is ` +
			"not one of none, request, require",
		"cluster: {tls: {ca: CA}}":               "cluster.tls.cert: is missing; cluster.tls.ca needs it",
		"cluster: {tls: {cert: CERT, key: KEY}}": "cluster.tls.ca: is missing; cluster.tls.cert needs it",
	} {
		file = strings.NewReplacer("CERT", pair.Cert, "KEY", pair.Key, "CA", authority.File).Replace(file)
		_, err := config.Options{}.Parse("c.yaml", []byte(file), nil)
		if err == nil || !strings.HasPrefix(err.Error(), "c.yaml:1: "+want) ||
			strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want %s", file, err, want)
		}
	}
}

func TestEncryptionNotes(t *testing.T) {
	authority := tlstest.NewAuthority(t.TempDir())
	long := authority.Sign(&x509.Certificate{
		DNSNames: []string{config.NodeName}, NotAfter: time.Now().Add(15 * 24 * time.Hour),
	})
	short := authority.Issue(config.NodeName)
	if err := os.Chmod(short.Key, 0o644); err != nil {
		t.Fatal(err)
	}
	cluster := func(p tlstest.Pair) string {
		return fmt.Sprintf("cluster: {join: [a:1], tls: {cert: %s, key: %s, ca: %s}}\n", p.Cert, p.Key,
			authority.File)
	}
	clients := fmt.Sprintf("tls: {cert: %s, key: %s}\n", long.Cert, long.Key)
	for file, want := range map[string][]string{
		"":                                 nil,
		clients:                            nil,
		clients + cluster(long):            nil,
		cluster(short):                     {"cluster.tls.cert: ", "cluster.tls.key: "},
		clients + "cluster: {join: [a:1]}": {"tls.cert encrypts only"},
		"listen: {rpc: ':1'}\n" + jwt:      {"clients send their tokens to listen.rpc in plaintext"},
	} {
		got := config.EncryptionNotes(parse(t, file))
		if !slices.EqualFunc(got, want, strings.HasPrefix) {
			t.Errorf("%s: got %q, want %q", file, got, want)
		}
	}
}

// New files of a section apply at once. Turning a section on or off needs a restart.
func TestReloadTLS(t *testing.T) {
	dir := t.TempDir()
	authority := tlstest.NewAuthority(dir)
	file := func() string {
		p := authority.Issue(config.NodeName)
		return fmt.Sprintf("tls: {cert: %s, key: %s}\ncluster: {tls: {cert: %[1]s, key: %[2]s, ca: %s}}",
			p.Cert, p.Key, authority.File)
	}
	off, on, renewed := parse(t, ""), parse(t, file()), parse(t, file())
	all := []string{"cluster.tls.cert", "cluster.tls.key", "tls.cert", "tls.key"}
	merged, taken, restart := config.Reload(on, renewed)
	if diff := cmp.Diff(all, taken); diff != "" || restart != nil || merged.TLS != renewed.TLS {
		t.Errorf("renewed: restart %q, taken (-want +got):\n%s", restart, diff)
	}
	all = slices.Insert(all, 2, "cluster.tls.ca")
	for _, change := range [][2]*config.Config{{off, on}, {on, off}} {
		merged, taken, restart := config.Reload(change[0], change[1])
		if diff := cmp.Diff(all, restart); diff != "" || taken != nil || merged.TLS != change[0].TLS {
			t.Errorf("turned on or off: taken %q, restart (-want +got):\n%s", taken, diff)
		}
	}
}
