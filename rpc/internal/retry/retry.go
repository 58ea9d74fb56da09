package retry

import (
	"context"
	"time"

	"golang.org/x/time/rate"
)

// OwnerPatience is how long a node holds an answer back for another owner's.
const OwnerPatience = time.Second

// Within shortens the time of a retry, so that the caller still gets the first outcome.
func Within(ctx context.Context, patience time.Duration) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return patience
	}
	return min(patience, time.Until(deadline)*3/4)
}

// A budget allows this many useless retries: at once, and then in each second.
const (
	burst     = 100
	perSecond = 20
)

// Budget limits the retries that bring no better answer. So if one node is cut off, all its callers
// ask another. If the origin is down for all, the load hardly grows.
type Budget struct{ left *rate.Limiter }

// NewBudget returns a full budget.
func NewBudget() *Budget { return &Budget{rate.NewLimiter(perSecond, burst)} }

// Allows reports whether a retry may begin.
func (b *Budget) Allows() bool { return b.left.Tokens() >= 1 }

// Waste counts a useless retry.
func (b *Budget) Waste() { b.left.Allow() }
