package hot

import "sync/atomic"

const (
	// hitWorth is how many changes, or reads that travel along, cost as much as one forward.
	hitWorth = 4
	// forwardsPerTry lets a tenant without hits try a fill now and then.
	forwardsPerTry = 100
	// Each tenant gets these in advance.
	freeWaste, freeChanges = 16, 256
)

// account weighs the costs of a tenant's copies against the forwards that they save.
type account struct {
	hits, forwards atomic.Int64 // decisions
	firstFills     atomic.Int64 // of entries that had no copy before
	// waste counts the fills that brought no copy, and the copies that ended before their time.
	waste   atomic.Int64
	changes atomic.Int64 // of the tenant, with or without a copy
}

// allowsFill reports whether the hits pay for the waste. A fill that lasts is free, so a large
// tenant misses only once for each user.
func (a *account) allowsFill() bool {
	return a.waste.Load() < freeWaste+a.hits.Load()*hitWorth+a.forwards.Load()/forwardsPerTry
}

// paysForChanges reports whether the hits pay for following the tenant. First fills count as hits,
// because a large tenant has few until its users return.
func (a *account) paysForChanges() bool {
	return a.changes.Load() < freeChanges+(a.hits.Load()+a.firstFills.Load())*hitWorth
}

// age halves the weight of the past.
func (a *account) age() {
	for _, n := range []*atomic.Int64{&a.hits, &a.forwards, &a.firstFills, &a.waste, &a.changes} {
		n.Add(-(n.Load() + 1) / 2)
	}
}
