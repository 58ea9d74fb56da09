package near

import (
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	pausePeriod  = 250 * time.Millisecond
	pauseSlots   = 1024
	sharedPauses = 64
)

// Pauses remembers the kinds of a tenant for which a read has just left no copy. A decision that
// lacks such an input asks a node at once, because it would have to after its reads too. All pauses
// end with the current period, and the next decision tries again.
//
// A store without room may fail to keep any number of tenants. They then share a few pauses, so a
// period has a limit of useless reads. Each period groups them differently. With room, a pause
// must not keep another tenant from loading. The zero value has no pauses.
type Pauses struct {
	slots [pauseSlots]atomic.Uint64 // the mark of the latest pause
}

// Add begins a pause.
func (p *Pauses) Add(tenant, kind string, now Instant, hasRoom bool) {
	mark := pauseMark(tenant, kind, now, hasRoom)
	p.slots[mark%pauseSlots].Store(mark)
}

// Has reports whether a pause runs.
func (p *Pauses) Has(tenant, kind string, now Instant, hasRoom bool) bool {
	mark := pauseMark(tenant, kind, now, hasRoom)
	return p.slots[mark%pauseSlots].Load() == mark
}

// pauseMark has the period in its upper half, and a hash in the lower.
func pauseMark(tenant, kind string, now Instant, hasRoom bool) uint64 {
	period := uint64(1 + int64(now.monotonic/pausePeriod))
	var hash xxhash.Digest
	hash.ResetWithSeed(period)
	_, _ = hash.WriteString(tenant)
	_, _ = hash.WriteString(kind)
	if hasRoom {
		return period<<32 | hash.Sum64()>>32
	}
	return period<<32 | hash.Sum64()%sharedPauses
}
