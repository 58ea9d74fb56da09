package session

import (
	"context"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client/internal/line"
)

// FitsQuestion reports whether a session can carry the questions of a tenant. Their other names
// must be valid.
func FitsQuestion(tenant string) bool { return new(Read).fits(tenant) }

// Ask lets the node decide the question of a read. It returns nil if ctx ends, or if the session
// ends or stalls.
func (s *Session) Ask(ctx context.Context, m *tenantryv1.SessionRead) *tenantryv1.SessionResult {
	a := &attempt{oversize: m.SizeVT() / maxReadBytes, done: make(chan struct{})}
	a.lateAt = line.LateAt(ctx)
	a.message.Tenant = m.Tenant
	a.message.Traceparent = m.Traceparent
	a.message.Question = m.Question
	if !s.enqueue(a) {
		return nil
	}
	select {
	case <-a.done:
		return a.result
	case <-ctx.Done():
		a.abandoned.Store(true)
		return nil
	}
}
