package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/server"
)

// credentials authenticate clients.
type credentials struct {
	authenticate auth.Authenticate
	keys         *auth.Keys           // nil without JWTs
	tokenEnds    map[string]time.Time // of the tokens that expire, by name
}

// loadAuth reads the tokens or keys that authenticate clients. The current keys, which may be nil,
// stay if their URL is the same.
func loadAuth(cfg *config.Auth, spelling kinds.Case, current *auth.Keys) (credentials, error) {
	switch cfg.Mode {
	case "none":
		return credentials{authenticate: auth.Anonymous}, nil
	case "tokens":
		file, err := cfg.Tokens()
		if err != nil {
			return credentials{}, err
		}
		ends := make(map[string]time.Time)
		for _, token := range file.Tokens {
			spelling.FoldAll(token.Tenants)
			if token.Expires != nil {
				ends[token.Name] = token.Expires.Time
			}
		}
		return credentials{authenticate: file.List().Authenticate, tokenEnds: ends}, nil
	}
	keys, err := loadKeys("auth.jwt.jwks", cfg.JWT.JWKS, current)
	if err != nil {
		return credentials{}, err
	}
	return credentials{authenticate: cfg.JWT.Verifier(keys, spelling).Authenticate, keys: keys}, nil
}

// loadKeys returns the public keys that a setting names.
func loadKeys(setting string, source config.FileOrURL, current *auth.Keys) (*auth.Keys, error) {
	if current != nil && current.URL() == string(source) {
		return current, nil
	}
	keys, err := source.Keys()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	return keys, nil
}

// tryKeys requests keys whose URL has changed, so that a wrong one locks nobody out. Both may be
// nil.
func tryKeys(setting string, next, current *auth.Keys) error {
	if next == nil || next == current || next.URL() == "" {
		return nil
	}
	if err := next.Refresh(context.Background()); err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	if next.Empty() {
		return fmt.Errorf("%s: %s has no public key for signatures", setting, next.URL())
	}
	return nil
}

// usesTokens returns false if everybody may call.
func (n *Node) usesTokens() bool { return n.settings.Load().cfg.Auth.Mode != "none" }

// refuseConsole returns why the services on the admin port refuse a request, or an empty text. With
// auth.mode, they authenticate the caller like the rpc port. Without it, the addresses and the
// certificates that protect the rpc port do not protect the admin port. Then it serves only this
// machine, and asks for a certificate if the rpc port does. A node in a container cannot see that
// its port is published on loopback. auth.open_console says so.
func (n *Node) refuseConsole(r *http.Request) string {
	if n.usesTokens() {
		return ""
	}
	listen := config.Address(n.Admin())
	open := listen.Loopback() || n.settings.Load().cfg.Auth.OpenConsole
	if !open || !isLoopbackName(r.Host) {
		return "set auth.mode to use the console from other hosts; without it, only a browser on the " +
			"machine of a node that has listen.admin on loopback, or auth.open_console, may see data"
	}
	s := server.ConnectionState(r.Context())
	if n.tls.current.Load().ClientAuth == tls.RequireAndVerifyClientCert &&
		(s == nil || len(s.VerifiedChains) == 0) {
		return "choose a client certificate in your browser, because tls.client_ca is set"
	}
	return ""
}

// refuse answers a request of any protocol. In the body, REST clients read the error, and Connect
// clients read the code and the message. Streams and gRPC clients go by the status.
func refuse(w http.ResponseWriter, status int, body string) {
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(body))
}
