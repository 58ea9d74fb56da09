package cache

import (
	"hash/maphash"
	"sync"
	"time"
)

// eventTimes remembers when the items of a node last had an event, in a fixed amount of memory. An
// HTTP cache may keep a response for much longer than a claim lasts, and the audit looks back too.
// A full bucket forgets its oldest event. With 1,000 changed items per second, that takes a minute.
type eventTimes struct {
	mu      sync.Mutex
	buckets [1 << 13][8]eventTime
}

type eventTime struct {
	item uint64 // a hash
	at   instant
}

func (s *store) itemHash(key string) uint64 { return s.tenant.itemHash(s.kind, key) }

func (t *Tenant) itemHash(kind *Kind, key string) uint64 {
	return maphash.Comparable(t.cache.seed, [...]string{t.name, kind.Name, key})
}

// slot returns the slot of an item, or else the oldest one in its bucket. Callers hold mu.
func (e *eventTimes) slot(item uint64) *eventTime {
	bucket := &e.buckets[item%uint64(len(e.buckets))]
	oldest := &bucket[0]
	for i := range bucket {
		if bucket[i].item == item {
			return &bucket[i]
		}
		if bucket[i].at < oldest.at {
			oldest = &bucket[i]
		}
	}
	return oldest
}

func (e *eventTimes) note(item uint64, at instant) {
	e.mu.Lock()
	defer e.mu.Unlock()
	slot := e.slot(item)
	*slot = eventTime{item, max(at, slot.at)}
}

// last returns the arrival of the last event of an item. If the item has no slot, exact is false,
// and the item has had no event after the result.
func (e *eventTimes) last(item uint64) (at instant, exact bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	slot := e.slot(item)
	return slot.at, slot.item == item
}

// LastEvent returns an instant after which an item has had no event, on the clock of [Cache.Now].
func (t *Tenant) LastEvent(kind *Kind, key string) time.Duration {
	at, _ := t.cache.events.last(t.itemHash(kind, key))
	return time.Duration(at)
}
