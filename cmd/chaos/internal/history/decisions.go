package history

import "cmp"

// The number of a commit also determines its meaning for decisions. Costs and balances are the
// number itself.

// Active reports whether the commit of a user has the status active.
func (c Commit) Active() bool { return c.Number%5 != 0 }

// HasRole reports whether the commit of a user lists the role with the user's key.
func (c Commit) HasRole() bool { return c.Number%7 != 0 }

// Permits reports whether the commit of a role or a plan permits all operations. Otherwise it
// permits none.
func (c Commit) Permits() bool { return c.Number%4 != 0 }

// Unlimited reports whether the commit of a balance covers any cost under the preset saas.
func (c Commit) Unlimited() bool { return c.Number%3 == 0 }

// Decision is a call of Authorize. Its [Read] has the times, the freshness, and the entry of the
// user's status.
type Decision struct {
	// Role, Cost, and Balance are the entries of the other inputs.
	Role, Cost, Balance int32
	SkipCredits         bool
	// SaaS means the preset saas with plans. Plan is then the entry of one more input.
	SaaS bool
	Plan int32
	// Quantity multiplies the cost; 0 means none.
	Quantity uint32
	// InScene marks one of the extra decisions around commits that widen and narrow at once.
	InScene bool

	Allowed bool
	// Reasons are the codes of the reasons.
	Reasons []string
	// CostNumber and BalanceNumber are the answered amounts; 0 without one. CostNumber is
	// the cost of one unit.
	CostNumber, BalanceNumber uint32
}

// Covers reports whether a balance covers the whole quantity of a cost.
func (d *Decision) Covers(balance Commit, cost uint32) bool {
	total := uint64(cost) * uint64(cmp.Or(d.Quantity, 1))
	return (d.SaaS && balance.Unlimited()) || uint64(balance.Number) >= total
}

// AddDecision returns the number of a decision for [Read.Decision].
func (l *Log) AddDecision(d *Decision) uint32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.decisions = append(l.decisions, d)
	return uint32(len(l.decisions))
}

// InputsOf returns the items that the decision of a read depends on.
func (l *Log) InputsOf(r *Read) (items []*Item) {
	d := l.DecisionOf(r)
	entries := []int32{r.Entry, d.Role, d.Cost, d.Balance}
	if d.SaaS {
		entries = append(entries, d.Plan)
	}
	for _, entry := range entries {
		items = append(items, l.Items[l.Entries[entry].Item])
	}
	return items
}

// DecisionOf returns the decision of a read that has one.
func (l *Log) DecisionOf(r *Read) *Decision {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.decisions[r.Decision-1]
}
