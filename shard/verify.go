package shard

import (
	"context"
	"sync"
	"time"
)

const (
	// verifyPause is the shortest time between two verifications of a tenant's kind. A publisher that
	// is always silent causes findings without end.
	verifyPause = time.Minute
	// verifyInterval is the time between two passes, and maxVerifications the limit of one pass. The
	// same publisher may be silent for thousands of tenants.
	verifyInterval   = time.Second
	maxVerifications = 10
	// maxUnverified limits the kinds that wait. Beyond it, only a later finding has its kind verified.
	maxUnverified = 1 << 16
)

// verifier decides when a finding of the audit has its kind verified (C11). A finding that comes
// too soon waits, together with all others of its tenant and kind.
type verifier struct {
	verify func(tenantKind)

	mu      sync.Mutex
	waiting map[tenantKind]struct{}
	paused  map[tenantKind]time.Time // since the last verification
}

type tenantKind struct{ tenant, kind string }

func newVerifier(verify func(tenantKind)) *verifier {
	return &verifier{
		verify:  verify,
		waiting: make(map[tenantKind]struct{}), paused: make(map[tenantKind]time.Time),
	}
}

// add records a finding. A verdict takes seconds, so a verification may have covered it since.
func (v *verifier) add(k tenantKind, foundAt time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	isCovered := foundAt.Before(v.paused[k])
	if !isCovered && len(v.waiting) < maxUnverified {
		v.waiting[k] = struct{}{}
	}
}

// begin records a verification that begins now, also at the request of another node.
func (v *verifier) begin(k tenantKind) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.waiting, k)
	v.paused[k] = time.Now()
}

func (v *verifier) run(ctx context.Context) {
	for passes := time.Tick(verifyInterval); ; {
		select {
		case <-passes:
		case <-ctx.Done():
			return
		}
		for _, k := range v.due() {
			v.begin(k) // also if the tenant has left this node
			v.verify(k)
		}
	}
}

// due ends the pauses that are over, and returns the verifications of one pass.
func (v *verifier) due() (next []tenantKind) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for k, since := range v.paused {
		if time.Since(since) >= verifyPause {
			delete(v.paused, k)
		}
	}
	for k := range v.waiting {
		_, isPaused := v.paused[k]
		if !isPaused && len(next) < maxVerifications {
			next = append(next, k)
		}
	}
	return next
}
