package shard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
	"github.com/tenantry/tenantry/cache/wakeup"
	"github.com/tenantry/tenantry/subscriber"
)

// fixture is a node between a fake bus and a fake origin.
type fixture struct {
	*testing.T
	node   *Node
	bus    *fakeBus
	origin *fakeOrigin
	stop   func() // stops the node and waits until Run has returned
}

func newFixture(t *testing.T, cfg Config, configure ...func(*cache.Config)) *fixture {
	f := &fixture{T: t, origin: &fakeOrigin{start: time.Now(), value: "1", errs: map[string]error{}}}
	f.bus = &fakeBus{
		poke: make(chan struct{}, 1), followed: map[string]int{},
		status: subscriber.ConnStatus{Live: true, Since: time.Now()},
	}
	kind := func(id int, name string, class cache.Class) *cache.Kind {
		return &cache.Kind{
			ID: id, Name: name, Class: class, Listed: class == cache.Critical, TTL: time.Hour,
			NegativeTTL: time.Minute, MaxStale: time.Minute, ConfirmAfter: 200 * time.Millisecond,
		}
	}
	cfg.Kinds = append([]*cache.Kind{
		kind(0, "cost", cache.Critical), kind(1, "role", cache.Critical),
		kind(2, "user", cache.Reference),
	}, cfg.Kinds...)
	c := cache.Config{
		Kinds: cfg.Kinds, Origin: reader{origintest.New(f.origin, origin.Config{}), f.origin},
		MaxLag:      10 * time.Second,
		SoftTimeout: 200 * time.Millisecond,
	}
	for _, change := range configure {
		change(&c)
	}
	cfg.Cache = cachetest.New(c)
	f.node = NewWithDefaults(cfg)
	f.bus.node = f.node
	f.node.SetBus(f.bus)
	return f
}

// NewWithDefaults is shardtest.New. TestMain sets it.
var NewWithDefaults func(Config) *Node

func limitsOf(tenants, activationsPerSecond, resyncPerSecond int) Limits {
	return Limits{
		ActiveTenants: tenants, ActivationsPerSecond: activationsPerSecond,
		ResyncPerSecond: resyncPerSecond, TenantWatches: 10_000,
	}
}

// withoutLag turns second reads and disputes off, as "origin.max_lag: 0s" does.
func withoutLag(c *cache.Config) { c.MaxLag = 0 }

// withSlowLists lets the lists of the origin take hours, as a high origin.timeout does. Its limit
// of reads in flight is above the number of workers.
func withSlowLists(c *cache.Config) {
	c.Origin = origintest.New(c.Origin.(reader).source, origin.Config{
		Timeout: 2 * time.Hour, ListTimeout: 2 * time.Hour, Concurrency: 1000,
	})
}

// reader is the real reader, and the source behind it.
type reader struct {
	cache.Origin
	source *fakeOrigin
}

// testNode runs a test with a running node in a bubble. At the end, it checks that the node
// holds nothing.
func testNode(t *testing.T, cfg Config, test func(f *fixture), configure ...func(*cache.Config)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, cfg, configure...)
		ctx, cancel := context.WithCancel(t.Context())
		var fakes, node sync.WaitGroup
		fakes.Go(func() { f.bus.run(ctx) })
		fakes.Go(func() { _ = f.node.cache.Run(ctx) })
		nodeCtx, stop := context.WithCancel(ctx)
		node.Go(func() { _ = f.node.Run(nodeCtx) })
		f.stop = func() { stop(); node.Wait() }
		f.node.Proof(0, time.Now())
		test(f)
		f.stop()
		cancel()
		fakes.Wait()
		f.checkEmpty()
	})
}

// checkEmpty checks that the node follows no tenant and holds no entry.
func (f *fixture) checkEmpty() {
	f.Helper()
	if tenants := f.bus.tenants(); len(tenants) > 0 {
		f.Errorf("the node still follows %v", tenants)
	}
	checkCensus(f.T, f.node)
	if active, bytes := f.node.Active(), f.node.cache.Bytes(); active != 0 || bytes != 0 {
		f.Errorf("the node still holds %d tenants and %d bytes", active, bytes)
	}
}

// checkFollowed checks that the node follows exactly its active tenants, each once.
func (f *fixture) checkFollowed() {
	f.Helper()
	for name, n := range f.bus.followed {
		if !f.node.Holds(name) || n != 1 {
			f.Errorf("%s is followed %d times, active %v", name, n, f.node.Holds(name))
		}
	}
	if size := f.node.byName.Size(); size != f.node.Active() || size != len(f.bus.tenants()) {
		f.Errorf("%d tenants, %d counted, %d followed", size, f.node.Active(), len(f.bus.tenants()))
	}
}

// wait advances the time of the bubble, and waits until all goroutines are idle.
func (f *fixture) wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	checkCensus(f.T, f.node)
}

// read reads a key and ignores the result.
func (f *fixture) read(tenant, kind, key string) {
	_, _ = f.node.Read(f.Context(), tenant, kind, key, cache.ReadOptions{})
}

// readLists reads an item of each listed kind, so that a doubt makes their lists due.
func (f *fixture) readLists(tenant string) {
	f.read(tenant, "cost", "a")
	f.read(tenant, "role", "a")
}

// want reads a key and compares the result: "value state source", "absent state source", or
// the type of the error.
func (f *fixture) want(tenant, kind, key, want string) {
	f.Helper()
	a, err := f.node.Read(f.Context(), tenant, kind, key, cache.ReadOptions{})
	value := string(a.Value)
	if a.Absent {
		value = "absent"
	}
	source := [...]string{"memory", "event", "peer", "origin"}[a.Source]
	got := fmt.Sprintf("%s %s %s", value, a.State, source)
	if err != nil {
		got = fmt.Sprintf("%T", err)
	}
	if got != want {
		f.Fatalf("read %s %s %s: got %q, want %q", tenant, kind, key, got, want)
	}
}

func (f *fixture) wantState(tenant string, want State) {
	f.Helper()
	if got := f.node.State(tenant); got != want {
		f.Fatalf("tenant %s is %s, want %s", tenant, got, want)
	}
}

// newEvent returns an event that sets one entry.
func newEvent(tenant, kind, key, value string) *subscriber.Event {
	return &subscriber.Event{Tenant: tenant, Changes: []subscriber.Change{
		{Kind: kind, Key: key, Effect: subscriber.Set, Value: []byte(value)},
	}}
}

// fakeBus is a bus with one connection. One goroutine calls the handler, in order.
type fakeBus struct {
	server atomic.Uint64 // buses with the same server have the same marks
	node   *Node
	delay  time.Duration // before the confirmation of a tenant
	poke   chan struct{} // capacity 1: calls is not empty

	mu       sync.Mutex
	silent   bool           // sends no proofs
	followed map[string]int // follows minus unfollows, by tenant
	status   subscriber.ConnStatus
	calls    []func() // pending calls of the handler
}

func (b *fakeBus) Follow(tenants ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range tenants {
		b.followed[name]++
		b.calls = append(b.calls, func() {
			time.Sleep(b.delay) // sleep: only tests in a bubble set a delay
			b.node.Confirmed(0, name)
		})
	}
	wakeup.Poke(b.poke)
}

func (b *fakeBus) Unfollow(tenants ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range tenants {
		if b.followed[name]--; b.followed[name] == 0 {
			delete(b.followed, name)
		}
	}
}

func (b *fakeBus) Conn(string) int { return 0 }

// Fence waits for the earlier calls of the handler.
func (b *fakeBus) Fence(ctx context.Context, _ int) error {
	done := make(chan struct{})
	b.call(func() { b.mark(); close(done) })
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Prove is Fence, because the bus never moves.
func (b *fakeBus) Prove(ctx context.Context, conn int) error { return b.Fence(ctx, conn) }

func (b *fakeBus) Channels(tenant string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.followed[tenant] == 0 {
		return nil
	}
	return []string{"crm:" + tenant + ":costs"}
}

func (b *fakeBus) Status() []subscriber.ConnStatus {
	b.mu.Lock()
	defer b.mu.Unlock()
	return []subscriber.ConnStatus{b.status}
}

func (b *fakeBus) setStatus(s subscriber.ConnStatus) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status = s
}

// call queues a call of the handler.
func (b *fakeBus) call(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.calls = append(b.calls, f)
	wakeup.Poke(b.poke)
}

// tenants returns the followed tenants, sorted.
func (b *fakeBus) tenants() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.followed))
}

func (b *fakeBus) setSilent(silent bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.silent = silent
}

func (b *fakeBus) setReplicated() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status.Replicated = true
}

// reconnect raises a doubt and confirms all followed tenants again.
func (b *fakeBus) reconnect() {
	b.call(func() {
		status := b.Status()[0]
		b.setStatus(subscriber.ConnStatus{})
		b.node.Doubt(0, subscriber.CauseConnection)
		b.setStatus(status)
	})
	for _, name := range b.tenants() {
		b.call(func() { b.node.Confirmed(0, name) })
	}
}

// mark delivers the marks of the last two seconds.
func (b *fakeBus) mark() {
	for _, ago := range []int64{1, 0} {
		mark := uint64(time.Now().Unix()-ago) + b.server.Load()<<32
		if found, _ := b.node.conns[0].marks.sinceReconnect(mark); !found {
			b.node.Mark(0, mark)
		}
	}
}

// run calls the handler with a delay of 10 ms, and sends a proof and a mark each second.
func (b *fakeBus) run(ctx context.Context) {
	var provenAt time.Time
	time.Sleep(time.Millisecond / 2) // sleep: never act at the same instant as a test
	for ctx.Err() == nil {
		b.mu.Lock()
		calls, silent := b.calls, b.silent
		b.calls = nil
		b.mu.Unlock()
		for _, call := range calls {
			call()
		}
		if now := time.Now(); now.Sub(provenAt) >= time.Second {
			if provenAt = now; !silent {
				b.node.Proof(0, now)
				b.mark()
			}
		}
		select {
		case <-b.poke:
			time.Sleep(10 * time.Millisecond) // sleep: the latency of the bus
		case <-time.After(time.Until(provenAt.Add(time.Second))):
		case <-ctx.Done():
		}
	}
}

// listRead is one read of a list from the fake origin.
type listRead struct {
	tenant, kind string
	at           time.Duration // since the start of the test
}

// fakeOrigin has the item "a" of every kind and tenant. It also has every user except
// "none", but its list of users does not contain them.
type fakeOrigin struct {
	start time.Time

	mu        sync.Mutex
	value     string
	errs      map[string]error // for lists by kind, and for single items: ""
	delay     time.Duration    // of lists
	itemDelay time.Duration
	lists     []listRead
	itemReads int
	empty     bool // lists have no items
}

func (o *fakeOrigin) setValue(value string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.value = value
}

var errDown = errors.New("refused")

func (o *fakeOrigin) Item(_ context.Context, _ string, k *cache.Kind, key,
	_ string) (cache.Document, error) {
	if o.itemDelay > 0 {
		time.Sleep(o.itemDelay) // sleep: only tests in a bubble set a delay
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.itemReads++
	if err := o.errs[""]; err != nil {
		return cache.Document{}, err
	}
	if key != "a" && (k.Name != "user" || key == "none") {
		return cache.Document{}, cache.ErrAbsent
	}
	return cache.Document{Value: []byte(o.value), Version: 1, Versioned: true}, nil
}

func (o *fakeOrigin) Items(ctx context.Context, tenant string, k *cache.Kind,
	_, _ string) (docs []cache.Document, list cache.ListResult, err error) {
	o.mu.Lock()
	o.lists = append(o.lists, listRead{tenant, k.Name, time.Since(o.start)})
	err, delay, value, empty := o.errs[k.Name], o.delay, o.value, o.empty
	o.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, list, ctx.Err()
	}
	if err != nil || empty {
		return nil, list, err
	}
	return []cache.Document{{Key: "a", Value: []byte(value), Version: 1, Versioned: true}}, list, nil
}

// takeLists returns the reads of lists since the last call.
func (o *fakeOrigin) takeLists() []listRead {
	o.mu.Lock()
	defer o.mu.Unlock()
	lists := o.lists
	o.lists = nil
	return lists
}

// countItems returns the number of reads of single items.
func (o *fakeOrigin) countItems() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.itemReads
}

// fail makes reads fail, or succeed again if err is nil: lists of some kinds, or single
// items for "".
func (o *fakeOrigin) fail(err error, kinds ...string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, kind := range kinds {
		o.errs[kind] = err
	}
}
