package retry

import (
	"context"
	"time"
)

type lastCallKey struct{}

// WithLastCall returns a context whose reads stop waiting for the origin at a time, on each node,
// and take what memory has in its place. The context goes on, so that this answer still arrives.
// The zero time removes the last call.
func WithLastCall(ctx context.Context, t time.Time) context.Context {
	return context.WithValue(ctx, lastCallKey{}, t)
}

// LastCall returns the time of [WithLastCall], if there is one.
func LastCall(ctx context.Context) (t time.Time, ok bool) {
	t, _ = ctx.Value(lastCallKey{}).(time.Time)
	return t, !t.IsZero()
}
