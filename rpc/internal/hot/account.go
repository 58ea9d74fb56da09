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

// account weighs the fills of one sort of requests against the forwards that copies save them.
type account struct {
	hits, forwards atomic.Int64 // requests
	// waste counts the fills that brought no copy, and the copies that ended before their time.
	waste atomic.Int64
}

// allowsFill reports whether the hits pay for the waste. A fill that lasts is free, so a large
// tenant misses only at first.
func (a *account) allowsFill() bool {
	return a.waste.Load() < freeWaste+a.hits.Load()*hitWorth+a.forwards.Load()/forwardsPerTry
}

func (a *account) age() { halve(&a.hits, &a.forwards, &a.waste) }

// changeAccount weighs the changes of a tenant against its hits.
type changeAccount struct {
	count      atomic.Int64 // with or without a copy
	firstFills atomic.Int64 // of entries that had no copy before
}

// isPaidBy reports whether some hits pay for following the tenant. First fills count as hits,
// because a large tenant has few until its users return.
func (a *changeAccount) isPaidBy(hits int64) bool {
	return a.count.Load() < freeChanges+(hits+a.firstFills.Load())*hitWorth
}

func (a *changeAccount) age() { halve(&a.count, &a.firstFills) }

// halve halves the weight of the past.
func halve(counters ...*atomic.Int64) {
	for _, n := range counters {
		n.Add(-(n.Load() + 1) / 2)
	}
}
