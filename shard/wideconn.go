package shard

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// The plain forms of a tenant may have other connections than the tenant itself, and a sharded bus
// leaves no choice about that. Such a tenant uses the wide twin of its connection. The twin has the
// doubts of all connections, and their oldest proof. Its fences go through all of them.

// wideConns has the twin of each connection, by its number. It is empty if the bus has only one.
type wideConns struct {
	mu     sync.Mutex // a proof must not overtake the doubt of another connection
	twins  []*busConn
	proofs []time.Time // of each connection; zero: none since its last doubt
}

// connFor returns the connection whose proofs cover a tenant and its plain forms.
func (s *tenantSet) connFor(name string, forms []string) *busConn {
	own := s.bus.Conn(name)
	if slices.ContainsFunc(forms, func(form string) bool { return s.bus.Conn(form) != own }) {
		return s.wide.twins[own]
	}
	return s.conns[own]
}

// doubt passes on the doubt of a connection.
func (w *wideConns) doubt(conn int, now time.Duration) {
	if len(w.twins) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.proofs[conn] = time.Time{}
	for _, twin := range w.twins {
		twin.doubt(now)
	}
}

// prove passes on the proof of a connection, once all have one.
func (w *wideConns) prove(conn int, sent time.Time, now time.Duration) {
	if len(w.twins) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.proofs[conn] = sent
	oldest := slices.MinFunc(w.proofs, time.Time.Compare)
	if oldest.IsZero() {
		return
	}
	for _, twin := range w.twins {
		twin.prove(oldest, now-time.Since(oldest))
	}
}

// fenceFunc is [bus.Fence], or a stronger fence.
type fenceFunc func(ctx context.Context, conn int) error

// throughAll returns a fence that goes through all connections, whichever is asked for.
func (fence fenceFunc) throughAll(conns int) fenceFunc {
	return func(ctx context.Context, _ int) error {
		fences, ctx := errgroup.WithContext(ctx)
		for conn := range conns {
			fences.Go(func() error { return fence(ctx, conn) })
		}
		return fences.Wait()
	}
}
