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
	seed maphash.Seed

	mu      sync.Mutex
	buckets [1 << 13][8]eventTime
}

type eventTime struct {
	item uint64 // a hash
	at   instant
}

type itemID struct{ tenant, kind, key string }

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

func (e *eventTimes) note(id itemID, at instant) {
	item := maphash.Comparable(e.seed, id)
	e.mu.Lock()
	defer e.mu.Unlock()
	slot := e.slot(item)
	*slot = eventTime{item, max(at, slot.at)}
}

// last returns the arrival of the last event of an item. If the item has no slot, exact is false,
// and the item has had no event after the result.
func (e *eventTimes) last(id itemID) (at instant, exact bool) {
	item := maphash.Comparable(e.seed, id)
	e.mu.Lock()
	defer e.mu.Unlock()
	slot := e.slot(item)
	return slot.at, slot.item == item
}

// LastEvent returns an instant after which an item has had no event, on the clock of [Cache.Now].
func (t *Tenant) LastEvent(kind *Kind, key string) time.Duration {
	at, _ := t.cache.events.last(itemID{t.name, kind.Name, key})
	return time.Duration(at)
}
