package request

import (
	"context"
	"crypto/subtle"
	"errors"
	"net/http"

	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/server"
)

type callerKey struct{}

// WithCaller returns a context with an authenticated caller.
func WithCaller(ctx context.Context, c *auth.Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerFromContext returns the authenticated caller, or nil.
func CallerFromContext(ctx context.Context) *auth.Caller {
	c, _ := ctx.Value(callerKey{}).(*auth.Caller)
	return c
}

// Identify authenticates a client and returns a context with it.
func Identify(ctx context.Context, authenticate auth.Authenticate,
	header http.Header) (context.Context, error) {
	if authenticate == nil {
		return nil, Unauthenticated(nil)
	}
	c, err := authenticate(ctx, header)
	if errors.Is(err, auth.ErrNoKeys) {
		return nil, keysMissing()
	}
	if err != nil {
		return nil, Unauthenticated(err)
	}
	return WithCaller(ctx, c), nil
}

// AuthorizeTenant checks that the caller has a scope for a tenant. Every access to a tenant
// passes through it.
func AuthorizeTenant(ctx context.Context, tenant string, scope auth.Scope) error {
	c := CallerFromContext(ctx)
	if c == nil {
		return Unauthenticated(nil)
	}
	if c.Scope&scope != scope || !c.Tenants.Contains(tenant) {
		return forbidden(c.Name, tenant)
	}
	return nil
}

// AuthorizeScope checks that the caller has a scope, and returns the caller. The answer must
// not show tenants that the caller may not access.
func AuthorizeScope(ctx context.Context, scope auth.Scope) (*auth.Caller, error) {
	c := CallerFromContext(ctx)
	if c == nil {
		return nil, Unauthenticated(nil)
	}
	if c.Scope&scope != scope {
		return nil, forbidden(c.Name, "")
	}
	return c, nil
}

// AuthorizeOperator checks that the caller may change and inspect a whole node: it has
// [auth.ScopeAdmin] for all tenants.
func AuthorizeOperator(ctx context.Context) error {
	c, err := AuthorizeScope(ctx, auth.ScopeAdmin)
	if err == nil && !c.Tenants.All() {
		err = forbidden(c.Name, "")
	}
	return err
}

// Identify authenticates a request and returns a context with its caller. Other nodes send a
// secret. They have authorized their own callers, so they may access all tenants. A request
// with a wrong secret, or over a wrong connection, is refused, even if it has other valid
// credentials.
func (m *Middleware) Identify(ctx context.Context, header http.Header) (context.Context, error) {
	sent := header.Get(peers.SecretHeader)
	if sent == "" {
		return Identify(ctx, m.authenticate, header)
	}
	isSecret := subtle.ConstantTimeCompare([]byte(sent), []byte(m.secret)) == 1
	if !isSecret || !m.AcceptPeer(ctx) {
		return nil, Unauthenticated(nil)
	}
	server.Trust(ctx)
	return WithCaller(ctx, &auth.Caller{
		Name: nodePrefix + header.Get(peers.NodeHeader), Tenants: auth.AllTenants(),
		Scope: auth.ScopeRead | auth.ScopeAdmin, IsNode: true,
	}), nil
}

// IsForwarded reports whether another node sent the request. This node answers it itself,
// owner or not (C8).
func IsForwarded(ctx context.Context) bool {
	c := CallerFromContext(ctx)
	return c != nil && c.IsNode
}

// nodePrefix begins the name of a caller that is a node.
const nodePrefix = "node "

// IsFromNode reports whether the node with a name sent the request.
func IsFromNode(ctx context.Context, name string) bool {
	return IsForwarded(ctx) && CallerFromContext(ctx).Name == nodePrefix+name
}

// RateLimit returns how many requests a tenant may send per second, and how many at once. Without a
// limit, perSecond is 0. It is called for each request.
type RateLimit func(tenant string) (perSecond, burst int)
