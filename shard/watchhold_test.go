package shard

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// withQueries reads both listed kinds from a database. The kind "cost" stands for a balance.
func withQueries(c *cache.Config) {
	for _, k := range c.Kinds[:2] {
		k.Relayed, k.NoLag = true, true
	}
	c.Kinds[0].Debited = true
	c.Kinds[0].TTL = 5 * time.Minute
}

// proveCommits gives the node its proofs of the database until stop.
func (f *fixture) proveCommits() (stop func()) {
	ctx, cancel := context.WithCancel(f.Context())
	go func() {
		for ticks := time.Tick(time.Second); ctx.Err() == nil; {
			f.node.cache.ProveCommits(time.Now())
			select {
			case <-ticks:
			case <-ctx.Done():
			}
		}
	}()
	return cancel
}

// follow watches a tenant for near caches. Stop returns the updates.
func (f *fixture) follow(tenant string) (stop func() []WatchUpdate) {
	ctx, cancel := context.WithCancel(f.Context())
	commands := make(chan []WatchCommand, 1)
	commands <- []WatchCommand{{ID: 1, Tenant: tenant}}
	var all []WatchUpdate
	var running sync.WaitGroup
	running.Go(func() {
		_ = f.node.WatchMany(ctx, commands, func(some []WatchUpdate) error {
			all = append(all, some...)
			return nil
		})
	})
	f.wait(0)
	return func() []WatchUpdate {
		cancel()
		running.Wait()
		return all
	}
}

// withSlowItems runs a test with the loaded tenant "t", whose items take some time to read.
func withSlowItems(t *testing.T, delay time.Duration, test func(f *fixture)) {
	t.Helper()
	testNode(t, Config{}, func(f *fixture) {
		defer f.proveCommits()()
		f.origin.itemDelay = delay
		f.readLists("t")
		f.wait(2 * time.Second)
		f.origin.setValue("2")
		test(f)
	}, withQueries)
}

func TestChangesReachNearCachesWithValues(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		delay time.Duration
		kinds []string // change 2 ms apart
		want  []string
	}{
		"debit":      {5 * ms, []string{"cost"}, []string{"5ms cost=2"}},
		"slow debit": {300 * ms, []string{"cost"}, []string{"100ms cost", "300ms cost=2 follows"}},
		"revocation": {5 * ms, []string{"role"}, []string{"0s role", "5ms role=2 follows"}},
		"revocation behind a debit": {5 * ms, []string{"cost", "role"}, []string{
			"2ms cost", "2ms role", "5ms cost=2 follows", "7ms role=2 follows",
		}},
	} {
		withSlowItems(t, c.delay, func(f *fixture) {
			stop, start := f.follow("t"), time.Now()
			for _, kind := range c.kinds {
				f.node.ItemsChanged("t", kind, []string{"a"})
				f.wait(2 * ms)
			}
			f.wait(time.Second)
			var got []string
			for _, u := range stop() {
				if u.Change == nil {
					continue
				}
				text := fmt.Sprint(u.At.Sub(start), " ", u.Change.Kind.Name)
				if u.Value != nil {
					text += "=" + string(u.Value.Value)
				}
				if u.Change.Reread {
					text += " follows"
				}
				got = append(got, text)
			}
			if !slices.Equal(got, c.want) {
				f.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestPlainWatchGetsOneChangeAtOnce(t *testing.T) {
	withSlowItems(t, 5*time.Millisecond, func(f *fixture) {
		w := f.watch("t", nil)
		defer w.close()
		f.wantUpdates(w, "proof")
		f.node.ItemsChanged("t", "cost", []string{"a"})
		f.wantUpdates(w, "changed a", "nothing")
	})
}

// TestNothingOvertakesAHeldChange draws the speed of the origin, and a stream of changes.
func TestNothingOvertakesAHeldChange(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		delay := time.Millisecond << random.IntN(10)
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withSlowItems(t, delay, func(f *fixture) {
				stop := f.follow("t")
				changes := f.changeAtRandom(random)
				f.wait(2 * time.Second)
				checkOrder(f.T, changes, stop())
			})
		})
	}
}

type timedChange struct {
	kind, key string
	at        time.Time
}

// changeAtRandom makes many debits, some of them in bulk, and a few revocations.
func (f *fixture) changeAtRandom(random *rand.Rand) (changes []timedChange) {
	pause := int64(10 * time.Millisecond << random.IntN(5))
	for range 100 {
		f.wait(time.Duration(1 + random.Int64N(pause)))
		kind, keys := "cost", tenantNames(1+random.IntN(3))
		switch random.IntN(30) {
		case 0, 1:
			kind = "role"
		case 2:
			keys = tenantNames(watchBatch + 1)
		}
		f.node.ItemsChanged("t", kind, keys)
		for _, key := range keys {
			changes = append(changes, timedChange{kind, key, time.Now()})
		}
	}
	return changes
}

// checkOrder checks that each change leaves in time and before the next proof, and that proofs go
// on.
func checkOrder(t *testing.T, changes []timedChange, updates []WatchUpdate) {
	t.Helper()
	for _, c := range changes {
		next := slices.IndexFunc(updates, func(u WatchUpdate) bool {
			names := u.Change != nil && u.Change.Kind.Name == c.kind && u.Change.Key == c.key
			if u.Proven { // one of the same instant may leave between two keys of an event
				return u.At.After(c.at)
			}
			return !u.At.Before(c.at) && names && !u.Change.Confirmed
		})
		if next < 0 || updates[next].Proven {
			t.Fatalf("a proof has overtaken %v", c)
		}
		waited := updates[next].At.Sub(c.at)
		if waited > maxHold || (c.kind == "role" && waited > 0) {
			t.Fatalf("%v has waited %v", c, waited)
		}
	}
	proofs := slices.DeleteFunc(updates, func(u WatchUpdate) bool { return !u.Proven })
	for i := 1; i < len(proofs); i++ {
		if gap := proofs[i].At.Sub(proofs[i-1].At); gap > maxProofInterval+maxHold {
			t.Fatalf("%v without a proof", gap)
		}
	}
}
