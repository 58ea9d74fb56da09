package request

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/server"
)

// ErrStreamEnds ends a stream without an error. The client goes on with a new one.
var ErrStreamEnds = errors.New("the server stops, or the terms of the stream have changed")

// Stream is a stream of messages to a client that has been admitted. Each stream that can outlive
// a token runs through [Stream.Run], in all protocols.
type Stream[M any] struct {
	// Tenant is the tenant whose data the stream has, if any.
	Tenant string
	// Scope is the scope that the caller needs. Default: [auth.ScopeRead].
	Scope auth.Scope
	// Produce sends messages until ctx ends or send fails.
	Produce func(ctx context.Context, send func(M) error) error
}

// Run runs the stream of a call with the given header, and returns its result:
//
//   - nil if the client should go on with a new stream, for example because the server stops
//   - the error that a new call would get, if the caller has lost its permission
//   - [context.Canceled] if the client is gone
//   - otherwise the error of Produce
func (s Stream[M]) Run(ctx context.Context, m *Middleware, header http.Header,
	send func(M) error) error {
	running, end := s.begin(ctx, m, header)
	defer end(nil)
	err := s.Produce(running, func(message M) error {
		if running.Err() == nil && send(message) != nil {
			end(context.Canceled)
		}
		return running.Err()
	})
	if err = cmp.Or(context.Cause(running), err); errors.Is(err, ErrStreamEnds) {
		return nil
	}
	return err
}

// begin returns a context that ends when the server stops, or the caller's permissions change.
func (s Stream[M]) begin(ctx context.Context, m *Middleware,
	header http.Header) (context.Context, context.CancelCauseFunc) {
	running, end := context.WithCancelCause(ctx)
	stop := server.AfterStopping(ctx, func() { end(ErrStreamEnds) })
	header = header.Clone() // a check may still run when the interceptor sets fromTable
	m.Recheck(running, header, func() {
		end(cmp.Or(s.authorize(running, m, header), ErrStreamEnds))
	})
	return running, func(cause error) { stop(); end(cause) }
}

// authorize checks that the credentials in a header could begin the stream now.
func (s Stream[M]) authorize(ctx context.Context, m *Middleware, header http.Header) error {
	ctx, err := m.Identify(ctx, header)
	if err != nil {
		return err
	}
	scope := cmp.Or(s.Scope, auth.ScopeRead)
	if s.Tenant != "" {
		return AuthorizeTenant(ctx, s.Tenant, scope)
	}
	_, err = AuthorizeScope(ctx, scope)
	return err
}
