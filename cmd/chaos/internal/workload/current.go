package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/library"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// askersPerChange is the number of clients that ask about one change. Each protocol has that many.
const askersPerChange = 3

// CurrentProtocols returns the protocols of current requests, without the libraries.
func CurrentProtocols() []history.Protocol {
	return []history.Protocol{
		history.Connect, history.GRPC, history.Batch, history.REST, history.GoRedis, history.Gateway,
	}
}

// AskCurrent asks for current answers right after a percentage of the changes, until ctx ends. Such
// a request may repair an entry, so only the other changes reveal a lost event.
func (r *Readers) AskCurrent(ctx context.Context, seed uint64, percent int, libraries Libraries) {
	var wg sync.WaitGroup
	defer wg.Wait()
	random := rand.New(rand.NewPCG(seed, 1e8))
	entries, items := r.Origin.Entries(), make(chan int)
	start := func(protocol history.Protocol, client library.Client) {
		own := rand.New(rand.NewPCG(seed, random.Uint64()))
		a := asker{r.newDecider(protocol, own, entries), client}
		a.current = true
		if client != nil {
			a.timeout = 2 * libraries[0].timeout // ends only a call that hangs
		}
		wg.Go(func() { a.run(ctx, items) })
	}
	for range askersPerChange {
		for _, protocol := range CurrentProtocols() {
			start(protocol, nil)
		}
		for _, a := range libraries {
			start(a.protocol, a.client)
		}
	}

	defer close(items)
	for item := range r.Log.Changes(ctx) {
		if random.IntN(100) >= percent {
			continue
		}
		for range askersPerChange {
			select {
			case items <- item:
			default: // all are busy, and a later request would show less
			}
		}
	}
}

// asker asks for current answers over one protocol.
type asker struct {
	*decider

	library library.Client // nil for other protocols
}

// run asks about each item, and then about any entry, which may have expired or be in doubt.
func (a *asker) run(ctx context.Context, items <-chan int) {
	defer a.close()
	for item := range items {
		views := slices.Clone(a.entries[a.Log.Items[item].Tenant])
		views = slices.DeleteFunc(views, func(e int32) bool { return a.Log.Entries[e].Item != item })
		for _, entries := range [][]int32{views, a.entries[a.Tenant(a.rand)]} {
			a.read(ctx, func(ctx context.Context, node *testbed.Node, _ string) {
				a.ask(ctx, node, entries[a.rand.IntN(len(entries))])
			})
		}
		a.Log.Append(a.reads)
		a.reads = a.reads[:0]
	}
}

// ask reads an entry, or asks for a decision about its key.
func (a *asker) ask(ctx context.Context, node *testbed.Node, entry int32) {
	q := a.newRead(entry, false)
	tenant, key := a.Log.ItemOf(&q).Tenant, a.Log.Entries[entry].Key
	decides := a.protocol == history.Gateway || a.rand.IntN(2) == 0
	switch {
	case a.library != nil && decides:
		a.reads = append(a.reads, a.perform(ctx, a.library, a.decisionCall(tenant, key)))
	case a.library != nil:
		a.reads = append(a.reads, a.perform(ctx, a.library, a.readCall(tenant, entry)))
	case decides:
		a.decide(ctx, node, tenant, key)
	case a.protocol == history.REST:
		a.get(ctx, node, tenant, entry)
	case a.protocol == history.GoRedis:
		a.getOverRedis(ctx, node, tenant, entry)
	case a.protocol == history.Batch:
		a.callBatch(ctx, node, tenant, []history.Read{q})
	default:
		a.callFor(ctx, node, q, nil)
	}
}
