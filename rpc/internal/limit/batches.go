package limit

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// Batches bounds the reads of all batches of a tenant that wait for the origin. Without it, they
// fill the origin's queue, run out of time there, and delay the tenant's single reads. Here they
// wait until their call ends.
type Batches struct {
	origin Origin
	spare  places // shared by the tenants without a limit; nil: none

	mu      sync.Mutex
	tenants map[string]*batchReads // only those with reads
}

// places has an element for each place in use.
type places chan struct{}

// batchReads is the room of one tenant.
type batchReads struct {
	own places
	// earned has an element for each spare place that the tenant may take. It is nil if the tenant has
	// a limit. Only quick reads earn one: a slow origin lends no slots, so further reads would run
	// out of time in its queue.
	earned chan struct{}
	users  int // reads that hold room or wait for it
}

// Origin says how many reads may be at the origin at once.
type Origin struct {
	// Limit returns the number for a tenant. A change applies after the tenant's batches have ended.
	Limit func(tenant string) int
	// A tenant with a limit of 0 has Share reads, and may borrow up to half of all Slots.
	Share, Slots int
	// Timeout limits a read. The origin lends slots while it answers within a quarter of that.
	Timeout time.Duration
}

// NewBatches returns a bound.
func NewBatches(o Origin) *Batches {
	b := &Batches{origin: o, tenants: make(map[string]*batchReads)}
	if spare := o.Slots/2 - roomFor(o.Share); spare > 0 {
		b.spare = make(places, spare)
	}
	return b
}

// roomFor adds half to a tenant's slots. That keeps them busy while reads travel between nodes.
func roomFor(slots int) int { return slots + (slots+1)/2 }

// Batch is the place of one batch in the line. Batches take turns, so a small one does not wait for
// the end of a large one.
type Batch struct {
	batches *Batches
	first   chan struct{} // full while one of its reads stands in the line
}

// Begin begins a batch.
func (b *Batches) Begin() *Batch {
	return &Batch{batches: b, first: make(chan struct{}, 1)}
}

// Enter waits until one more read of the batch may wait for the origin. Call leave after the read.
// It fails only if ctx ends.
func (b *Batch) Enter(ctx context.Context, tenant string) (leave func(), err error) {
	entered, err := b.wait(ctx, b.batches.join(tenant))
	if err != nil {
		b.batches.part(tenant, false)
		return nil, err
	}
	began := time.Now()
	return func() {
		wasQuick := time.Since(began) < b.batches.origin.Timeout/4
		b.batches.part(tenant, wasQuick)
		<-entered
	}, nil
}

// wait takes a place, and returns where.
func (b *Batch) wait(ctx context.Context, reads *batchReads) (places, error) {
	select {
	case reads.own <- struct{}{}:
		return reads.own, nil
	default:
	}
	select {
	case b.first <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-b.first }()
	select {
	case reads.own <- struct{}{}:
		return reads.own, nil
	case <-reads.earned:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case b.batches.spare <- struct{}{}:
		return b.batches.spare, nil
	default:
	}
	select {
	case reads.own <- struct{}{}:
		return reads.own, nil
	case b.batches.spare <- struct{}{}:
		return b.batches.spare, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *Batches) join(tenant string) *batchReads {
	limit := b.origin.Limit(tenant)
	slots := max(cmp.Or(limit, b.origin.Share), 1)

	b.mu.Lock()
	defer b.mu.Unlock()
	reads := b.tenants[tenant]
	if reads == nil {
		reads = &batchReads{own: make(places, roomFor(slots))}
		if limit == 0 && b.spare != nil {
			reads.earned = make(chan struct{}, cap(b.spare))
		}
		b.tenants[tenant] = reads
	}
	reads.users++
	return reads
}

func (b *Batches) part(tenant string, wasQuick bool) {
	b.mu.Lock()
	reads := b.tenants[tenant]
	needsSpare := reads.users > cap(reads.own)
	reads.users--
	if reads.users == 0 {
		delete(b.tenants, tenant)
	}
	b.mu.Unlock()

	if wasQuick && needsSpare {
		select {
		case reads.earned <- struct{}{}:
		default:
		}
	}
}
