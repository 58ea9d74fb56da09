package dispatch

import (
	"context"

	"github.com/tenantry/tenantry/rpc/internal/limit"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/peers"
)

// BeginBatch begins a batch for [Dispatcher.ReadInBatch].
func (d *Dispatcher) BeginBatch() *limit.Batch { return d.batches.Begin() }

// ReadInBatch is [Dispatcher.Read] for one of many reads that a client has sent together. The
// caller finds room for a large value. Sent may be zero. Batch is nil for a read that need not wait
// for its turn.
func (d *Dispatcher) ReadInBatch(ctx context.Context, batch *limit.Batch, sent Sent, k request.Key,
	b Bounds) (Result, error) {
	res, err := d.readInTurn(ctx, batch, sent, k, b)
	if err == nil {
		d.answers.count(&res.Answer)
	}
	return res, err
}

// readInTurn reads an entry of a batch. It waits for the batch's turn only if it needs the origin.
func (d *Dispatcher) readInTurn(ctx context.Context, batch *limit.Batch, sent Sent, k request.Key,
	b Bounds) (Result, error) {
	if sent.copied != nil {
		return *sent.copied, nil
	}
	if !sent.IsZero() {
		if batch != nil && !sent.IsAnswered() {
			ctx = peers.ShareWaits(ctx, batch)
		}
		res, err := d.finder.forward(ctx, sent, k, b)
		if err == nil {
			d.copies.Observe(k, res, sent.start, d.isPlain(k.Kind, &b))
		}
		return res, err
	}
	mayForward := !request.IsForwarded(ctx)
	if batch == nil {
		return d.read(ctx, k, b, mayForward)
	}
	if !d.IsLocal(k.Tenant) {
		return d.read(peers.ShareWaits(ctx, batch), k, b, mayForward)
	}
	if res, ok, err := d.ReadCached(k, b); ok || err != nil {
		return res, err
	}
	leave, err := batch.Enter(ctx, k.Tenant)
	if err != nil {
		return Result{}, err
	}
	defer leave()
	return d.read(ctx, k, b, mayForward)
}
