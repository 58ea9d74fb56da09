package rpctest

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin/origintest"
	"github.com/tenantry/tenantry/cache/wakeup"
	"github.com/tenantry/tenantry/shard"
)

// Entry names an entry.
type Entry struct{ Tenant, Kind, Key string }

// Read is a recorded read.
type Read struct {
	Entry
	Options cache.ReadOptions
}

// Set changes an item at the origin, without an event, and fixes the answer to its reads. An answer
// whose source is the origin is not in memory.
func (n *Node) Set(tenant, kind, key string, a cache.Answer) {
	n.table.set(Entry{tenant, kind, key}, result{answer: a})
}

// Fail fixes an error for the reads of an entry.
func (n *Node) Fail(tenant, kind, key string, err error) {
	n.table.set(Entry{tenant, kind, key}, result{err: err})
}

// SlowOrigin delays the reads of the node's own cache. They return the values from before.
func (n *Node) SlowOrigin(delay time.Duration) { n.table.delay.Store(int64(delay)) }

// Read records the call, and prefers a fixed answer.
func (n *Node) Read(ctx context.Context, tenant, kind, key string,
	o cache.ReadOptions) (cache.Answer, error) {
	e := Entry{tenant, kind, key}
	if n.Wait != nil {
		n.Wait(ctx, e)
	}
	if err := ctx.Err(); err != nil {
		return cache.Answer{}, err
	}
	record(n, &n.reads, Read{e, o})
	o.NoActivation = o.NoActivation || !n.Owns(tenant)
	r, isFixed := n.table.get(e)
	if !isFixed {
		n.awaitList(tenant, kind, o)
		return n.Node.Read(ctx, tenant, kind, key, o)
	}
	if _, _, err := n.Node.ReadCached(tenant, kind, key, o); err != nil { // it activates the tenant
		return cache.Answer{}, err
	}
	return r.answer, r.err
}

// ReadCached records the call, and prefers a fixed answer.
func (n *Node) ReadCached(tenant, kind, key string,
	o cache.ReadOptions) (cache.Answer, bool, error) {
	e := Entry{tenant, kind, key}
	record(n, &n.cachedReads, Read{e, o})
	o.NoActivation = o.NoActivation || !n.Owns(tenant)
	r, isFixed := n.table.get(e)
	if !isFixed {
		n.awaitList(tenant, kind, o)
	}
	a, ok, err := n.Node.ReadCached(tenant, kind, key, o)
	if err != nil || !isFixed {
		return a, ok, err
	}
	return r.answer, r.isInMemory(), nil
}

// awaitList keeps a read from racing with the first list of its kind, which may answer it too.
func (n *Node) awaitList(tenant, kind string, o cache.ReadOptions) {
	if n.IsCritical(kind) && !o.NoActivation {
		n.Activate(tenant)
	}
}

// LastResort prefers a fixed answer, which it has only from memory.
func (n *Node) LastResort(tenant, kind, key string, o cache.ReadOptions) (cache.Answer, error) {
	r, isFixed := n.table.get(Entry{tenant, kind, key})
	switch {
	case !isFixed:
		return n.Node.LastResort(tenant, kind, key, o)
	case r.isInMemory():
		return r.answer, nil
	}
	return cache.Answer{}, &cache.UnavailableError{Err: shard.ErrNotHeld}
}

// Reads returns the calls of Read since the last call, in order.
func (n *Node) Reads() []Read { return take(n, &n.reads) }

// CachedReads returns the calls of ReadCached since the last call, in order.
func (n *Node) CachedReads() []Read { return take(n, &n.cachedReads) }

// table has the fixed answers. It is also the origin, so that the node's own cache agrees with
// them.
type table struct {
	delay atomic.Int64

	mu      sync.Mutex
	results map[Entry]result
}

// errOrigin fails a read of the origin without a retry.
const errOrigin = origintest.StatusError(http.StatusBadRequest)

type result struct {
	answer cache.Answer
	err    error
}

func (r *result) isInMemory() bool { return r.err == nil && r.answer.Source != cache.SourceOrigin }

func (r *result) document(key string) cache.Document {
	a := &r.answer
	return cache.Document{Key: key, Value: a.Value, Version: a.Version, Versioned: a.Versioned}
}

func (t *table) set(e Entry, r result) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.results == nil {
		t.results = make(map[Entry]result)
	}
	t.results[e] = r
}

func (t *table) get(e Entry) (r result, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok = t.results[e]
	return r, ok
}

func (t *table) wait(ctx context.Context) {
	_ = wakeup.Sleep(ctx, time.Duration(t.delay.Load())) // origintest drops a late response
}

// Item implements [origintest.Source].
func (t *table) Item(ctx context.Context, tenant string, kind *cache.Kind,
	key, _ string) (cache.Document, error) {
	r, ok := t.get(Entry{tenant, kind.Name, key})
	t.wait(ctx)
	if r.err != nil || r.answer.State != cache.Fresh { // a value would contradict that
		return cache.Document{}, errOrigin
	}
	if !ok || r.answer.Absent {
		return cache.Document{}, cache.ErrAbsent
	}
	return r.document(key), nil
}

// Items implements [origintest.Source].
func (t *table) Items(ctx context.Context, tenant string, kind *cache.Kind,
	_, _ string) ([]cache.Document, cache.ListResult, error) {
	defer t.wait(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	byKey := make(map[string]cache.Document)
	for e, r := range t.results {
		switch {
		case e.Tenant != tenant, e.Kind != kind.Name:
		case r.err != nil:
			return nil, cache.ListResult{}, errOrigin
		case !r.answer.Absent:
			byKey[e.Key] = r.document(e.Key)
		}
	}
	var all []cache.Document
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		all = append(all, byKey[key])
	}
	return all, cache.ListResult{}, nil
}
