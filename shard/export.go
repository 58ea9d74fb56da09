package shard

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// ErrFenceTooWeak reports that the receiver must revalidate the exported entries. The
// fence does not prove enough on a replicated bus, such as a replica, or before a second
// doubt. All nodes share the bus, so no other node can do better.
var ErrFenceTooWeak = errors.New("the bus cannot prove that exported entries are current")

// ErrNotHeld reports that a node cannot export a tenant, because it is not live there or in
// doubt. Ask another node or the origin.
var ErrNotHeld = errors.New("the tenant is not live on this node, or in doubt")

const (
	// maxExports limits the exports at the same time. Each takes the memory of one or two
	// pages, and CPU time from reads.
	maxExports = 4
	// exportSlotTimeout is how long a receiver may take for one page before the next export
	// starts. The receiver may be frozen.
	exportSlotTimeout = 2 * time.Second
	// maxFenceTries limits the fences of one export. A doubt makes the next one necessary.
	maxFenceTries = 3
)

// The directions of exported entries in the metrics.
const (
	directionIn  = "in"
	directionOut = "out"
)

// KindVersion identifies a kind and its configuration.
type KindVersion struct {
	Kind string
	Hash uint64
}

// ExportRequest asks another node for the entries of a tenant.
type ExportRequest struct {
	Tenant string
	// DoubtDue is [subscriber.ConnStatus.DoubtDue] at the receiver, after its import has begun.
	DoubtDue bool
}

// ExportWriter receives an export. An error of its methods ends the export.
type ExportWriter interface {
	// Begin receives the kinds that follow, once the fence has ended. If proven is false,
	// the receiver must revalidate the entries; see [ErrFenceTooWeak].
	Begin(kinds []*cache.Kind, proven bool) error
	// Page receives entries of a kind. They are valid during the call.
	Page(kind *cache.Kind, entries []cache.ExportedEntry) error
}

// Export sends the entries of a tenant behind a fence that begins now (C7), in pages of
// about pageBytes. It exports the wanted kinds that both nodes define in the same way, apart from
// those whose list is not current.
// Errors: [ErrNotHeld], any error of to, and the error of ctx.
func (h *handoff) Export(ctx context.Context, req ExportRequest, wanted []KindVersion,
	pageBytes int, to ExportWriter) (end cache.ExportResult, err error) {
	t, kinds := h.tenants.lookup(req.Tenant), h.matchingKinds(wanted)
	if t == nil || t.refusesExport(t.exportable(kinds)) { // a refusal needs no proof
		return end, ErrNotHeld
	}
	kinds = h.fenceRelayed(ctx, kinds) // many exports share it, so it takes no slot
	slot, err := h.acquireExportSlot(ctx)
	if err != nil {
		return end, err
	}
	defer slot.release()
	// Before its second doubt, this node may have old values. They must not undo that doubt at the
	// receiver. The status comes before the fence, which waits for a doubt that is under way.
	isBehind := t.conn.status().DoubtDue && !req.DoubtDue
	kinds, generation, err := t.fence(ctx, kinds)
	if err != nil {
		return end, err
	}
	mark := t.conn.marks.last().mark
	proven := !isBehind && !t.conn.isReplicated()
	err = slot.send(func() error { return to.Begin(kinds, proven) })
	if err != nil {
		return end, err
	}
	page := func(k *cache.Kind, entries []cache.ExportedEntry) error {
		h.metrics.countTransferred(directionOut, entries)
		if err := ctx.Err(); err != nil {
			return err
		}
		return slot.send(func() error { return to.Page(k, entries) })
	}
	end, err = t.cache.Export(kinds, generation, pageBytes, page)
	end.Mark = mark
	if errors.Is(err, cache.ErrClosed) {
		err = ErrNotHeld
	}
	return end, err
}

// exportSlot is the right to run one of maxExports exports.
type exportSlot struct{ release func() }

func (h *handoff) acquireExportSlot(ctx context.Context) (exportSlot, error) {
	select {
	case h.exportSlots <- struct{}{}:
		return exportSlot{sync.OnceFunc(func() { <-h.exportSlots })}, nil
	case <-ctx.Done():
		return exportSlot{}, ctx.Err()
	}
}

// send calls the receiver. If that takes too long, it releases the slot early.
func (s exportSlot) send(call func() error) error {
	defer time.AfterFunc(exportSlotTimeout, s.release).Stop()
	return call()
}

// fence waits until every event published before the call has been applied. It returns the
// generation in which that is so and the kinds that can be exported in it, or [ErrNotHeld].
func (t *tenant) fence(ctx context.Context,
	wanted []*cache.Kind) (kinds []*cache.Kind, generation uint64, err error) {
	for range maxFenceTries {
		generation = t.cache.Generation()
		kinds = t.exportable(wanted)
		if t.refusesExport(kinds) {
			return nil, 0, ErrNotHeld
		}
		if err := t.conn.fence(ctx); err != nil {
			return nil, 0, cmp.Or(ctx.Err(), ErrNotHeld)
		}
		if t.cache.Generation() == generation {
			return kinds, generation, nil
		}
	}
	return nil, 0, ErrNotHeld
}

// refusesExport reports whether the tenant is new or in doubt, and has no list to offer.
func (t *tenant) refusesExport(exportable []*cache.Kind) bool {
	return !t.isVerified() && !slices.ContainsFunc(exportable, isListed)
}

// exportable leaves out the kinds whose list is not current. A list that the origin does not serve
// counts only once the tenant is known to exist.
func (t *tenant) exportable(kinds []*cache.Kind) []*cache.Kind {
	state := t.currentState()
	return slices.DeleteFunc(slices.Clone(kinds), func(k *cache.Kind) bool {
		s := t.cache.ListState(k)
		counts := state == Live || state == Loading && s.Err == nil
		return isListed(k) && !(s.Current && counts)
	})
}

// matchingKinds returns the wanted kinds that this node caches and defines in the same way.
func (h *handoff) matchingKinds(wanted []KindVersion) (kinds []*cache.Kind) {
	for _, w := range wanted {
		if k := h.matchingKind(w); k != nil {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

func (h *handoff) matchingKind(wanted KindVersion) *cache.Kind {
	k := h.kinds.Load().byName[wanted.Kind]
	if k == nil || k.Definition != wanted.Hash || k.Class == cache.OnDemand {
		return nil
	}
	return k
}
