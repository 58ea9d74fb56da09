package measure

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/tokens"
)

// BenchmarkAuthenticatedGet compares the CPU time for a Get with a token to a node without
// authentication.
func BenchmarkAuthenticatedGet(b *testing.B) {
	for mode, protect := range map[string]func(*testing.B) (config, token string){
		"tokens": protectWithTokens, "jwt": protectWithJWT,
	} {
		b.Run(mode, func(b *testing.B) {
			config, token := protect(b)
			open, closed := startFilled(b, rig{}), startFilled(b, rig{config: config}, bearer(token))
			side := func(p *process, options ...connect.ClientOption) side {
				c := plainClient(b, p.url, options...)
				return side{
					call: func(i int) error { _, err := c.Get(b.Context(), benchGet(i)); return err },
					cpu:  p.cpu,
				}
			}
			d := duel{
				callers: 16, calls: 8000, keys: 1, ours: side(closed, bearer(token)), yardstick: side(open),
			}
			d.run(b)
			d.report(b, "cpu-µs/call", cpuPerCall)
		})
	}
}

func protectWithTokens(b *testing.B) (config, token string) {
	token, hash := tokens.Generate()
	file := writeFile(b, "tokens.yaml", "tokens: [{name: crm, tenants: [acme], sha256: "+hash+"}]")
	return fmt.Sprintf("auth: {mode: tokens, tokens_file: %q}", file), token
}

func protectWithJWT(b *testing.B) (config, token string) {
	file, sign := newIssuer(b)
	token = sign(map[string]any{"iss": "i", "aud": "a", "sub": "crm", "tenants": "acme"})
	return fmt.Sprintf("auth: {mode: jwt, jwt: {issuer: i, audience: a, jwks: %q}}", file), token
}

// newIssuer returns the file with a public key, and a function that signs tokens for an hour.
func newIssuer(tb testing.TB) (keys string, sign func(claims map[string]any) string) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		tb.Fatal(err)
	}
	key := jose.JSONWebKey{Key: private, KeyID: "1"}
	public, err := key.Public().MarshalJSON()
	if err != nil {
		tb.Fatal(err)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil)
	if err != nil {
		tb.Fatal(err)
	}
	keys = writeFile(tb, "keys.json", fmt.Sprintf(`{"keys":[%s]}`, public))
	return keys, func(claims map[string]any) string {
		claims["exp"] = time.Now().Add(time.Hour).Unix()
		token, err := jwt.Signed(signer).Claims(claims).Serialize()
		if err != nil {
			tb.Fatal(err)
		}
		return token
	}
}

// bearer sends a token with each unary call.
func bearer(token string) connect.ClientOption {
	return connect.WithInterceptors(connect.UnaryInterceptorFunc(
		func(next connect.UnaryFunc) connect.UnaryFunc {
			return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
				req.Header().Set("Authorization", "Bearer "+token)
				return next(ctx, req)
			}
		}))
}
