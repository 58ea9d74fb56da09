package config_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// jwt is a valid section auth with mode jwt.
const jwt = "auth: {mode: jwt, jwt: {issuer: i, audience: a, jwks: 'https://issuer/keys?policy=p'}}"

// keys is a set with the public key of RFC 7517, A.1.
const keys = `{"keys":[{"kty":"EC","crv":"P-256","kid":"1",
"x":"MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4",
"y":"4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM"}]}`

func writeFile(t *testing.T, name, text string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestAuthMistakes(t *testing.T) {
	broken := writeFile(t, "tokens.yaml", "tokens:\n- {name: a}\n", 0o600)
	noKeys := writeFile(t, "keys.json", `{"keys":[],}`, 0o600)
	for _, test := range []struct{ auth, want string }{
		{"mode: tokens", "c.yaml:2: auth.tokens_file: is missing"},
		{"mode: tokens, tokens_file: none", "c.yaml:2: auth.tokens_file: is not readable"},
		{"mode: tokens, tokens_file: " + broken, broken + ":2: tokens[0].sha256: is missing"},
		{"tokens_file: none", "c.yaml:2: auth.tokens_file: has no effect with auth.mode none"},
		{"mode: tokens, jwt: {issuer: i}", "auth.jwt.issuer: has no effect with auth.mode tokens"},
		{"jwt: {admin_scope: x}", "c.yaml:2: auth.jwt.admin_scope: has no effect with auth.mode none"},
		{"mode: jwt, tokens_file: none", "c.yaml:2: auth.tokens_file: has no effect with auth.mode jwt"},
		{"mode: jwt, jwt: {audience: a}", "c.yaml:2: auth.jwt.issuer: is empty"},
		{"mode: jwt, jwt: {issuer: i}", "c.yaml:2: auth.jwt.audience: is empty"},
		{"mode: jwt", "c.yaml:2: auth.jwt.jwks: is empty"},
		{"mode: jwt, jwt: {tenant_claim: ''}", "c.yaml:2: auth.jwt.tenant_claim: is empty"},
		{"mode: jwt, jwt: {admin_scope: 'a b'}", `c.yaml:2: auth.jwt.admin_scope: "a b" has white space`},
		{"mode: jwt, jwt: {jwks: none}", "c.yaml:2: auth.jwt.jwks: is not readable"},
		{"mode: jwt, jwt: {jwks: " + noKeys + "}", "auth.jwt.jwks: " + noKeys + ":1: not JSON"},
		{"jwt: {jwks: 'https://user:secret@issuer/'}", "c.yaml:2: auth.jwt.jwks: is neither a file"},
		{"jwt: {jwks: 'ftp://issuer/'}", "c.yaml:2: auth.jwt.jwks: is neither a file"},
	} {
		_, err := config.Options{}.Parse("c.yaml", []byte("node: {}\nauth: {"+test.auth+"}\n"), nil)
		if err == nil || !strings.Contains(err.Error(), test.want) ||
			strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %v, want %s", test.auth, err, test.want)
		}
	}
}

func TestKeysAndTokensAreBesideTheConfiguration(t *testing.T) {
	path := writeFile(t, "keys.json", keys, 0o600)
	file := filepath.Join(filepath.Dir(path), "c.yaml")
	c, err := config.Options{}.Parse(file,
		[]byte("auth: {mode: jwt, jwt: {issuer: i, audience: a, jwks: keys.json}}"), nil)
	if err != nil || string(c.Auth.JWT.JWKS) != path {
		t.Fatal(c, err)
	}
	if c := parse(t, jwt); c.Auth.JWT.JWKS != "https://issuer/keys?policy=p" {
		t.Error(c.Auth.JWT.JWKS)
	}
}

func TestAuthWarnings(t *testing.T) {
	text := "tokens:\n- {name: old, sha256: " + strings.Repeat("ab", 32) +
		", tenants: [a], expires: 2020-01-02T00:00:00Z}\n"
	private, public := writeFile(t, "t.yaml", text, 0o640), writeFile(t, "t.yaml", text, 0o644)
	tokens := "auth: {mode: tokens, tokens_file: %s}"
	endsIn := func(days int) string {
		end := time.Now().AddDate(0, 0, days).Format(time.DateOnly)
		file := writeFile(t, "t.yaml", strings.Replace(text, "2020-01-02", end, 1), 0o600)
		return fmt.Sprintf(tokens, file)
	}
	noKeys := strings.Replace(jwt, "https://issuer/keys?policy=p",
		writeFile(t, "keys.json", `{"keys":[]}`, 0o600), 1)
	overHTTP := func(host string) string {
		return strings.Replace(jwt, "https://issuer", "http://"+host, 1)
	}
	for text, want := range map[string]string{
		"":                                 "",
		jwt:                                "",
		noKeys:                             "nodes refuse all tokens",
		overHTTP("127.0.0.1:80"):           "",
		endsIn(13):                         "the token old expires on",
		endsIn(16):                         "",
		overHTTP("[::1]"):                  "",
		overHTTP("issuer:80"):              "auth.jwt.jwks begins with http",
		fmt.Sprintf(tokens, private):       private + ": the token old expired on 2020-01-02",
		fmt.Sprintf(tokens, public) + "\n": "every user of this machine can read " + public,
	} {
		got := parse(t, text).Auth.Warnings()
		if want == "" && got != nil || !strings.Contains(strings.Join(got, "\n"), want) {
			t.Errorf("%s: got %q, want %s", text, got, want)
		}
	}
}
