package dispatch

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/rpc/internal/limit"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// Batch names the entries of [Dispatcher.ReadMany].
type Batch struct {
	// Tenant is the tenant of the first entry. The memory of the batch counts toward it.
	Tenant string
	Len    int
	// Key returns the key of an entry. The caller has checked its tenant.
	Key func(i int) request.Key
	// Bounds returns the bounds of an entry. Nil: none.
	Bounds func(i int, k request.Key) (Bounds, error)
	// MaxBytes bounds the size of all values. The entries beyond it fail. 0: no bound.
	MaxBytes int
}

// Item is the outcome for one entry of a batch.
type Item struct {
	Result
	Err error

	dropped int // size of a value that had no room while the batch read others
}

func (i *Item) drop() { i.Value, i.Remote, i.dropped = nil, nil, len(i.Value) }

// ReadMany checks and admits the reads of a batch, runs them, and waits until the response has
// room. It returns an item for each entry, unless the whole batch fails.
func (d *Dispatcher) ReadMany(ctx context.Context, b Batch) ([]Item, error) {
	local, err := d.admitMany(ctx, &b)
	if err != nil {
		return nil, err
	}
	b.MaxBytes = cmp.Or(b.MaxBytes, math.MaxInt)
	m := &many{
		Batch: b, dispatcher: d, call: limit.CallFromContext(ctx), begin: time.Now(),
		forwarded: request.IsForwarded(ctx), turns: d.BeginBatch(),
	}
	if err := m.call.BeginBatch(ctx, b.Tenant, b.Len); err != nil {
		return nil, err
	}
	m.items = make([]Item, b.Len)
	if local {
		Parallel(ctx, b.Tenant, b.Len, func(i int) { m.read(ctx, i, Sent{}) })
	} else {
		m.readInHops(ctx)
	}
	if err := m.tooLarge.Load(); err != nil {
		return nil, *err
	}
	if err := m.call.EndBatch(ctx, b.Tenant, b.Len, m.measure(), m.shed); err != nil {
		return nil, err
	}
	Parallel(ctx, b.Tenant, len(m.again), func(i int) { m.readAgain(ctx, m.again[i]) })
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	for i := range m.items {
		if m.items[i].Err == nil && !m.forwarded {
			d.answers.count(&m.items[i].Answer)
		}
	}
	return m.items, nil
}

// admitMany admits the reads of each tenant together. It reports whether this node reads all of
// the tenants itself.
func (d *Dispatcher) admitMany(ctx context.Context, b *Batch) (local bool, err error) {
	own, others := b.Len, map[string]int{}
	for i := range b.Len {
		if tenant := b.Key(i).Tenant; tenant != b.Tenant {
			others[tenant]++
			own--
		}
	}
	local, err = d.IsLocal(b.Tenant), d.Admit(ctx, b.Tenant, max(own, 1))
	for tenant, n := range others {
		if err == nil {
			local, err = local && d.IsLocal(tenant), d.Admit(ctx, tenant, n)
		}
	}
	return local, err
}

// many is a ReadMany in progress.
type many struct {
	Batch

	dispatcher   *Dispatcher
	call         *limit.Call
	turns        *limit.Batch
	begin        time.Time
	forwarded    bool
	items        []Item
	again        []int        // places of the dropped values
	large        atomic.Int64 // size of the large values so far
	tooLarge     atomic.Pointer[error]
	originFailed atomic.Bool // see [Bounds.ForManyReads]
}

// maxHop bounds the reads of one batch that are on their way to owners at the same time.
const maxHop = 256

// readInHops fills the items of a batch that needs other nodes. A hop has as many reads as the
// tenant has room for goroutines, because each may need one for the origin or for a slow owner.
func (m *many) readInHops(ctx context.Context) {
	width := max(1, readers(ctx, m.Tenant, min(m.Len, maxHop)))
	var waiting errgroup.Group
	waiting.SetLimit(width)
	type openRead struct {
		place int
		sent  Sent
	}
	open := make([]openRead, 0, width)
	for first := 0; first < m.Len && m.tooLarge.Load() == nil; first += width {
		var hop Hop
		open = open[:0]
		for i := first; i < min(first+width, m.Len); i++ {
			if sent, isOpen := m.start(ctx, &hop, i); isOpen {
				open = append(open, openRead{i, sent})
			}
		}
		hop.Send(ctx)
		for _, r := range open {
			if r.sent.IsAnswered() {
				m.read(ctx, r.place, r.sent)
			} else {
				waiting.Go(func() error { m.read(ctx, r.place, r.sent); return nil })
			}
		}
	}
	_ = waiting.Wait()
}

// start fills item i from the memory of this node. Otherwise the item is open, and may be in the
// hop.
func (m *many) start(ctx context.Context, hop *Hop, i int) (sent Sent, isOpen bool) {
	item := &m.items[i]
	defer request.Recover(func(err error) { item.Err = err })
	k, b, err := m.parse(i)
	if err != nil {
		item.Err = err
		return Sent{}, false
	}
	if !m.dispatcher.HasTenant(k.Tenant) {
		return m.dispatcher.AddRead(ctx, hop, k, b), true
	}
	res, ok, _ := m.dispatcher.ReadCached(k, b)
	if ok {
		item.Result = res
		m.keep(item)
	}
	return Sent{}, !ok
}

// read fills item i.
func (m *many) read(ctx context.Context, i int, sent Sent) {
	if m.tooLarge.Load() != nil {
		sent.abandon()
		return
	}
	m.keep(m.fill(ctx, i, sent, 0))
}

// keep drops the value of an item unless there is room. It never waits for room: batches that each
// had a part of their values would wait for each other.
func (m *many) keep(item *Item) {
	size := len(item.Value)
	if size <= limit.SmallValue {
		return
	}
	all := int(m.large.Add(int64(size)))
	if err := m.call.CheckSize(m.Len, min(all, m.MaxBytes)); err != nil {
		m.tooLarge.Store(new(err))
	} else if all > m.MaxBytes || !m.call.Keep(m.Tenant, size) {
		item.drop()
	}
}

// readAgain reads a dropped value, which is usually in memory now.
func (m *many) readAgain(ctx context.Context, i int) {
	first := m.items[i]
	item := m.fill(ctx, i, Sent{}, time.Since(m.begin))
	item.Source = max(item.Source, first.Source)
	if grown := len(item.Value) - first.dropped; grown > limit.SmallValue {
		item.Err = m.call.Reserve(ctx, m.Tenant, grown, item.IsCached())
	}
}

// fill reads item i. Its maximum age counts from the arrival of the batch, which is elapsed ago.
func (m *many) fill(ctx context.Context, i int, sent Sent, elapsed time.Duration) (item *Item) {
	item = &m.items[i]
	defer request.Recover(func(err error) { item.Err = err })
	k, b, err := m.parse(i)
	if err != nil {
		item.Err = err
		return item
	}
	b.maxAge = max(b.maxAge, b.maxAge+elapsed) // the sum may overflow
	item.Result, item.Err = m.dispatcher.readInTurn(ctx, m.turns, sent, k, b)
	return item
}

// parse returns the key and the bounds of item i.
func (m *many) parse(i int) (k request.Key, b Bounds, err error) {
	k = m.Key(i)
	if err = k.ValidateItem("key"); err == nil && m.Bounds != nil {
		b, err = m.Bounds(i, k)
	}
	if b.IsCurrent() { // one proof serves all items
		b.arrival = m.begin
	}
	return k, b.ForManyReads(&m.originFailed), err
}

// measure fails the items beyond MaxBytes. It returns the size of the other values.
func (m *many) measure() (bytes int) {
	all := 0
	for i := range m.items {
		item := &m.items[i]
		if all += len(item.Value) + item.dropped; all <= m.MaxBytes {
			bytes = all
		} else if item.Err == nil && !item.Absent {
			*item = Item{Err: request.LimitExceeded(
				fmt.Sprintf("%d MiB of values in a batch; split the batch", m.MaxBytes>>20))}
		}
		if item.dropped > 0 {
			m.again = append(m.again, i)
		}
	}
	return bytes
}

// shed drops the small values that the cache does not have, unless there is room to keep them.
func (m *many) shed() {
	var places []int
	bytes := 0
	for i := range m.items {
		if size := len(m.items[i].Value); size > 0 && size <= limit.SmallValue && !m.items[i].IsCached() {
			places, bytes = append(places, i), bytes+size
		}
	}
	if m.call.Keep(m.Tenant, bytes) {
		return
	}
	for _, i := range places {
		m.items[i].drop()
	}
	m.again = append(m.again, places...)
}
