package hot

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

const (
	// A tenant becomes hot with hotForwards within one heatPeriod that copies could have saved.
	// Following it then costs less than its forwards do.
	hotForwards = 8
	heatPeriod  = 10 * time.Second
	// maxCounted limits the tenants of a period. Then the next one begins early, and only the busier
	// tenants become hot.
	maxCounted = 8192
)

// heat counts the forwards of cold tenants. The zero value is ready for use.
type heat struct {
	mu     sync.Mutex
	began  time.Time
	counts map[uint64]int // by the hash of the tenant
}

// count counts a forward, and reports whether the tenant is hot. Its count then begins again.
func (h *heat) count(tenant string, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.began) >= heatPeriod || len(h.counts) >= maxCounted {
		h.began = now
		h.counts = make(map[uint64]int)
	}
	hash := xxhash.Sum64String(tenant)
	h.counts[hash]++
	if h.counts[hash] < hotForwards {
		return false
	}
	delete(h.counts, hash)
	return true
}

// repeats remembers about as many recent keys as a hot cache has room for. Copies cannot help a
// scan, so only a key that comes again heats its tenant. The zero value is ready for use.
type repeats [1 << 15]atomic.Uint32

// has reports whether a key is among the recent ones, and adds it.
func (r *repeats) has(k request.Key) bool {
	hash := dispatch.EntryID(k)
	mark := uint32(hash>>32) | 1
	return r[hash%uint64(len(r))].Swap(mark) == mark
}
