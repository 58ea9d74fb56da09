package shard

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/wakeup"
	"github.com/tenantry/tenantry/subscriber"
)

// In a cluster, an event can overtake one that another server acknowledged earlier.
func TestCurrentReadTakesAnUnconfirmedEventOnlyInOrder(t *testing.T) {
	for unordered, want := range map[bool]cache.State{false: cache.Provisional, true: cache.Fresh} {
		testNode(t, Config{}, func(f *fixture) {
			f.bus.setStatus(subscriber.ConnStatus{Live: true, Since: time.Now(), Unordered: unordered})
			f.readLists("t")
			f.waitProven(20)
			f.origin.setValue("2")
			f.event("t", "role", "a", "2")
			a, err := f.node.Read(f.Context(), "t", "role", "a", cache.ReadOptions{Current: time.Now()})
			if err != nil || string(a.Value) != "2" || a.State != want {
				f.Errorf("unordered %v: got %s %s, %v, want %s", unordered, a.Value, a.State, err, want)
			}
		})
	}
}

// In a pipeline, a read gets its turn after the reads before it.
func TestLateReadsWaitForOneProof(t *testing.T) {
	for _, delay := range []time.Duration{proofPatience / 2, 10 * proofPatience} {
		var proven time.Time
		fence := func(ctx context.Context, t time.Time) error {
			if began := time.Now(); proven.Before(t) && wakeup.Sleep(ctx, delay) == nil {
				proven = began
			}
			return ctx.Err()
		}
		testNode(t, Config{FenceCommits: fence}, func(f *fixture) {
			f.readLists("t")
			f.waitProven(20)
			arrival := time.Now()
			f.waitProven(2)
			began := time.Now()
			for range 5 {
				_, err := f.node.Read(f.Context(), "t", "role", "a", cache.ReadOptions{Current: arrival})
				if err != nil {
					f.Error(err)
				}
			}
			if took, want := time.Since(began), min(delay, proofPatience); took != want {
				f.Errorf("with a proof of %v, the reads took %v, want %v", delay, took, want)
			}
		}, withRelayedRoles)
	}
}

// The inputs of a decision share their arrival, and ask one after the other. A later request cannot
// use their fence: it may follow an event that the fence has passed.
func TestReadJoinsOnlyAFenceThatBeganAfterItsRequest(t *testing.T) {
	const took = 100 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		conn := &busConn{bus: &fakeBus{status: subscriber.ConnStatus{Live: true}}}
		fences := newSharedFences(conn, func(ctx context.Context, _ int) error {
			return wakeup.Sleep(ctx, took)
		})
		go fences.run(t.Context())

		first := time.Now()
		var waiting sync.WaitGroup
		ask := func(name string, arrival time.Time, want time.Duration) {
			waiting.Go(func() {
				if err := fences.await(t.Context(), arrival); err != nil || time.Since(first) != want {
					t.Errorf("%s: got %v after %v, want %v", name, err, time.Since(first), want)
				}
			})
			time.Sleep(time.Millisecond)
		}
		ask("the first input", first, took)
		ask("the second input", first, took)
		ask("a later request", time.Now(), 2*took)
		waiting.Wait()
		ask("a request after both", time.Now(), 3*took)
		waiting.Wait()
	})
}

// A replica answers a fence while an event that its master has acknowledged is still on its way.
func TestReplicaGivesNoProof(t *testing.T) {
	for name, delay := range map[string]time.Duration{
		"before the read": 0, "during the fence": 10 * time.Millisecond,
	} {
		testNode(t, Config{}, func(f *fixture) {
			f.readLists("t")
			f.waitProven(20)
			f.origin.setValue("2")
			f.bus.call(func() {
				time.Sleep(delay)
				f.bus.setReplicated()
			})
			f.wait(0)
			o := cache.ReadOptions{Current: time.Now()}
			if a, err := f.node.Read(f.Context(), "t", "role", "a", o); string(a.Value) != "2" {
				f.Errorf("a replica %s: got %s, %v, want the origin's 2", name, a.Value, err)
			}
			o.NeedsProof = true
			if _, err := f.node.Read(f.Context(), "t", "role", "a", o); !errors.Is(err, errNoProof) {
				f.Errorf("a replica %s: a second try got %v", name, err)
			}
		})
	}
}
