package node_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/tokens"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// tokensEntry returns a token and its entry of a tokens file.
func tokensEntry(name, rest string) (token, entry string) {
	token, hash := tokens.Generate()
	return token, fmt.Sprintf("- {name: %s, sha256: %s, %s}\n", name, hash, rest)
}

// signToken returns the public keys of an issuer and a token for the tenant acme.
func signToken(t testing.TB) (keys []byte, token string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	public := jose.JSONWebKey{Key: key.Public(), KeyID: "1"}
	keys, err = json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{public}})
	if err != nil {
		t.Fatal(err)
	}
	signer, err := jose.NewSigner(jose.SigningKey{
		Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "1"},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	token, err = jwt.Signed(signer).Claims(map[string]any{
		"iss": "i", "aud": "a", "sub": "crm", "tenants": "acme", "exp": time.Now().Add(time.Hour).Unix(),
	}).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	return keys, token
}

func writeFiles(t testing.TB, files map[string]string) (folder string) {
	t.Helper()
	folder = t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return folder
}

// status reads a role of acme with a token.
func (s *stack) status(token string) answer {
	s.Helper()
	req, err := http.NewRequestWithContext(s.Context(), http.MethodGet,
		"http://"+s.node.RPC()+"/v1/tenants/acme/entries/role/none", nil)
	if err != nil {
		s.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+token)
	return s.do(req)
}

// accepts fails unless the node accepts exactly one of the tokens. The origin has no such role.
func (s *stack) accepts(valid string, others ...string) {
	s.Helper()
	if a := s.status(valid); a.status != http.StatusNotFound {
		s.Errorf("a valid token: %+v", a)
	}
	for _, token := range others {
		if a := s.status(token); a.status != http.StatusUnauthorized {
			s.Errorf("an invalid token: %+v", a)
		}
	}
}

func TestReloadReplacesTokens(t *testing.T) {
	first, entry := tokensEntry("crm", "tenants: [acme]")
	second, next := tokensEntry("crm", "tenants: ['ac*']")
	keys, signed := signToken(t)
	folder := writeFiles(t, map[string]string{"tokens.yaml": "tokens:\n" + entry})
	file := filepath.Join(folder, "tokens.yaml")
	var cfg config.Config
	s := newStack(t, redistest.Start(t), patient, func(c *config.Config) {
		c.Auth.Mode, c.Auth.TokensFile = "tokens", config.File(file)
		cfg = *c
	})
	s.accepts(first, second, signed)

	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/keys" {
			_, _ = w.Write(keys)
		}
	}))
	defer issuer.Close()
	withKeys := func(url string) *config.Config {
		c := cfg
		c.Auth = config.Default().Auth
		c.Auth.Mode = "jwt"
		c.Auth.JWT.Issuer, c.Auth.JWT.Audience = "i", []string{"a"}
		c.Auth.JWT.JWKS = config.FileOrURL(url)
		return &c
	}
	if err := os.WriteFile(file, []byte("tokens:\n"+next+"- {name: half"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, broken := range []*config.Config{&cfg, withKeys(issuer.URL), withKeys(file)} {
		if err := s.node.Reload(broken); err == nil {
			t.Errorf("accepted %+v", broken.Auth)
		}
		s.accepts(first, second, signed)
	}

	if err := os.WriteFile(file, []byte("tokens:\n"+next), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.node.Reload(&cfg); err != nil {
		t.Fatal(err)
	}
	s.accepts(second, first, signed)
	if err := s.node.Reload(withKeys(issuer.URL + "/keys")); err != nil {
		t.Fatal(err)
	}
	s.accepts(signed, first, second)
}

func TestNodeStartsWithoutKeys(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, func(c *config.Config) {
		c.Auth.Mode = "jwt"
		c.Auth.JWT.Issuer, c.Auth.JWT.Audience = "i", []string{"a"}
		c.Auth.JWT.JWKS = config.FileOrURL("http://127.0.0.1:" + redistest.FreePort(t) + "/keys")
	})
	a := s.status("token")
	if a.status != http.StatusServiceUnavailable || a.header.Get("Retry-After") == "" ||
		!strings.Contains(a.body, `"reason":"no_keys"`) {
		t.Errorf("%+v", a)
	}
	a = s.getURL("http://"+s.node.Admin()+"/readyz", "")
	if a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, "auth.jwt.jwks") {
		t.Errorf("%+v", a)
	}
}
