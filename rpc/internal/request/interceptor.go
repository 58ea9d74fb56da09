package request

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/tenantry/tenantry/rpc/auth"
)

// Middleware authenticates, counts, and traces requests of all protocols, and converts their
// errors.
type Middleware struct {
	// Tracer records the spans of requests. Nil: none.
	Tracer trace.Tracer
	// Names folds the tenants and keys of requests.
	Names Names
	// AcceptPeer reports whether another node may call over the connection of a request.
	AcceptPeer func(context.Context) bool

	authenticate auth.Authenticate
	secret       string
	metrics      *metrics
	log          *slog.Logger
}

// NewMiddleware returns the middleware of a node. The secret authenticates other nodes. Without
// a secret, it admits no node.
func NewMiddleware(authenticate auth.Authenticate, secret string, reg prometheus.Registerer,
	log *slog.Logger) *Middleware {
	return &Middleware{
		authenticate: authenticate, secret: secret, metrics: newMetrics(reg), log: log,
	}
}

// ToError returns an error as callers see it, and logs what they do not see.
func (m *Middleware) ToError(err error) *Error {
	e := asError(err).shorten()
	switch {
	case e.Code == connect.CodeInternal && e.Cause != nil:
		m.log.Error("call failed", "error", err)
	case e.Code == connect.CodeUnavailable || e.Code == connect.CodeUnauthenticated:
		m.log.Debug("call refused", "code", e.Code, "error", err)
	}
	return e
}

// Fail ends a call with an error, and returns the error as callers see it. It waits for
// [Error.Delay] after it has counted the call, so that the delay is not part of the call's time.
func (m *Middleware) Fail(ctx context.Context, call *Call, err error) *Error {
	e := m.ToError(err)
	call.End(e.Code)
	e.holdBack(ctx)
	return e
}

// HandlerOptions authenticate a call before its message is decoded. Then they count it, and
// convert its error or panic.
func (m *Middleware) HandlerOptions() connect.HandlerOption {
	return connect.WithConditionalHandlerOptions(func(spec connect.Spec) []connect.HandlerOption {
		name := strings.TrimPrefix(spec.Procedure, "/")
		method := m.Method(name)
		options := []connect.HandlerOption{
			connect.WithInterceptors(&interceptor{Middleware: m, method: method}),
		}
		if !strings.HasPrefix(name, "grpc.") { // health and reflection are for everybody
			options = append(options, connect.WithRequestGate(m.gate(method, isForNodes(name))))
		}
		return options
	})
}

// gate authenticates. It also counts the calls that it refuses, because interceptors do not
// run for them.
func (m *Middleware) gate(method *Method, forNodes bool) connect.RequestGateFunc {
	return func(ctx context.Context, _ connect.Spec, _ connect.Peer,
		header http.Header) (context.Context, error) {
		authenticated, err := m.Identify(ctx, header)
		if err == nil && forNodes && !IsForwarded(authenticated) {
			err = Unauthenticated(nil)
		}
		if err != nil {
			e := m.ToError(err)
			_, call := method.Start(ctx, header)
			call.End(e.Code)
			header[fromTable] = nil
			return nil, e.ToConnect()
		}
		return authenticated, nil
	}
}

// interceptor observes the calls of one method, and converts their errors and panics.
type interceptor struct {
	*Middleware
	method *Method
}

func (i *interceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (res connect.AnyResponse, err error) {
		ctx, call := i.method.Start(ctx, req.Header())
		defer func() { err = i.finish(ctx, req.Header(), &call, recover(), err) }()
		if err := i.Names.accept(req.Header(), req.Any()); err != nil {
			return nil, err
		}
		res, err = next(ctx, req)
		if call.IsRecorded() {
			var answer any
			if err == nil {
				answer = res.Any()
			}
			call.Describe(ReadAttributes(req.Any(), answer)...)
		}
		if e, ok := errors.AsType[*Error](err); ok && e.Delay > 0 {
			if m, ok := req.Any().(interface{ Reset() }); ok {
				m.Reset() // a flood of batches must not stay in memory during the delay
			}
		}
		return res, err
	}
}

func (i *interceptor) WrapStreamingClient(
	next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (i *interceptor) WrapStreamingHandler(
	next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) (err error) {
		ctx, call := i.method.Start(ctx, conn.RequestHeader())
		defer func() { err = i.finish(ctx, conn.RequestHeader(), &call, recover(), err) }()
		return next(ctx, foldingConn{conn, &i.Names})
	}
}

// finish ends a call and returns its error as the caller gets it.
func (i *interceptor) finish(ctx context.Context, header http.Header, call *Call, panicked any,
	err error) error {
	if panicked != nil {
		err = fromPanic(panicked)
	}
	if err == nil {
		call.End(0)
		return nil
	}
	e := i.Fail(ctx, call, err)
	header[fromTable] = nil
	return e.ToConnect()
}
