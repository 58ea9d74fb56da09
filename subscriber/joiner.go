package subscriber

import (
	"maps"
	"sync"
	"time"
)

// joiner turns the parts that several servers send into one item.
type joiner struct {
	// ttl is the time after which missing parts are forgotten.
	ttl time.Duration

	mu     sync.Mutex
	wholes map[string]*whole // by the names of their missing parts
}

type whole struct {
	item    queued
	missing int
	since   time.Time
}

// newTokens returns names for n parts. None can be guessed from another.
func newTokens(n int) []string {
	tokens := make([]string, n)
	for i := range tokens {
		tokens[i] = token()
	}
	return tokens
}

// expect announces the parts of an item.
func (j *joiner) expect(item queued, parts []string) {
	w := &whole{item: item, missing: len(parts), since: time.Now()}
	j.mu.Lock()
	defer j.mu.Unlock()
	maps.DeleteFunc(j.wholes, func(_ string, o *whole) bool { return w.since.Sub(o.since) > j.ttl })
	for _, part := range parts {
		j.wholes[part] = w
	}
}

// arrive returns the whole for its last part, and false for earlier ones. It returns any other item
// as it is.
func (j *joiner) arrive(item queued, part string) (queued, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	w := j.wholes[part]
	if w == nil || w.item.kind != item.kind {
		return item, true
	}
	delete(j.wholes, part)
	w.missing--
	return w.item, w.missing == 0
}
