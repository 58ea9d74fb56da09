package near

import (
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	pausePeriod = 250 * time.Millisecond
	pauseSlots  = 64
)

// Pauses remembers the kinds of a tenant for which a read has just left no copy. A decision that
// lacks such an input asks a node at once, because it would have to after its reads too. All pauses
// end with the current period, and the next decision tries again.
//
// Pauses share a few slots. So however many tenants a store cannot keep, a period has only so many
// reads in vain. A shared slot may send another decision to a node, but only in that period,
// because each period assigns the slots differently. The zero value has no pauses.
type Pauses struct {
	slots [pauseSlots]atomic.Int64 // the period of the latest pause
}

// Add begins a pause.
func (p *Pauses) Add(tenant, kind string, now Instant) {
	slot, period := p.slot(tenant, kind, now)
	slot.Store(period)
}

// Has reports whether a pause runs.
func (p *Pauses) Has(tenant, kind string, now Instant) bool {
	slot, period := p.slot(tenant, kind, now)
	return slot.Load() == period
}

func (p *Pauses) slot(tenant, kind string, now Instant) (_ *atomic.Int64, period int64) {
	period = 1 + int64(now.monotonic/pausePeriod)
	var hash xxhash.Digest
	hash.ResetWithSeed(uint64(period))
	_, _ = hash.WriteString(tenant)
	_, _ = hash.WriteString(kind)
	return &p.slots[hash.Sum64()%pauseSlots], period
}
