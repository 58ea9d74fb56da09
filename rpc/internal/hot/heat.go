package hot

import (
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	// A tenant becomes hot with hotYeses within one heatPeriod. Following it then costs less than
	// its forwards do.
	hotYeses   = 8
	heatPeriod = 10 * time.Second
	// maxCounted limits the tenants of a period. Then the next one begins early, and only the busier
	// tenants become hot.
	maxCounted = 8192
)

// heat counts the forwarded yeses of cold tenants. The zero value is ready for use.
type heat struct {
	mu     sync.Mutex
	began  time.Time
	counts map[uint64]int // by the hash of the tenant
}

// count counts a yes, and reports whether the tenant is hot. Its count then begins again.
func (h *heat) count(tenant string, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.began) >= heatPeriod || len(h.counts) >= maxCounted {
		h.began = now
		h.counts = make(map[uint64]int)
	}
	hash := xxhash.Sum64String(tenant)
	h.counts[hash]++
	if h.counts[hash] < hotYeses {
		return false
	}
	delete(h.counts, hash)
	return true
}
