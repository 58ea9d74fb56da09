package cache

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// fixture is a cache with one tenant, and with the settings of a node that has no configuration.
type fixture struct {
	*testing.T
	origin *fakeOrigin
	cache  *Cache
	bus    *BusState
	tenant *Tenant
	cost   *Kind // critical and listed
	user   *Kind // reference
}

// inBubble runs a test in a bubble. The cache runs, and the tenant is subscribed. The bus has one
// proof; prove adds more.
func inBubble(t *testing.T, configure func(*Config), test func(f *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, configure)
		stop := f.start()
		test(f)
		stop()
	})
}

func newFixture(t *testing.T, configure func(*Config)) *fixture {
	f := &fixture{
		T: t, origin: newFakeOrigin(),
		cost: &Kind{
			ID: 0, Name: "cost", Class: Critical, Listed: true,
			TTL: time.Hour, NegativeTTL: 30 * time.Second, MaxStale: 5 * time.Minute,
			ConfirmAfter: 200 * time.Millisecond,
		},
		user: &Kind{
			ID: 1, Name: "user", Class: Reference,
			TTL: 5 * time.Minute, NegativeTTL: 30 * time.Second, MaxStale: 24 * time.Hour,
			ConfirmAfter: 200 * time.Millisecond,
		},
	}
	cfg := Config{
		Kinds: []*Kind{f.cost, f.user}, Origin: guard(f.origin),

		MaxLag: testMaxLag, SoftTimeout: 200 * time.Millisecond, Widens: widensAmount,
	}
	if configure != nil {
		configure(&cfg)
	}
	f.cache = NewWithDefaults(cfg)
	f.bus = f.cache.NewBusState()
	f.tenant = f.cache.NewTenant("acme", f.bus)
	return f
}

// withoutLag turns second reads and disputes off, as "origin.max_lag: 0s" does. Call it first.
func (f *fixture) withoutLag() { f.cache.lag = late.NewRule(0, promisedBound) }

// withoutList takes the list from the costs, so that each miss reads its item. Call it first.
func (f *fixture) withoutList() { f.cost.Listed = false }

// start runs the cache and subscribes the tenant. The result stops the cache and checks the
// charges.
func (f *fixture) start() (stop func()) {
	ctx, cancel := context.WithCancel(f.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = f.cache.Run(ctx) })
	f.subscribe()
	return func() {
		cancel()
		running.Wait()
		f.checkCharges()
	}
}

// subscribe begins a generation with a proof.
func (f *fixture) subscribe() {
	f.bus.Prove(time.Now())
	f.tenant.BeginGeneration()
}

// prove waits for d while the bus gets a proof each second.
func (f *fixture) prove(d time.Duration) {
	for end := time.Now().Add(d); ; time.Sleep(min(time.Second, time.Until(end))) {
		f.bus.Prove(time.Now())
		if !time.Now().Before(end) {
			return
		}
	}
}

func (f *fixture) read(k *Kind, key string, o ReadOptions) (Answer, error) {
	return f.tenant.Read(f.Context(), k, key, o)
}

// want reads a key and compares the result in the format of describe.
func (f *fixture) want(k *Kind, key, want string) {
	f.Helper()
	f.wantWith(k, key, ReadOptions{}, want)
}

// wantItem is want for a read that asks the origin for its item, and waits for no list.
func (f *fixture) wantItem(k *Kind, key, want string) {
	f.Helper()
	f.wantWith(k, key, ReadOptions{HasMaxAge: true}, want)
}

func (f *fixture) wantWith(k *Kind, key string, o ReadOptions, want string) {
	f.Helper()
	if got := describe(f.read(k, key, o)); got != want {
		f.Fatalf("read %s %s: got %q, want %q", k.Name, key, got, want)
	}
}

// describe formats an answer as "value state source", with "absent" for a missing item. For an
// error, it returns the type.
func describe(a Answer, err error) string {
	if err != nil {
		return fmt.Sprintf("%T", err)
	}
	value := string(a.Value)
	if a.Absent {
		value = "absent"
	}
	source := [...]string{"memory", "event", "peer", "origin"}[a.Source]
	return fmt.Sprintf("%s %s %s", value, a.State, source)
}

// peek returns the answer of Peek in the format of describe, or "nothing".
func (f *fixture) peek(k *Kind, key string) string {
	a, ok := f.tenant.Peek(k, key)
	if !ok {
		return "nothing"
	}
	return describe(a, nil)
}

func (f *fixture) wantPeek(k *Kind, key, want string) {
	f.Helper()
	if got := f.peek(k, key); got != want {
		f.Errorf("peek %s %s: got %q, want %q", k.Name, key, got, want)
	}
}

// readList is [Tenant.Refresh] for a list that need not be due, as many due checks cause one. It
// first waits for the list in flight.
func (t *Tenant) readList(ctx context.Context, k *Kind) error {
	for {
		t.mu.Lock()
		s := t.stores.ensure(k)
		if s == nil {
			t.mu.Unlock()
			return nil
		}
		isOwn := s.list.fetch == nil
		fetch := s.list.shareFetch(ctx, demand.Background, noWait)
		t.mu.Unlock()
		<-fetch.Done
		if isOwn {
			return fetch.Err
		}
	}
}

// load reads the list of costs.
func (f *fixture) load() {
	f.Helper()
	if !f.cost.Listed {
		f.Fatal("the costs have no list")
	}
	if err := f.tenant.readList(f.Context(), f.cost); err != nil {
		f.Fatal(err)
	}
}

// repair ends the failures of the origin, and waits until the breakers admit a read again.
func (f *fixture) repair() {
	f.origin.fail(nil)
	time.Sleep(time.Second)
}

// seeLongerPage shows the reader a page of costs that is longer than the tenant's list. So that
// list is not a full page, and its ETag also covers new items.
func (f *fixture) seeLongerPage() {
	f.Helper()
	f.origin.put("cost", "extra", doc("1", 0))
	ignore := func([]Document, time.Duration) error { return nil }
	if _, err := f.cache.origin.List(f.Context(), "larger", f.cost, "", ignore); err != nil {
		f.Fatal(err)
	}
	f.origin.delete("cost", "extra")
	f.origin.reads = nil
}

// set applies an event with a new cost. Version 0 means unversioned.
func (f *fixture) set(key, value string, version uint64) Outcome {
	return f.tenant.Apply(Change{
		Kind: f.cost, Key: key, Effect: Set, Value: []byte(value),
		Version: version, Versioned: version > 0,
	})
}

// invalidate applies an event without a value. Version 0 means unversioned.
func (f *fixture) invalidate(k *Kind, key string, version uint64) Outcome {
	return f.tenant.Apply(Change{
		Kind: k, Key: key, Effect: Invalidate, Version: version, Versioned: version > 0,
	})
}

// entry returns the entry of a key in memory.
func (f *fixture) entry(k *Kind, key string) *entry { return f.tenant.stores.get(k).table.Get(key) }

func (f *fixture) evictOne() {
	f.tenant.mu.Lock()
	defer f.tenant.mu.Unlock()
	f.tenant.account.Evict(table.Critical)
}

func (f *fixture) evictAll() {
	f.tenant.mu.Lock()
	defer f.tenant.mu.Unlock()
	for more := true; more; {
		more = f.tenant.account.Evict(table.Critical)
	}
}

// checkCharges compares the charged bytes with the bytes in memory.
func (f *fixture) checkCharges() {
	f.Helper()
	var node int64
	for _, a := range f.cache.budget.Accounts() {
		t := tenantOf(a)
		node += t.recount()
		if got, want := t.Bytes(), t.recount(); got != want {
			f.Errorf("tenant %s is charged %d bytes but holds %d", t.name, got, want)
		}
	}
	if got := f.cache.Bytes(); got != node {
		f.Errorf("the node is charged %d bytes but holds %d", got, node)
	}
}

func (t *Tenant) sweep() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.account.Sweep(t.cache.clock.Now())
}

// recount returns the bytes that the tenant holds in memory.
func (t *Tenant) recount() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := tenantSize(t.name)
	if t.watchers.history != nil {
		n += t.watchers.history.bytes
	}
	n += int64(len(*t.stores.byID.Load())) * slotSize
	for s := range t.stores.all {
		n += storeSize + s.table.Charged() + int64(len(s.list.tag.ETag)) + s.past.Load().bytes()
		if index := s.spellings(); index != nil {
			n += index.bytes
		}
		for key, c := range s.claims.byKey {
			n += claimSize + int64(len(key)) + c.other.size() + c.earlier.size()
		}
	}
	return n
}

// FakeService is origintest.Source, which this package cannot import.
type FakeService interface {
	Item(ctx context.Context, tenant string, k *Kind, key, etag string) (Document, error)
	Items(ctx context.Context, tenant string, k *Kind,
		after, etag string) ([]Document, ListResult, error)
}

// NewReader returns the real reader of a service. TestMain sets it.
var NewReader func(s FakeService, timeout time.Duration) Origin

// NewWithDefaults is cachetest.New. TestMain sets it.
var NewWithDefaults func(Config) *Cache

const defaultTenantBytes = 16 << 20

// requestTimeout is the default of origin.timeout.
const requestTimeout = 2 * time.Second

// guarded is the real reader, and the service behind it.
type guarded struct {
	Origin
	service FakeService
}

func guard(s FakeService) guarded { return guarded{NewReader(s, requestTimeout), s} }

func serviceOf(c *Config) FakeService { return c.Origin.(guarded).service }

// withTimeout sets origin.timeout.
func withTimeout(d time.Duration) func(*Config) {
	return func(c *Config) {
		s := serviceOf(c)
		c.Origin = guarded{NewReader(s, d), s}
		c.OriginTimeout = d * 5 / 4
	}
}

// fakeOrigin is a service with the items of one tenant. It can be slow or fail.
type fakeOrigin struct {
	mu          sync.Mutex
	items       map[itemName]Document
	latency     time.Duration // between reading the item and returning it
	fault       error
	listFault   error // of lists only
	pageSize    int   // items per page of a list; 0 means one page
	reads       []originRead
	ignoreETags bool // never answers 304
}

type itemName struct{ kind, key string }

// originRead is a request to the fake origin. The key of a list is empty.
type originRead struct{ kind, key, etag string }

func newFakeOrigin() *fakeOrigin { return &fakeOrigin{items: map[itemName]Document{}} }

// doc returns a document whose ETag is its value. Version 0 means unversioned.
func doc(value string, version uint64) Document {
	return Document{
		Value: []byte(value), Version: version, Versioned: version > 0,
		ETag: fmt.Sprintf("%q", value),
	}
}

func (o *fakeOrigin) put(kind, key string, d Document) {
	o.mu.Lock()
	defer o.mu.Unlock()
	d.Key = key
	o.items[itemName{kind, key}] = d
}

func (o *fakeOrigin) delete(kind, key string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.items, itemName{kind, key})
}

// fail makes all further reads fail, or succeed again if err is nil.
func (o *fakeOrigin) fail(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.fault = err
}

// delay sets the latency of the following reads, and of the remaining pages of a list.
func (o *fakeOrigin) delay(d time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.latency = d
}

// count returns the number of reads of a key, or of lists if key is empty.
func (o *fakeOrigin) count(kind, key string) (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.reads {
		if r.kind == kind && r.key == key {
			n++
		}
	}
	return n
}

// total returns the number of reads, including lists.
func (o *fakeOrigin) total() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.reads)
}

func (o *fakeOrigin) begin(kind, key, etag string) (Document, bool, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reads = append(o.reads, originRead{kind, key, etag})
	d, ok := o.items[itemName{kind, key}]
	return d, ok, o.fault
}

func (o *fakeOrigin) wait(ctx context.Context) error {
	o.mu.Lock()
	latency := o.latency
	o.mu.Unlock()
	select {
	case <-time.After(latency):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (o *fakeOrigin) Item(ctx context.Context, _ string, k *Kind,
	key, etag string) (Document, error) {
	d, ok, fault := o.begin(k.Name, key, etag)
	if err := o.wait(ctx); err != nil {
		return Document{}, err
	}
	switch {
	case fault != nil:
		return Document{}, fault
	case !ok:
		return Document{}, ErrAbsent
	case etag != "" && etag == d.ETag && !o.ignoreETags:
		return Document{}, ErrNotModified
	}
	return d, nil
}

func (o *fakeOrigin) Items(ctx context.Context, _ string, k *Kind,
	after, etag string) ([]Document, ListResult, error) {
	if after == "" {
		_, _, fault := o.begin(k.Name, "", etag)
		if fault = cmp.Or(fault, o.listFault); fault != nil {
			return nil, ListResult{}, fault
		}
	}
	docs := slices.DeleteFunc(o.list(k.Name), func(d Document) bool { return d.Key <= after })
	list := ListResult{PageSize: o.pageSize}
	if o.pageSize == 0 {
		list.ETag = listETag(docs)
	}
	err := o.wait(ctx)
	if err == nil && etag != "" && etag == list.ETag && !o.ignoreETags {
		err = ErrNotModified
	}
	return docs, list, err
}

func (o *fakeOrigin) list(kind string) (docs []Document) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, d := range o.items {
		if name.kind == kind {
			d.ETag = ""
			docs = append(docs, d)
		}
	}
	slices.SortFunc(docs, func(a, b Document) int { return strings.Compare(a.Key, b.Key) })
	return docs
}

// listETag returns the hash of a list as its ETag.
func listETag(docs []Document) string {
	h := fnv.New64a()
	_, _ = fmt.Fprint(h, docs)
	return fmt.Sprintf(`"%x"`, h.Sum(nil))
}
