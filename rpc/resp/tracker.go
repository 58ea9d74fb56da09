package resp

import (
	"container/heap"
	"container/list"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/feed"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// tracker knows which entries the near caches of the clients have, and tells the clients when to
// drop them.
type tracker struct {
	*Services

	scale func(limit int64) int64

	feeds   *feed.Hub // its lock guards the rest
	tenants map[string]*trackedTenant
	expiry  expiryHeap
	order   list.List // of all entries, oldest first
	bytes   int64     // of all entries
}

const (
	// maxTrackedBytes limits the tracked entries per node, and maxTrackedByOne per connection.
	// Beyond them, the oldest are invalidated.
	maxTrackedBytes, maxTrackedByOne = 256 << 20, 100_000
	// trackedBytes is about the memory of a tracked entry without its name.
	trackedBytes = 400
	// expiryCheck is the time between two looks for expired entries.
	expiryCheck = 250 * time.Millisecond
	// maxNames limits the entries in an invalidation.
	maxNames = 1000
)

// trackedTenant follows the feed of a tenant while any client needs it.
type trackedTenant struct {
	tracker *tracker
	name    string
	feed    *feed.Feed
	tracked map[feed.Entry][]*trackedEntry
	// broadcast has the connections that get all changes, with their prefixes of this tenant.
	broadcast map[*nearCache][]string
}

// trackedEntry is an entry that the near cache of a connection may have.
type trackedEntry struct {
	near    *nearCache
	tenant  *trackedTenant
	id      feed.Entry
	name    string // as the client wrote it
	expires time.Time

	inHeap, inTenant int // indexes
	inConn, inNode   *list.Element
}

func (e *trackedEntry) size() int64 { return trackedBytes + 2*int64(len(e.name)) }

func oldest(entries *list.List) *trackedEntry { return entries.Front().Value.(*trackedEntry) }

func newTracker(s *Services, scale func(limit int64) int64) *tracker {
	return &tracker{
		Services: s, scale: scale, feeds: s.Feeds, tenants: make(map[string]*trackedTenant),
	}
}

// size returns the number of tracked entries.
func (t *tracker) size() int {
	t.feeds.Lock()
	defer t.feeds.Unlock()
	return len(t.expiry)
}

// run ends entries in time, until the server has stopped.
func (t *tracker) run(stopped <-chan struct{}) {
	ticker := time.NewTicker(expiryCheck)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			t.expire(time.Now().Add(expiryCheck)) // the next look would be too late
		case <-stopped:
			return
		}
	}
}

func (t *tracker) expire(now time.Time) {
	t.feeds.Lock()
	defer t.feeds.Unlock()
	for len(t.expiry) > 0 && !t.expiry[0].expires.After(now) {
		t.invalidate(t.expiry[0])
	}
}

// follow starts the feed of a tenant. It returns the feed if a read should await it.
func (t *tracker) follow(tenant string) *feed.Feed {
	t.feeds.Lock()
	defer t.feeds.Unlock()
	if f := t.feeds.Follow(tenant); f != nil && f.IsNew() {
		return f
	}
	return nil
}

// tenant returns the follower of a tenant's feed.
func (t *tracker) tenant(name string, of *feed.Feed) *trackedTenant {
	f := t.tenants[name]
	if f == nil {
		f = &trackedTenant{
			tracker: t, name: name, feed: of, tracked: make(map[feed.Entry][]*trackedEntry),
			broadcast: make(map[*nearCache][]string),
		}
		t.tenants[name] = f
		of.Add(f)
	}
	return f
}

// leaveIfUnused stops following a feed that no client needs.
func (f *trackedTenant) leaveIfUnused() {
	if len(f.tracked) == 0 && len(f.broadcast) == 0 {
		f.feed.Remove(f)
		delete(f.tracker.tenants, f.name)
	}
}

// Change invalidates an entry. An eviction concerns only the clients that have read it.
func (f *trackedTenant) Change(change *feed.Change) {
	if change.Follows {
		return
	}
	id := change.Entry
	if !change.Evicted {
		// The client may read on another connection, which takes copies.
		f.tracker.Dispatcher.ForgetCopies(f.name, request.Key{Tenant: f.name, Kind: id.Kind, Key: id.Key})
		for c, prefixes := range f.broadcast {
			if name := changedName(f.name, id, prefixes); name != "" && c.byName[name] == nil {
				f.tracker.push(c, name)
			}
		}
	}
	for len(f.tracked[id]) > 0 {
		f.tracker.invalidate(f.tracked[id][0])
	}
}

// Reset invalidates all entries of a tenant. A client with many of them gets one message to drop
// all that it has.
func (f *trackedTenant) Reset() {
	t := f.tracker
	t.Dispatcher.ForgetCopies(f.name)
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

func (t *tracker) push(c *nearCache, names ...string) { c.w.out.push(invalidation(names...)) }

func invalidation(names ...string) []byte {
	var r replies
	r.number('>', 2)
	r.text("invalidate")
	r.texts(names)
	return r.buffer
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
	e.inTenant = len(e.tenant.tracked[e.id])
	e.tenant.tracked[e.id] = append(e.tenant.tracked[e.id], e)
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
	all := e.tenant.tracked[e.id]
	last := len(all) - 1
	all[last].inTenant = e.inTenant
	all[e.inTenant], all[last] = all[last], nil
	if e.tenant.tracked[e.id] = all[:last]; last == 0 {
		delete(e.tenant.tracked, e.id)
		e.tenant.leaveIfUnused()
	}
}

// add tracks an entry that a client gets now. It was read after start. It returns false if the
// tracker cannot tell the client of the next change, if the value is not current, or if it has no
// room for an absence.
func (t *tracker) add(c *nearCache, k request.Key, name string, res *dispatch.Result,
	start time.Time) bool {
	now := time.Now()
	t.feeds.Lock()
	defer t.feeds.Unlock()
	of, id := t.feeds.Lookup(k.Tenant), feed.Entry{Kind: k.Kind, Key: k.Key}
	if of == nil || !of.Covers(id, res, start, now) {
		return false
	}
	isHalfFull := c.order.Len() > maxTrackedByOne/2 || t.bytes > t.scale(maxTrackedBytes)/2
	if res.Absent && isHalfFull { // a flood of wrong keys must not push out the values
		return false
	}
	f := t.tenant(k.Tenant, of)
	if c.broadcast && len(c.prefixes) == 0 {
		f.broadcast[c] = nil
	}
	if e := c.byName[name]; e != nil {
		e.expires = now.Add(res.TTL)
		heap.Fix(&t.expiry, e.inHeap)
		return true
	}
	t.insert(&trackedEntry{near: c, tenant: f, id: id, name: name, expires: now.Add(res.TTL)})
	if c.order.Len() > maxTrackedByOne {
		t.invalidate(oldest(&c.order))
	}
	for t.bytes > t.scale(maxTrackedBytes) {
		t.invalidate(oldest(&t.order))
	}
	return true
}

// changedSince reports whether the feed of an entry remembers a change after the given time.
func (t *tracker) changedSince(k request.Key, since time.Time) bool {
	t.feeds.Lock()
	defer t.feeds.Unlock()
	f := t.feeds.Lookup(k.Tenant)
	return f != nil && f.ChangedSince(feed.Entry{Kind: k.Kind, Key: k.Key}, since)
}

// broadcast sends all changes of a tenant to a connection, as far as they match its prefixes.
func (t *tracker) broadcast(c *nearCache, tenant string, prefixes []string) {
	t.feeds.Lock()
	defer t.feeds.Unlock()
	if f := t.feeds.Follow(tenant); f != nil {
		t.tenant(tenant, f).broadcast[c] = prefixes
	}
}

// forget ends the tracking of a connection.
func (t *tracker) forget(c *nearCache) {
	t.feeds.Lock()
	defer t.feeds.Unlock()
	t.removeAll(c)
	if c.broadcast {
		for _, f := range t.tenants {
			delete(f.broadcast, c)
			f.leaveIfUnused()
		}
	}
}

// restrict ends the tracking of the tenants that a connection may no longer read.
func (t *tracker) restrict(c *nearCache, mayRead func(tenant string) bool) {
	t.feeds.Lock()
	defer t.feeds.Unlock()
	if c.w.out.dropPushes() { // they name entries of the last caller
		t.pushAll(c)
	}
	for _, e := range c.byName {
		if !mayRead(e.tenant.name) {
			t.pushAll(c)
		}
	}
	for tenant, f := range t.tenants {
		if _, ok := f.broadcast[c]; ok && !mayRead(tenant) {
			delete(f.broadcast, c)
			f.leaveIfUnused()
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
func changedName(tenant string, id feed.Entry, prefixes []string) string {
	key := ":" + id.Kind + ":" + id.Key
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
