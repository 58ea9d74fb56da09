package resp

import (
	"context"
	"net/http"

	"github.com/tenantry/tenantry/cache/usertext"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// caller is the identity of the client of a connection.
type caller struct {
	requests *request.Middleware
	revoked  func() // ends the connection

	// ctx is base with the caller, or nil if the client is unknown.
	base, ctx context.Context //nolint:containedctx // of the connection
	cancel    context.CancelFunc
}

// check returns an error if the client must authenticate first, or cannot do so yet.
func (c *caller) check() error {
	if c.ctx != nil {
		return nil
	}
	return c.identify("")
}

func (c *caller) isKnown() bool { return c.check() == nil }

// identify finds the caller by a token. Without a token, a client certificate can identify it. The
// connection ends soon after the caller has lost a permission.
func (c *caller) identify(token string) error {
	token = usertext.Line(token) // one from a Kubernetes Secret may end with a newline
	header := http.Header{}
	if token != "" {
		header["Authorization"] = []string{"Bearer " + token}
	}
	ctx, cancel := context.WithCancel(c.base)
	ctx, err := c.requests.Identify(ctx, header)
	if err != nil {
		cancel()
		return err
	}
	c.forget()
	c.ctx, c.cancel = ctx, cancel
	c.requests.Recheck(ctx, header, func() {
		if ctx.Err() == nil { // a slow check must not hit the next caller
			c.revoked()
		}
	})
	return nil
}

func (c *caller) forget() {
	if c.ctx != nil {
		c.cancel()
		c.ctx = nil
	}
}

func (c *caller) authorize(tenant string) error {
	return request.AuthorizeTenant(c.ctx, tenant, auth.ScopeRead)
}
