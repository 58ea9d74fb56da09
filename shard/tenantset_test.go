package shard

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

// After concurrent activations and deactivations, the node follows exactly its active
// tenants.
func TestConcurrentActivationAndDeactivation(t *testing.T) {
	defer goleak.VerifyNone(t)
	for range 200 {
		f := newFixture(t, Config{})
		ctx, cancel := context.WithCancel(t.Context())
		var node, callers sync.WaitGroup
		node.Go(func() { _ = f.node.Run(ctx) })
		node.Go(func() { f.bus.run(ctx) })
		tenants := []string{"a", "b"}
		for i := range 6 {
			callers.Go(func() { f.stress(tenants[i%2], i/2) })
		}
		callers.Wait()
		f.checkFollowed()
		cancel()
		node.Wait()
		f.checkEmpty()
	}
}

func TestReadsWhileNodeStops(t *testing.T) {
	defer goleak.VerifyNone(t)
	for range 200 {
		f := newFixture(t, Config{})
		ctx, cancel := context.WithCancel(t.Context())
		var node, callers sync.WaitGroup
		node.Go(func() { _ = f.node.Run(ctx) })
		for i := range 4 {
			callers.Go(func() { f.stress(string(rune('a'+i)), 0) })
		}
		cancel()
		node.Wait()
		callers.Wait()
		f.checkEmpty()
	}
}

// stress repeats one of three operations: read, delete, or change and deactivate.
func (f *fixture) stress(tenant string, operation int) {
	for range 20 {
		switch operation {
		case 0:
			_, err := f.node.Read(context.Background(), tenant, "cost", "a", cache.ReadOptions{})
			if err != nil {
				f.Error(err)
			}
		case 1:
			f.node.Event(&subscriber.Event{Tenant: tenant, TenantDeleted: true})
		default:
			f.node.Event(newEvent(tenant, "cost", "a", "2"))
			if t := f.node.lookup(tenant); t != nil {
				f.node.reconcile()
				f.node.deactivate(t)
			}
		}
	}
}

// fastBus confirms a tenant while Follow still runs.
type fastBus struct {
	node      *Node
	confirmed sync.WaitGroup
}

func (b *fastBus) Follow(tenants ...string) {
	running := make(chan struct{})
	b.confirmed.Go(func() {
		close(running)
		b.node.Confirmed(0, tenants[0])
	})
	<-running
	for range 100 {
		runtime.Gosched()
	}
}

func (*fastBus) Unfollow(...string)               {}
func (*fastBus) Conn(string) int                  { return 0 }
func (*fastBus) Channels(string) []string         { return nil }
func (*fastBus) Fence(context.Context, int) error { return nil }
func (*fastBus) Prove(context.Context, int) error { return nil }
func (*fastBus) Status() []subscriber.ConnStatus  { return make([]subscriber.ConnStatus, 1) }

func TestConfirmationDuringActivation(t *testing.T) {
	f := newFixture(t, Config{})
	b := &fastBus{node: NewWithDefaults(Config{
		Kinds: f.node.kinds.Load().listed, Cache: f.node.cache,
		Limits: Limits{ActivationsPerSecond: 10_000},
	})}
	b.node.SetBus(b)
	for i := range 1000 {
		if b.node.activate(strconv.Itoa(i)) == nil {
			t.Fatal("not activated")
		}
	}
	b.confirmed.Wait()
	for i := range 1000 {
		if got := b.node.State(strconv.Itoa(i)); got != Loading {
			t.Fatalf("tenant %d is %s", i, got)
		}
	}
}

func TestUnknownTenantIsRejectedForAWhile(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.origin.fail(cache.ErrAbsent, "cost", "role")
		f.want("ghost", "cost", "x", "absent fresh origin")
		f.wait(time.Second)
		if f.node.Active() != 0 || len(f.bus.tenants()) != 0 {
			f.Errorf("%d active, the node follows %v", f.node.Active(), f.bus.tenants())
		}
		f.want("ghost", "cost", "x", "absent fresh origin")
		f.wait(20 * time.Second)
		if n := len(f.origin.takeLists()); n != 2 {
			f.Errorf("%d lists of an unknown tenant, want 2", n)
		}
		f.origin.fail(nil, "cost", "role")
		f.wait(11 * time.Second) // the name expires
		f.want("ghost", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		f.wantState("ghost", Live)
	})
}

// usage is the resources that activations may leak.
type usage struct {
	goroutines, followed, active, unknown int
	bytes, heap                           int64
}

func (f *fixture) usage() usage {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	f.node.unknown.mu.Lock()
	defer f.node.unknown.mu.Unlock()
	return usage{
		goroutines: f.countGoroutines(), followed: len(f.bus.tenants()), active: f.node.Active(),
		unknown: len(f.node.unknown.until), bytes: f.node.cache.Bytes(), heap: int64(m.HeapAlloc),
	}
}

// countGoroutines counts within the bubble. Other goroutines come and go in real time.
func (f *fixture) countGoroutines() int {
	stacks := make([]byte, 4<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	n := bytes.Count(stacks, []byte(", synctest bubble "))
	if n == 0 {
		f.Fatalf("no stack names the bubble:\n%.500s", stacks)
	}
	return n
}

// sideBySide calls f for 0 to n-1, a hundred at a time. Each first read waits for the bus.
func sideBySide(n int, f func(int)) {
	for first := 0; first < n; first += 100 {
		var calls sync.WaitGroup
		for i := first; i < min(first+100, n); i++ {
			calls.Go(func() { f(i) })
		}
		calls.Wait()
	}
}

// Most of 100,000 tenants become idle, some are dropped, and some are unknown to the origin.
func TestActivationsLeaveNothingBehind(t *testing.T) {
	activations := 100_000
	if testing.Short() || raceEnabled {
		activations = 3_000
	}
	const batches = 50
	batch := activations / batches
	cfg := Config{IdleTimeout: 5 * time.Second, Limits: Limits{ActivationsPerSecond: 1_000_000}}
	testNode(t, cfg, func(f *fixture) {
		activate := func(first int) {
			sideBySide(batch, func(i int) {
				name := fmt.Sprint("tenant-", first+i)
				f.want(name, "cost", "a", "1 fresh origin")
				if i%10 == 0 {
					f.bus.call(func() { f.node.Event(newEvent(name, "cost", "a", "2")) })
				}
			})
			f.wait(2 * time.Second)
			if n := f.node.Active(); n != batch {
				f.Fatalf("%d active", n)
			}
			for i := range batch / 4 {
				f.node.Drop(fmt.Sprint("tenant-", first+4*i))
			}
			f.wait(10 * time.Second)
			f.origin.takeLists()
		}
		readUnknown := func(first int) {
			f.origin.fail(cache.ErrAbsent, "cost", "role")
			sideBySide(batch, func(i int) {
				f.want(fmt.Sprint("unknown-", first+i), "cost", "none", "absent fresh origin")
			})
			f.wait(2 * time.Second)
			f.origin.fail(nil, "cost", "role")
			f.wait(35 * time.Second)
			f.origin.takeLists()
		}
		activate(0)
		readUnknown(0)
		before := f.usage()
		for b := range batches {
			if b%10 == 9 {
				readUnknown(b * batch)
			} else {
				activate(b * batch)
			}
		}
		after := f.usage()
		growth := float64(after.heap-before.heap) / float64(activations)
		f.Logf("%d activations: before %+v, after %+v: %.1f bytes of heap each", activations, before,
			after, growth)
		before.heap, after.heap = 0, 0
		if want := (usage{goroutines: before.goroutines}); before != want || after != want {
			f.Errorf("before %+v, after %+v", before, after)
		}
		if growth >= 64 {
			f.Errorf("%.1f bytes of heap for each activation", growth)
		}
	})
}
