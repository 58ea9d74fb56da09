package shard

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

// count returns the number of active tenants that match.
func (s *tenantSet) count(match func(*tenant) bool) (n int) {
	for t := range s.all() {
		if match(t) {
			n++
		}
	}
	return n
}

// checkCensus compares the counts of an idle node with a scan of its tenants.
func checkCensus(t *testing.T, n *Node) {
	t.Helper()
	loading, doubtful := n.counts()
	got := [...]int{n.Active(), loading, doubtful}
	want := [...]int{n.sorted.snapshot().Len(), n.count(isLoading), n.count((*tenant).isDoubtful)}
	if got != want {
		t.Errorf("the node counts %v active, loading, and doubtful tenants, want %v", got, want)
	}
}

// In any history, the census equals a scan, and no work is due for a tenant that rests.
func TestCensusAndRestsAgreeWithAScan(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		r := rand.New(rand.NewPCG(seed, 0))
		testNode(t, Config{IdleTimeout: 45 * time.Second}, func(f *fixture) {
			names, rests := tenantNames(4), 0
			f.origin.delay, f.origin.empty = 300*time.Millisecond, seed%4 == 0
			for range 400 {
				f.disturb(r, names[r.IntN(len(names))])
				f.wait(time.Duration(r.Int64N(int64(2 * time.Second))))
				for one := range f.node.all() {
					if !one.isResting(f.node.Now()) {
						continue
					}
					rests++
					w := f.node.loader.review(one, nil)
					if w.IsDue() || f.node.isIdle(one) ||
						one.isUnproven(f.node.Now()) {
						f.Errorf("seed %d: %s rests while work is due", seed, one.name)
					}
				}
			}
			if rests < 50 {
				f.Errorf("seed %d: tenants rested only %d times", seed, rests)
			}
		}, func(c *cache.Config) { c.Kinds[0].TTL, c.Kinds[1].TTL = 20*time.Second, 40*time.Second })
	}
}

// disturb sometimes does something to a tenant, the bus, or the origin.
func (f *fixture) disturb(r *rand.Rand, tenant string) {
	switch n := r.IntN(100); {
	case n < 15:
		f.read(tenant, "user", "none")
	case n < 19:
		f.node.Gap(tenant, "costs")
	case n < 21:
		f.node.Drop(tenant)
	case n < 22:
		f.node.Doubt(0, subscriber.CauseOverflow)
	case n < 23:
		f.bus.reconnect()
	case n < 25:
		f.origin.fail(errDown, "role")
	case n < 35:
		f.origin.fail(nil, "role")
	}
}
