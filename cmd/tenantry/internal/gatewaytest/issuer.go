package gatewaytest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// NewIssuer returns the file with a public key, and a function that signs tokens for an hour.
func NewIssuer(tb testing.TB) (keys string, sign func(claims map[string]any) string) {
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
	keys = nodetest.WriteFile(tb, "keys.json", fmt.Sprintf(`{"keys":[%s]}`, public))
	return keys, func(claims map[string]any) string {
		claims["exp"] = time.Now().Add(time.Hour).Unix()
		token, err := jwt.Signed(signer).Claims(claims).Serialize()
		if err != nil {
			tb.Fatal(err)
		}
		return token
	}
}
