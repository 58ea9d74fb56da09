package measure

import (
	"context"
	"fmt"
	"testing"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/tokens"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/nodetest"
)

// BenchmarkAuthenticatedGet compares the CPU time for a Get with a token to a node without
// authentication.
func BenchmarkAuthenticatedGet(b *testing.B) {
	for mode, protect := range map[string]func(*testing.B) (config, token string){
		"tokens": protectWithTokens, "jwt": protectWithJWT,
	} {
		b.Run(mode, func(b *testing.B) {
			config, token := protect(b)
			open := startFilled(b, nodetest.Rig{})
			closed := startFilled(b, nodetest.Rig{Config: config}, bearer(token))
			side := func(p *nodetest.Process, options ...connect.ClientOption) side {
				c := plainClient(b, p.URL, options...)
				return side{
					call: func(i int) error { _, err := c.Get(b.Context(), benchGet(i)); return err },
					cpu:  p.CPU,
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
	file := nodetest.WriteFile(b, "tokens.yaml",
		"tokens: [{name: crm, tenants: [acme], sha256: "+hash+"}]")
	return fmt.Sprintf("auth: {mode: tokens, tokens_file: %q}", file), token
}

func protectWithJWT(b *testing.B) (config, token string) {
	file, sign := nodetest.NewIssuer(b)
	token = sign(map[string]any{"iss": "i", "aud": "a", "sub": "crm", "tenants": "acme"})
	return fmt.Sprintf("auth: {mode: jwt, jwt: {issuer: i, audience: a, jwks: %q}}", file), token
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
