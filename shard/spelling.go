package shard

import (
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/time/rate"

	"github.com/tenantry/tenantry/cache"
)

// spellings warns of names that differ only in letter case. An origin may take them for the same,
// but its events reach only one of them.
type spellings struct {
	foldedTenants bool
	log           *slog.Logger
	// recent has hashes of tenants that were activated: of the name in lowercase in the upper half,
	// and of the name itself in the lower half.
	recent                [1024]atomic.Uint64
	tenantLines, keyLines rate.Sometimes
}

func newSpellings(cfg *Config) *spellings {
	const interval = 10 * time.Minute
	return &spellings{
		foldedTenants: cfg.FoldedTenants, log: cfg.Logger,
		tenantLines: rate.Sometimes{Interval: interval}, keyLines: rate.Sometimes{Interval: interval},
	}
}

var uuid = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// checkTenant looks at a tenant that was activated. Other nodes may own its other spelling, so a
// UUID in uppercase is suspect by itself: databases print them in lowercase.
func (s *spellings) checkTenant(name string) {
	if s.foldedTenants {
		return
	}
	lower := strings.ToLower(name)
	group := xxhash.Sum64String(lower)
	this := group>>32<<32 | xxhash.Sum64String(name)>>32
	last := s.recent[group%uint64(len(s.recent))].Swap(this)
	if last>>32 == this>>32 && last != this || lower != name && uuid.MatchString(lower) {
		s.tenantLines.Do(func() {
			s.log.Warn("a tenant may have two spellings, and events reach only one", "tenant", name,
				"note", "if the origin ignores letter case, set tenants.case to the spelling of its channels")
		})
	}
}

// checkKey looks for an item whose key is this one in lowercase or uppercase.
func (s *spellings) checkKey(t *tenant, k *cache.Kind, key string) {
	for _, other := range [...]string{strings.ToLower(key), strings.ToUpper(key)} {
		if other == key {
			continue
		}
		if a, ok := t.cache.Peek(k, other); ok && !a.Absent {
			s.keyLines.Do(func() {
				s.log.Warn("a key has two spellings, and events reach only one", "tenant", t.name,
					"kind", k.Name, "note", "if the origin ignores letter case, set key_case of the kind")
			})
		}
	}
}
