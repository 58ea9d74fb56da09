package resp

import (
	"container/heap"
	"container/list"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// tracker knows which entries the near caches of the clients have, and tells the clients when to
// drop them. To find out, it follows the changes of each tenant that such a client reads, also
// those at another node.
type tracker struct {
	*Services

	ctx     context.Context //nolint:containedctx // of all feeds
	stop    context.CancelFunc
	running sync.WaitGroup // feeds
	scale   func(limit int64) int64

	mu     sync.Mutex
	feeds  map[string]*feed // by tenant
	expiry expiryHeap
	order  list.List // of all entries, oldest first
	bytes  int64     // of all entries
}

const (
	// maxTrackedBytes limits the tracked entries per node, and maxTrackedByOne per connection.
	// Beyond them, the oldest are invalidated.
	maxTrackedBytes, maxTrackedByOne = 256 << 20, 100_000
	// trackedBytes is about the memory of a tracked entry without its name.
	trackedBytes = 400
	// maxFeeds limits the followed tenants. No near cache keeps entries of others.
	maxFeeds = 10_000
	// firstProofTimeout is how long the first read of a tenant waits until its changes are followed.
	firstProofTimeout = 500 * time.Millisecond
	// feedCheck is the time between two looks for feeds without proofs, or without clients.
	feedCheck = 250 * time.Millisecond
	// feedRetry is the time after which a failed feed begins again.
	feedRetry = time.Second
	// feedIdleTimeout is how long a feed lasts that no client needs.
	feedIdleTimeout = 30 * time.Second
	// maxChanges limits the recent changes of a feed.
	maxChanges = 4096
	// maxNames limits the entries in an invalidation.
	maxNames = 1000
)

// feed follows the changes of a tenant. The tracker's mutex guards it.
type feed struct {
	tenant  string
	end     context.CancelFunc
	ready   chan struct{} // closed after the first message, or when the feed ends
	begun   bool
	created time.Time

	// node is the node whose changes these are. It has sent all of them since the time since, and up
	// to the time proven.
	node          string
	since, proven time.Time
	// changes are the times of recent changes.
	changes map[entryID]time.Time
	tracked map[entryID][]*trackedEntry
	// broadcast has the connections that get all changes, with their prefixes of this tenant.
	broadcast map[*nearCache][]string
	usedAt    time.Time
}

// entryID identifies an entry of a tenant.
type entryID struct{ kind, key string }

// trackedEntry is an entry that the near cache of a connection may have.
type trackedEntry struct {
	near    *nearCache
	feed    *feed
	id      entryID
	name    string // as the client wrote it
	expires time.Time

	inHeap, inFeed int // indexes
	inConn, inNode *list.Element
}

func (e *trackedEntry) size() int64 { return trackedBytes + 2*int64(len(e.name)) }

func oldest(entries *list.List) *trackedEntry { return entries.Front().Value.(*trackedEntry) }

func newTracker(s *Services, scale func(limit int64) int64) *tracker {
	t := &tracker{Services: s, scale: scale, feeds: make(map[string]*feed)}
	t.ctx, t.stop = context.WithCancel(context.Background())
	return t
}

// size returns the number of tracked entries.
func (t *tracker) size() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.expiry)
}

// run ends feeds and entries in time, until stop.
func (t *tracker) run() {
	ticker := time.NewTicker(feedCheck)
	defer ticker.Stop()
	for {
		select {
		case now := <-ticker.C:
			t.check(now)
		case <-t.ctx.Done():
			t.running.Wait()
			return
		}
	}
}

// check invalidates expired entries, and the entries of tenants without a recent proof. It ends the
// feeds that nobody needs.
func (t *tracker) check(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.expiry) > 0 && !t.expiry[0].expires.After(now) {
		t.invalidate(t.expiry[0])
	}
	for _, f := range t.feeds {
		if len(f.tracked) > 0 || len(f.broadcast) > 0 {
			f.usedAt = now
		}
		if !t.isLive(f, now) {
			t.lose(f, now)
		}
		f.forgetChanges(now.Add(-t.Bound - commandTimeout))
		if now.Sub(f.usedAt) > feedIdleTimeout {
			f.end()
			delete(t.feeds, f.tenant)
		}
	}
}

// lose resets a feed that has no valid proof. Once is enough, because clients keep no entry of it
// until the next proof.
func (t *tracker) lose(f *feed, now time.Time) {
	if !f.proven.IsZero() {
		f.proven = time.Time{}
		t.reset(f, now)
	}
}

// forgetChanges forgets the changes before a time.
func (f *feed) forgetChanges(before time.Time) {
	if f.since.Before(before.Add(-commandTimeout)) { // rarely, because it visits all of them
		f.since = before
		maps.DeleteFunc(f.changes, func(_ entryID, at time.Time) bool { return at.Before(before) })
	}
}

func (t *tracker) isLive(f *feed, now time.Time) bool { return now.Sub(f.proven) <= t.ProofTTL }

// follow returns the feed of a tenant, and whether the caller should wait for its first message. It
// returns nil if there are too many.
func (t *tracker) follow(tenant string) (f *feed, isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f = t.feeds[tenant]
	if f != nil || int64(len(t.feeds)) >= t.scale(maxFeeds) || t.ctx.Err() != nil {
		return f, f != nil && !f.begun
	}
	ctx, end := context.WithCancel(t.ctx)
	f = &feed{
		tenant: tenant, end: end, ready: make(chan struct{}), created: time.Now(), usedAt: time.Now(),
		changes: make(map[entryID]time.Time), tracked: make(map[entryID][]*trackedEntry),
		broadcast: make(map[*nearCache][]string),
	}
	t.feeds[tenant] = f
	t.running.Go(func() { t.watch(ctx, f) })
	return f, true
}

// watch receives the changes of a tenant until nobody needs the feed. After an error it begins
// again.
func (t *tracker) watch(ctx context.Context, f *feed) {
	for ctx.Err() == nil {
		t.watchOnce(ctx, f)
		t.mu.Lock()
		t.begin(f)
		t.lose(f, time.Now())
		f.node = "" // the next watch does not go on from here
		t.mu.Unlock()
		select {
		case <-time.After(feedRetry):
		case <-ctx.Done():
		}
	}
}

func (t *tracker) watchOnce(ctx context.Context, f *feed) {
	defer request.Recover(func(err error) { _ = t.Requests.ToError(err) }) // logs it
	req := &tenantryv1.WatchRequest{Tenant: f.tenant, KeysOnly: true, Evictions: true}
	_ = t.Dispatcher.Watch(ctx, req, func(m *tenantryv1.WatchResponse) error {
		t.receive(f, m)
		return nil
	})
}

// begin lets the first readers of a tenant go on.
func (t *tracker) begin(f *feed) {
	if !f.begun {
		f.begun = true
		close(f.ready)
	}
}

func (t *tracker) receive(f *feed, m *tenantryv1.WatchResponse) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if m.GetNode() != f.node { // the stream goes on, but reads must go to the same node
		f.node, f.since = m.GetNode(), now
	}
	switch what := m.GetWhat().(type) {
	case *tenantryv1.WatchResponse_Change_:
		switch id := (entryID{what.Change.GetKind(), what.Change.GetKey()}); what.Change.GetEffect() {
		case tenantryv1.WatchResponse_Change_EFFECT_CONFIRMED:
		case tenantryv1.WatchResponse_Change_EFFECT_EVICTED:
			t.invalidateCopies(f, id)
		default:
			t.change(f, id, now)
		}
	case *tenantryv1.WatchResponse_Reset_:
		t.reset(f, now)
	case *tenantryv1.WatchResponse_Proof_:
		// The first proof of another owner can be older than the last one.
		if proven := now.Add(-what.Proof.GetAge().AsDuration()); proven.After(f.proven) {
			f.proven = proven
		}
	}
	if m.GetWhat() != nil {
		t.begin(f)
	}
}

// change invalidates an entry everywhere.
func (t *tracker) change(f *feed, id entryID, now time.Time) {
	if len(f.changes) >= maxChanges {
		f.since = now // so that no older change matters
		clear(f.changes)
	}
	f.changes[id] = now
	for c, prefixes := range f.broadcast {
		if name := changedName(f.tenant, id, prefixes); name != "" && c.byName[name] == nil {
			t.push(c, name)
		}
	}
	t.invalidateCopies(f, id)
}

// invalidateCopies invalidates an entry for the clients that have read it.
func (t *tracker) invalidateCopies(f *feed, id entryID) {
	for len(f.tracked[id]) > 0 {
		t.invalidate(f.tracked[id][0])
	}
}

// reset invalidates all entries of a tenant, because changes may be missing. A client with many of
// them gets one message to drop all that it has.
func (t *tracker) reset(f *feed, now time.Time) {
	f.since = now
	clear(f.changes)
	names := make(map[*nearCache][]string)
	for _, entries := range f.tracked {
		for _, e := range slices.Backward(entries) { // remove moves the last one
			names[e.near] = append(names[e.near], e.name)
			t.remove(e)
		}
	}
	for c, all := range names {
		if _, broadcast := f.broadcast[c]; !broadcast && len(all) <= maxNames {
			t.push(c, all...)
		} else if !broadcast {
			t.pushAll(c)
		}
	}
	for c := range f.broadcast {
		t.pushAll(c)
	}
}

// invalidate tells a client to drop an entry, which is then no longer tracked.
func (t *tracker) invalidate(e *trackedEntry) {
	t.remove(e)
	t.push(e.near, e.name)
}

func (t *tracker) push(c *nearCache, names ...string) {
	var r replies
	r.number('>', 2)
	r.text("invalidate")
	r.texts(names)
	c.w.out.push(r.buffer)
}

// pushAll tells a client to drop everything that it has.
func (t *tracker) pushAll(c *nearCache) {
	t.removeAll(c)
	c.w.out.push([]byte(">2\r\n$10\r\ninvalidate\r\n_\r\n"))
}

func (t *tracker) removeAll(c *nearCache) {
	for c.order.Len() > 0 {
		t.remove(oldest(&c.order))
	}
}

func (t *tracker) insert(e *trackedEntry) {
	heap.Push(&t.expiry, e)
	t.bytes += e.size()
	near := e.near
	e.inNode, e.inConn = t.order.PushBack(e), near.order.PushBack(e)
	if near.byName == nil {
		near.byName = make(map[string]*trackedEntry)
	}
	near.byName[e.name] = e
	e.inFeed = len(e.feed.tracked[e.id])
	e.feed.tracked[e.id] = append(e.feed.tracked[e.id], e)
}

func (t *tracker) remove(e *trackedEntry) {
	heap.Remove(&t.expiry, e.inHeap)
	t.bytes -= e.size()
	t.order.Remove(e.inNode)
	near := e.near
	near.order.Remove(e.inConn)
	if delete(near.byName, e.name); len(near.byName) == 0 {
		near.byName = nil // a map never shrinks
	}
	all := e.feed.tracked[e.id]
	last := len(all) - 1
	all[last].inFeed = e.inFeed
	all[e.inFeed], all[last] = all[last], nil
	if e.feed.tracked[e.id] = all[:last]; last == 0 {
		delete(e.feed.tracked, e.id)
	}
}

// add tracks an entry that a client gets now. It was read after start. If the tracker cannot tell
// the client of the next change, or if the value is not current, the client must drop the entry
// right after the reply.
func (t *tracker) add(c *nearCache, k request.Key, name string, res *dispatch.Result,
	start time.Time) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	f, id := t.feeds[k.Tenant], entryID{k.Kind, k.Key}
	if f == nil || res.State != cache.Fresh || res.TTL <= 0 || !t.isComplete(f, id, res, start, now) {
		t.push(c, name)
		return
	}
	if c.broadcast && len(c.prefixes) == 0 {
		f.broadcast[c] = nil
	}
	if e := c.byName[name]; e != nil {
		e.expires = now.Add(res.TTL)
		heap.Fix(&t.expiry, e.inHeap)
		return
	}
	t.insert(&trackedEntry{near: c, feed: f, id: id, name: name, expires: now.Add(res.TTL)})
	if c.order.Len() > maxTrackedByOne {
		t.invalidate(oldest(&c.order))
	}
	for t.bytes > t.scale(maxTrackedBytes) {
		t.invalidate(oldest(&t.order))
	}
}

// isComplete reports whether the feed has had every change since the value was read. The node that
// answered may be behind the one that the feed follows, by at most the bound of the cluster.
func (t *tracker) isComplete(f *feed, id entryID, res *dispatch.Result, start, now time.Time) bool {
	if node, _ := t.Dispatcher.AnsweredBy(res.Remote); node != f.node {
		start = start.Add(-t.Bound)
	}
	changed, ok := f.changes[id]
	return t.isLive(f, now) && !f.since.After(start) && (!ok || changed.Before(start))
}

// changedSince reports whether the feed of an entry remembers a change after the given time.
func (t *tracker) changedSince(k request.Key, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.feeds[k.Tenant]
	return f != nil && f.changes[entryID{k.Kind, k.Key}].After(since)
}

// broadcast sends all changes of a tenant to a connection, as far as they match its prefixes.
func (t *tracker) broadcast(c *nearCache, tenant string, prefixes []string) {
	f, _ := t.follow(tenant)
	t.mu.Lock()
	defer t.mu.Unlock()
	if f != nil && t.feeds[tenant] == f {
		f.broadcast[c] = prefixes
	}
}

// forget ends the tracking of a connection.
func (t *tracker) forget(c *nearCache) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeAll(c)
	if c.broadcast {
		for _, f := range t.feeds {
			delete(f.broadcast, c)
		}
	}
}

// restrict ends the tracking of the tenants that a connection may no longer read.
func (t *tracker) restrict(c *nearCache, mayRead func(tenant string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.w.out.dropPushes() { // they name entries of the last caller
		t.pushAll(c)
	}
	for _, e := range c.byName {
		if !mayRead(e.feed.tenant) {
			t.pushAll(c)
		}
	}
	for tenant, f := range t.feeds {
		if _, ok := f.broadcast[c]; ok && !mayRead(tenant) {
			delete(f.broadcast, c)
		}
	}
}

// expiryHeap has all tracked entries, the one that expires next first. It implements
// [heap.Interface].
type expiryHeap []*trackedEntry

func (h expiryHeap) Len() int           { return len(h) }
func (h expiryHeap) Less(i, j int) bool { return h[i].expires.Before(h[j].expires) }

func (h expiryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].inHeap, h[j].inHeap = i, j
}

func (h *expiryHeap) Push(x any) {
	e := x.(*trackedEntry)
	e.inHeap = len(*h)
	*h = append(*h, e)
}

func (h *expiryHeap) Pop() any {
	old := *h
	last := len(old) - 1
	e := old[last]
	old[last] = nil
	*h = old[:last]
	return e
}

// changedName returns the name of a changed entry for a client with the given prefixes, or "". The
// tenant has the spelling of the prefix.
func changedName(tenant string, id entryID, prefixes []string) string {
	key := ":" + id.kind + ":" + id.key
	if len(prefixes) == 0 {
		return tenant + key
	}
	for _, p := range prefixes {
		if spelled, _, _ := strings.Cut(p, ":"); strings.HasPrefix(key, p[len(spelled):]) {
			return spelled + key
		}
	}
	return ""
}
