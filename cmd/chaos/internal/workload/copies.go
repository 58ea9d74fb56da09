package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// nearCache is a client that keeps copies of answers. Only one goroutine reads.
type nearCache interface {
	// read reads an entry. It reports false if no copy answered; the answer then counts as one of a
	// node, or not at all.
	read(ctx context.Context, tenant string, entry int32) (q history.Read, copied bool)
	// follow is called before the first read of a tenant, and the result after the last one.
	follow(ctx context.Context, tenant string) (stop func())
	close()
}

// copyReader reads the same few entries again and again through a near cache, as an application
// does. Its node never changes, so it also reads copies while the node is down or frozen.
type copyReader struct {
	*reader
	near     nearCache
	protocol history.Protocol
	home     *testbed.Node
	// missPause is the time until an entry without a copy is read again, so that near caches send few
	// requests.
	missPause time.Duration
	tenants   []copiedTenant
	// last has the last read of each copy. It is not in the history yet.
	last map[int32]history.Read
	// missed has the entries that a node has answered, and when to read them again.
	missed map[int32]history.Time
}

type copiedTenant struct {
	name    string
	entries []int32
	stop    func()
}

const (
	// copiedTenants is the number of tenants in a near cache, copiedEntries the number of entries of
	// each.
	copiedTenants, copiedEntries = 4, 8
	// copyPause is the time between two bursts of reads.
	copyPause = 10 * time.Millisecond
	// copyFlushInterval is the longest time that a read of a copy waits until the history has it.
	copyFlushInterval = 250 * time.Millisecond
)

// runCopies reads through each type of near cache at each node until ctx ends.
func (r *Readers) runCopies(ctx context.Context, seed uint64, entries map[string][]int32) {
	var wg sync.WaitGroup
	nodes, types := r.Cluster.Nodes(), history.NearCaches()
	perSecond := r.Copies / float64(len(nodes)*len(types))
	for n, home := range nodes {
		for _, protocol := range types {
			random := rand.New(rand.NewPCG(seed, uint64(n)<<8+uint64(protocol)+1e6))
			one := r.newCopyReader(protocol, home, random, entries)
			wg.Go(func() { one.run(ctx, perSecond) })
		}
	}
	wg.Wait()
}

func (r *Readers) newCopyReader(protocol history.Protocol, home *testbed.Node, random *rand.Rand,
	entries map[string][]int32) *copyReader {
	others := history.REST // for entries without a copy
	if protocol == history.Watch {
		others = history.Connect
	}
	one := &copyReader{
		reader: r.newReader(others, random, entries), protocol: protocol, home: home,
		last: make(map[int32]history.Read), missed: make(map[int32]history.Time),
		missPause: 100 * time.Millisecond,
	}
	switch protocol {
	case history.GoRedis:
		one.near = newGoRedis(one)
	case history.Rueidis:
		one.near = &rueidisCache{copyReader: one}
	case history.Events:
		one.near = newWatchCache(one, one.followEvents)
	default:
		one.near = newWatchCache(one, one.followWatch)
	}
	return one
}

func (r *copyReader) run(ctx context.Context, perSecond float64) {
	defer r.http.CloseIdleConnections()
	defer r.near.close()
	defer func() {
		for _, t := range r.tenants {
			t.stop()
		}
	}()
	stay := 6 * r.Bound // a new watch needs the bound before it can keep copies
	last := r.Log.Now()
	flushed, moved := last, last
	for testbed.Sleep(ctx, copyPause) {
		now := r.Log.Now()
		due := int(perSecond*now.Seconds()) - int(perSecond*max(last, now-time.Second).Seconds())
		last = now
		if len(r.tenants) < copiedTenants || now-moved > stay {
			r.move(ctx)
			moved = now
		}
		r.burst(ctx, due)
		if now-flushed > copyFlushInterval {
			r.flush()
			flushed = now
		}
	}
	r.flush()
}

// move replaces the tenant that was read for the longest time.
func (r *copyReader) move(ctx context.Context) {
	if len(r.tenants) == copiedTenants {
		r.tenants[0].stop()
		r.tenants = r.tenants[1:]
	}
	name := r.CopiedTenant(r.rand)
	if slices.ContainsFunc(r.tenants, func(t copiedTenant) bool { return t.name == name }) {
		return // the next call chooses another one
	}
	t := copiedTenant{name: name, stop: r.near.follow(ctx, name)}
	all := r.entries[name]
	for _, i := range r.rand.Perm(len(all))[:min(copiedEntries, len(all))] {
		t.entries = append(t.entries, all[i])
	}
	r.tenants = append(r.tenants, t)
}

// entriesOf returns the entries of a tenant that are read.
func (r *copyReader) entriesOf(tenant string) []int32 {
	i := slices.IndexFunc(r.tenants, func(t copiedTenant) bool { return t.name == tenant })
	return r.tenants[i].entries
}

// burst reads n times.
func (r *copyReader) burst(ctx context.Context, n int) {
	for range n {
		t := &r.tenants[r.rand.IntN(len(r.tenants))]
		entry, asked := t.entries[r.rand.IntN(len(t.entries))], r.Log.Now()
		if asked < r.missed[entry] {
			continue
		}
		q, copied := r.near.read(ctx, t.name, entry)
		if !copied {
			r.missed[entry] = asked + r.missPause
			continue
		}
		r.note(history.Read{
			Sent: asked, Done: r.Log.Now(), MaxAge: history.NoMaxAge, Entry: entry, Number: q.Number,
			Result: q.Result, State: history.Fresh, Protocol: r.protocol, Node: uint8(r.home.Number),
			By: q.By, Copies: 1, Definitions: q.Definitions,
		})
	}
}

// note records a read of a copy. The last of several equal ones is the strictest, so that it stands
// for all. A run has millions of them.
func (r *copyReader) note(q history.Read) {
	last, ok := r.last[q.Entry]
	switch {
	case !ok:
	case last.Number == q.Number && last.Result == q.Result && last.Definitions == q.Definitions:
		q.Copies += last.Copies
	default:
		r.reads = append(r.reads, last)
	}
	r.last[q.Entry] = q
}

func (r *copyReader) flush() {
	for _, q := range r.last {
		r.reads = append(r.reads, q)
	}
	clear(r.last)
	r.Log.Append(r.reads)
	r.reads = r.reads[:0]
}
