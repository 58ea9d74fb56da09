// Package near keeps copies of a tenant's answers in an application, and knows which are still
// current. It applies the rules in DESIGN.md. The application follows the changes of
// the tenant, and tells the cache of each message.
package near

import (
	"sync"
	"time"
)

// Cache has copies of answers of one tenant. It is safe for concurrent use.
type Cache[V any] struct {
	// ProofTTL and Bound are coherence.proof_ttl and coherence.bound of the nodes. Behind an origin
	// with a long lag, add origin.max_lag to Bound. Only Keep reads it.
	ProofTTL, Bound time.Duration

	mu     sync.Mutex
	copies map[Key]copied[V]
	// changes has the last change of each key since the time since. No change since then is missing.
	changes map[Key]time.Time
	since   time.Time
	proven  time.Time // the newest proof; zero: none
}

// Key identifies an entry of the tenant.
type Key struct{ Kind, Key string }

type copied[V any] struct {
	value   V
	expires time.Time
}

// maxChanges limits the changes that a cache remembers.
const maxChanges = 4096

// Reset drops all copies. Call it after a reset, and after the first message of a stream that does
// not continue another one.
func (c *Cache[V]) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget()
	c.copies = make(map[Key]copied[V])
}

// forget forgets the changes. Callers hold mu.
func (c *Cache[V]) forget() { c.changes, c.since = make(map[Key]time.Time), time.Now() }

// Change drops the copy of an entry that has changed.
func (c *Cache[V]) Change(k Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.copies, k)
	if len(c.changes) >= maxChanges {
		c.forget()
	}
	c.changes[k] = time.Now()
}

// Prove records a proof by its age.
func (c *Cache[V]) Prove(age time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if proven := time.Now().Add(-age); proven.After(c.proven) {
		c.proven = proven
	}
}

// Keep keeps a FRESH answer, unless it may have changed. Sent is the time before the request was
// sent, and ttl the TTL of the kind without the age of the answer.
func (c *Cache[V]) Keep(k Key, v V, sent time.Time, ttl time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// The node that answered may not have had the latest changes yet.
	seen := sent.Add(-c.Bound)
	if c.since.IsZero() || c.since.After(seen) || c.changes[k].After(seen) {
		return
	}
	c.copies[k] = copied[V]{v, sent.Add(ttl)}
}

// Get returns a copy that is known to be current.
func (c *Cache[V]) Get(k Key) (v V, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	e, ok := c.copies[k]
	if !ok || now.Sub(c.proven) > c.ProofTTL || !now.Before(e.expires) {
		return v, false
	}
	return e.value, true
}
