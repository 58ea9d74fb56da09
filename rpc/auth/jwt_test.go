package auth

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/google/go-cmp/cmp"
)

// issuer signs tokens.
type issuer struct {
	keys    []jose.JSONWebKey // public
	signers map[string]jose.SigningKey
}

// sharedRSA returns the RSA key of all issuers. A new one takes seconds under the race detector.
var sharedRSA = sync.OnceValues(func() (*rsa.PrivateKey, error) {
	return rsa.GenerateKey(rand.Reader, 2048)
})

// newIssuer returns an issuer with a key of each type. A key's id is its algorithm.
func newIssuer(t testing.TB) *issuer {
	t.Helper()
	i := &issuer{signers: map[string]jose.SigningKey{}}
	r, err1 := sharedRSA()
	e, err2 := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	_, ed, err3 := ed25519.GenerateKey(rand.Reader)
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	i.add("RS256", r)
	i.add("ES256", e)
	i.add("EdDSA", ed)
	return i
}

func (i *issuer) add(algorithm string, key crypto.Signer) { i.addAs(algorithm, algorithm, key) }

func (i *issuer) addAs(id, algorithm string, key crypto.Signer) {
	i.keys = append(i.keys, jose.JSONWebKey{Key: key.Public(), KeyID: id})
	i.signers[id] = jose.SigningKey{
		Algorithm: jose.SignatureAlgorithm(algorithm), Key: jose.JSONWebKey{Key: key, KeyID: id},
	}
}

func (i *issuer) private(id string) crypto.Signer {
	return i.signers[id].Key.(jose.JSONWebKey).Key.(crypto.Signer)
}

// document returns the public keys as the issuer serves them.
func (i *issuer) document(t testing.TB) []byte {
	t.Helper()
	data, err := json.Marshal(jose.JSONWebKeySet{Keys: i.keys})
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// sign returns a header with a token that is valid for an hour, apart from the changes.
func (i *issuer) sign(t testing.TB, key string, changes map[string]any) http.Header {
	t.Helper()
	return i.signWith(t, i.signers[key], nil, changes)
}

func (i *issuer) signWith(t testing.TB, key jose.SigningKey, o *jose.SignerOptions,
	changes map[string]any) http.Header {
	t.Helper()
	claims := map[string]any{
		"iss": "https://issuer", "aud": "tenantry", "sub": "crm", "tenants": "acme",
		"exp": time.Now().Add(time.Hour).Unix(),
	}
	maps.Copy(claims, changes)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	payload, err1 := json.Marshal(claims)
	signer, err2 := jose.NewSigner(key, o)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		t.Fatal(err)
	}
	text, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	return withToken(text)
}

func withToken(text string) http.Header { return http.Header{"Authorization": {"Bearer " + text}} }

func jwtConfig() JWTConfig {
	return JWTConfig{
		Issuer: "https://issuer", Audience: "tenantry", TenantClaim: "tenants", ScopeClaim: "scope",
		AdminScope: "tenantry:admin",
	}
}

func newVerifier(t testing.TB, i *issuer) *JWT {
	t.Helper()
	keys, err := ParseKeys(i.document(t))
	if err != nil {
		t.Fatal(err)
	}
	return NewJWT(jwtConfig(), keys)
}

func TestJWTClaims(t *testing.T) {
	i := newIssuer(t)
	v := newVerifier(t, i)
	for _, test := range []struct {
		claims map[string]any
		want   []string // patterns
		admin  bool
	}{
		{nil, []string{"acme"}, false},
		{map[string]any{"tenants": []string{"a", "b-*"}}, []string{"a", "b-*"}, false},
		{map[string]any{"tenants": "*"}, []string{"*"}, false},
		{map[string]any{"tenants": []string{"*"}}, []string{"*"}, false},
		{map[string]any{"tenants": nil}, nil, false},
		{map[string]any{"tenants": []any{"Domain Users", 7, "a", "**", ""}}, []string{"7", "a"}, false},
		{map[string]any{"tenants": 7}, []string{"7"}, false},
		{map[string]any{"tenants": map[string]any{"a": "b"}}, nil, false},
		{map[string]any{"scope": "openid tenantry:admin"}, []string{"acme"}, true},
		{map[string]any{"scope": []string{"openid", "tenantry:admin"}}, []string{"acme"}, true},
		{map[string]any{"scope": "tenantry:administrator admin"}, []string{"acme"}, false},
		{map[string]any{"aud": []string{"other", "tenantry"}}, []string{"acme"}, false},
	} {
		for algorithm := range i.signers {
			c, err := v.Authenticate(t.Context(), i.sign(t, algorithm, test.claims))
			if err != nil {
				t.Errorf("%s %v: %v", algorithm, test.claims, err)
				continue
			}
			want := &Caller{Name: "crm", Scope: ScopeRead}
			want.Tenants, _ = ParseTenants(test.want)
			if test.admin {
				want.Scope |= ScopeAdmin
			}
			if diff := cmp.Diff(want, c, cmp.AllowUnexported(Tenants{})); diff != "" {
				t.Errorf("%s %v (-want +got):\n%s", algorithm, test.claims, diff)
			}
		}
	}
}

func TestJWTRefusals(t *testing.T) {
	i, attacker := newIssuer(t), newIssuer(t)
	v := newVerifier(t, i)
	now := time.Now()
	at := func(claim string, d time.Duration) map[string]any {
		return map[string]any{claim: now.Add(d).Unix()}
	}
	valid := i.sign(t, "ES256", nil)["Authorization"][0][len("Bearer "):]
	parts := strings.Split(valid, ".")
	unsigned := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + parts[1] + "."
	public, _ := json.Marshal(i.keys[0])
	hmac := jose.SigningKey{Algorithm: jose.HS256, Key: jose.JSONWebKey{Key: public, KeyID: "RS256"}}
	with := func(name jose.HeaderKey, value any) *jose.SignerOptions {
		return new(jose.SignerOptions).WithHeader(name, value)
	}
	own := attacker.signers["ES256"]
	claim := func(name string, value any) http.Header {
		return i.sign(t, "ES256", map[string]any{name: value})
	}
	otherClaims := base64.RawURLEncoding.EncodeToString([]byte(`{"tenants":"*"}`))
	for name, test := range map[string]struct {
		header http.Header
		want   error
	}{
		"within the clock skew": {i.sign(t, "ES256", at("exp", -50*time.Second)), nil},
		"begins soon":           {i.sign(t, "ES256", at("nbf", 50*time.Second)), nil},
		"expired":               {i.sign(t, "ES256", at("exp", -70*time.Second)), ErrExpired},
		"not yet valid":         {i.sign(t, "ES256", at("nbf", 70*time.Second)), errNotYetValid},
		"issued in the future":  {i.sign(t, "ES256", at("iat", 70*time.Second)), errNotYetValid},
		"no end":                {claim("exp", nil), errMalformed},
		"wrong issuer":          {claim("iss", "https://issuer/"), errWrongIssuer},
		"no issuer":             {claim("iss", nil), errWrongIssuer},
		"wrong audience":        {claim("aud", "tenantry2"), errWrongAudience},
		"no audience":           {claim("aud", nil), errWrongAudience},
		"no signature":          {withToken(unsigned), errBadAlgorithm},
		"signature removed":     {withToken(parts[0] + "." + parts[1] + "."), errBadSignature},
		"HMAC with a public key": {
			i.signWith(t, hmac, nil, nil), errBadAlgorithm,
		},
		"key of another algorithm": {i.signWith(t, jose.SigningKey{
			Algorithm: jose.ES256,
			Key:       jose.JSONWebKey{Key: attacker.private("ES256"), KeyID: "RS256"},
		}, nil, nil), errUnknownKey},
		"another key with the id": {attacker.sign(t, "ES256", nil), errBadSignature},
		"key in the token": {
			attacker.signWith(t, own, &jose.SignerOptions{EmbedJWK: true}, nil), errForeignKey,
		},
		"URL of keys in the token": {
			i.signWith(t, own, with("jku", "https://attacker"), nil), errForeignKey,
		},
		"URL of a certificate in the token": {
			i.signWith(t, own, with("x5u", "https://attacker"), nil), errForeignKey,
		},
		"other claims": {
			withToken(parts[0] + "." + otherClaims + "." + parts[2]), errBadSignature,
		},
		"not a token": {withToken("secret"), errMalformed},
		"33 KiB":      {withToken(strings.Repeat("x", 33<<10)), errTooLong},
		"two headers": {
			http.Header{"Authorization": {"Bearer " + valid, "Bearer " + valid}}, errMalformed,
		},
		"other scheme": {http.Header{"Authorization": {"Basic " + valid}}, errMalformed},
		"none":         {http.Header{"X-Token": {valid}}, ErrMissing},
	} {
		for range 2 { // the second time, a valid token is known
			c, err := v.Authenticate(t.Context(), test.header)
			if !errors.Is(err, test.want) || (c == nil) != (test.want != nil) {
				t.Errorf("%s: got %v, %v; want %v", name, c, err, test.want)
			}
		}
	}
}

func TestJWTWithoutKeyID(t *testing.T) {
	i := newIssuer(t)
	anonymous := i.signers["ES256"]
	anonymous.Key = anonymous.Key.(jose.JSONWebKey).Key
	if _, err := newVerifier(t, i).Authenticate(t.Context(),
		i.signWith(t, anonymous, nil, nil)); err != nil {
		t.Errorf("the only key of its algorithm: %v", err)
	}
	i.addAs("second", "ES256", newIssuer(t).private("ES256"))
	if _, err := newVerifier(t, i).Authenticate(t.Context(),
		i.signWith(t, anonymous, nil, nil)); !errors.Is(err, errUnknownKey) {
		t.Errorf("one of two keys: %v", err)
	}
}

func TestVerifiedTokenExpires(t *testing.T) {
	i := newIssuer(t)
	synctest.Test(t, func(t *testing.T) {
		v, header := newVerifier(t, i), i.sign(t, "ES256", nil)
		first, err := v.Authenticate(t.Context(), header)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour + 59*time.Second)
		if again, err := v.Authenticate(t.Context(), header); again != first || err != nil {
			t.Error("the caller is not shared:", again, err)
		}
		time.Sleep(2 * time.Second)
		if _, err := v.Authenticate(t.Context(), header); !errors.Is(err, ErrExpired) {
			t.Error(err)
		}
	})
}

func TestVerifiedTokensAreBounded(t *testing.T) {
	known := verifiedTokens{callers: make(map[string]verified)}
	for _, size := range []int{100, maxTokenBytes} {
		for n := range 2 * min(maxVerified, maxVerifiedBytes/size) {
			known.add(fmt.Sprintf("%0*d", size, n), verified{})
			if len(known.callers) > maxVerified || known.bytes > maxVerifiedBytes ||
				known.bytes < len(known.callers)*100 {
				t.Fatalf("%d tokens with %d bytes", len(known.callers), known.bytes)
			}
		}
	}
}

func TestKeySetLeavesOutUnusableKeys(t *testing.T) {
	i := newIssuer(t)
	short, err1 := rsa.GenerateKey(rand.Reader, 1024)
	other, err2 := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	public := i.keys[0].Key
	unusable := []jose.JSONWebKey{
		{Key: short.Public()}, {Key: []byte("a secret for HMAC")}, {Key: other},
		{Key: public, Use: "enc"}, {Key: public, Algorithm: "RSA-OAEP"},
	}
	document := func(keys []jose.JSONWebKey) string {
		text := string((&issuer{keys: keys}).document(t))
		return strings.Replace(text, "[", `[{"kty":"future"},7,`, 1)
	}
	for _, text := range []string{
		"{}", "[]", "<html>", strings.Repeat(" ", maxKeysBytes+1),
	} {
		if keys, err := ParseKeys([]byte(text)); err == nil {
			t.Errorf("%.40s: accepted %v", text, keys.current.Load().keys)
		}
	}
	keys, err := ParseKeys([]byte(document(append(unusable, i.keys[1]))))
	if err != nil || len(keys.current.Load().keys) != 1 {
		t.Error("one of the keys is usable:", err)
	}
}
