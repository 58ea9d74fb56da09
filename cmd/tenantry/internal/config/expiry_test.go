package config_test

import (
	"crypto/x509"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

func TestExpiryNotes(t *testing.T) {
	authority := tlstest.NewAuthority(t.TempDir())
	endsIn := func(days int) tlstest.Pair {
		return authority.Sign(&x509.Certificate{NotAfter: time.Now().AddDate(0, 0, days)})
	}
	past, soon, late := endsIn(-1), endsIn(13), endsIn(15)
	first, _ := os.ReadFile(late.Cert)
	second, _ := os.ReadFile(soon.Cert)
	files := strings.NewReplacer("PAST", past.Cert, "SOON", soon.Cert, "LATE", late.Cert,
		"KEY", late.Key, "BOTH", writeFile(t, "both.pem", string(first)+string(second), 0o600))
	database := func(params string) string {
		return "origin: {postgres: {url: 'postgres://a@db:1,db:2/app?" + params + "'}}"
	}
	for name, test := range map[string]struct{ config, want string }{
		"an intermediate certificate": {"tls: {cert: BOTH, key: KEY}", "tls.cert: BOTH expires on"},
		"the authority of clients": {
			"tls: {cert: LATE, key: KEY, client_ca: SOON}", "tls.client_ca: SOON expires on",
		},
		"an expired authority": {
			"redis: {tls: {enabled: true, ca: PAST}}", "redis.tls.ca: PAST expired on",
		},
		"an old authority in a bundle":  {"redis: {tls: {enabled: true, ca: BOTH}}", ""},
		"the authority of the database": {database("sslrootcert=SOON"), "sslrootcert: SOON expires on"},
		"a login to the database":       {database("sslcert=BOTH&sslkey=KEY"), "sslcert: BOTH expires"},
		"a database without TLS":        {database("sslrootcert=PAST&sslmode=disable"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := strings.Join(config.EncryptionNotes(parse(t, files.Replace(test.config))), "\n")
			if (got == "") != (test.want == "") || !strings.Contains(got, files.Replace(test.want)) {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}
