package guard

import (
	"cmp"
	"time"
)

// IsDown reports whether the breaker of the whole origin is open.
func (g *Guard) IsDown() bool { return g.breakers.isDown() }

// Refusal returns the fault of a read that an open breaker rejects, even if the next read is to be
// its probe. It returns nil while the breakers of the route are closed.
func (g *Guard) Refusal(rt Route) error {
	isOpen, delay := g.breakers.isOpen(rt)
	if !isOpen {
		return nil
	}
	return openRefusal(delay)
}

// Contact is the end of a read.
type Contact struct {
	At  time.Time
	Err error // nil after a response
	// IsOutage is set if the breaker of the whole origin is open, or all reads have failed for
	// outageTime. The reads of a few tenants do not open that breaker.
	IsOutage bool

	failingSince time.Time
}

const outageTime = 10 * time.Second

func (c *Contact) fail(err error, isOpen bool) {
	c.At = time.Now()
	c.Err = err
	c.failingSince = cmp.Or(c.failingSince, c.At)
	c.IsOutage = isOpen || c.At.Sub(c.failingSince) >= outageTime
}

// LastContact returns the last read that got a response, or failed without one.
func (g *Guard) LastContact() Contact {
	g.breakers.mu.Lock()
	defer g.breakers.mu.Unlock()
	return g.breakers.host.last
}
