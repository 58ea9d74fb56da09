package guard

import (
	"errors"
	"net"

	"github.com/tenantry/tenantry/cache"
)

// outcomeStarved is the label in the metrics for a time-out with [cache.ErrStarved].
const outcomeStarved = "cpu"

// isStarved reports whether this process alone can use up the time-out of a read. A read on a new
// connection waits for a CPU about eight times.
func (c *Config) isStarved() bool { return c.CPUWait != nil && c.CPUWait() > c.Timeout/8 }

// Blame replaces a time-out that this process may have caused. Such a fault says nothing about the
// origin. A time-out that the origin has reported stays.
func (g *Guard) Blame(err error) error {
	if Outcome(err) != ReasonTimeout || !g.cfg.isStarved() {
		return err
	}
	_, isNetwork := errors.AsType[net.Error](err)
	if isNetwork || errors.Is(err, ErrTimeout) || errors.Is(err, cache.ErrListTooLong) {
		return Fault(ReasonTimeout, "%w", cache.ErrStarved)
	}
	return err
}
