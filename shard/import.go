package shard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tenantry/tenantry/cache"
)

const (
	// maxImportPasses limits how often all possible holders of a tenant are asked, while one
	// of them cannot answer. It may be busy.
	maxImportPasses = 2
	// importRetryDelay is the time between two passes. No client waits for it: reads peek at
	// another node or go to the origin.
	importRetryDelay = 300 * time.Millisecond
	// maxOverflowTries limits how often an import starts again because too many events
	// arrived during it.
	maxOverflowTries = 3
)

// errExporterInDoubt reports a doubt on the other node during the export.
var errExporterInDoubt = errors.New("the other node had a doubt during the export")

// errOtherBus reports that this node has not seen the last mark of the exporter.
var errOtherBus = errors.New("the other node may follow another Redis server")

// errBeforeDrop reports that the exporter has data from before this node dropped the tenant.
var errBeforeDrop = fmt.Errorf("the export predates a drop: %w", ErrNotHeld)

func (l *loader) handleImport(ctx context.Context, todo task) {
	if todo.from != nil {
		l.importUnlisted(ctx, todo.tenant, todo.from)
	} else {
		l.importTenant(ctx, todo)
	}
}

// importUnlisted imports the unlisted entries of a live tenant, which only the other node
// may have read. Entries that do not arrive are read from the origin on demand.
func (l *loader) importUnlisted(ctx context.Context, t *tenant, from *Peer) {
	_ = l.importFrom(ctx, t, from, l.kinds.Load().unlisted)
	t.importDone()
}

// importTenant imports a new tenant. Its next task reads the lists that are still missing.
func (l *loader) importTenant(ctx context.Context, todo task) {
	t := todo.tenant
	if !t.beginTask(todo) {
		return
	}
	err := l.importFromAny(ctx, t)
	if isTemporary(err) && todo.importPass+1 < maxImportPasses {
		todo.importPass++
		time.AfterFunc(importRetryDelay, func() { l.imports.add(todo) })
		return
	}
	t.endTask()
	l.enqueue(t, false)
}

// isTemporary reports whether another node may still hand over the tenant later.
func isTemporary(err error) bool {
	return err != nil && !errors.Is(err, ErrNotHeld) && !errors.Is(err, ErrFenceTooWeak)
}

// importSources returns the nodes that may hand over a tenant. It imports from one of
// them. Entries that only others have arrive when those nodes release the tenant.
func (l *loader) importSources(t *tenant) []Peer {
	return l.placement.view.Load().previousHolders(t.name)
}

// importFromAny imports from the nodes that may hold the tenant, until no list is missing. The
// error is [ErrNotHeld] if no node has them all. It is temporary if a node may.
func (l *loader) importFromAny(ctx context.Context, t *tenant) error {
	failure := ErrNotHeld
	for _, from := range l.importSources(t) {
		switch err := l.importFrom(ctx, t, &from, l.missingKinds(t)); {
		case errors.Is(err, ErrFenceTooWeak):
			return err
		case err == nil && l.review(t, nil).Left == 0:
			return nil
		case err != nil && !errors.Is(err, ErrNotHeld):
			failure = err
		}
	}
	return failure
}

// missingKinds returns the kinds whose list is not current, and those without a list.
func (l *loader) missingKinds(t *tenant) []*cache.Kind {
	return slices.DeleteFunc(slices.Clone(l.kinds.Load().cached), func(k *cache.Kind) bool {
		s := t.cache.ListState(k)
		return isListed(k) && (s.Current || s.Fetching)
	})
}

// importFrom is importKinds for a tenant that is new or in doubt, which counts as a handoff.
//
// It reads the ring generation before the import. If the ring changes during the import,
// the import does not count for the new ring.
func (l *loader) importFrom(ctx context.Context, t *tenant, from *Peer, kinds []*cache.Kind) error {
	ringGeneration := l.placement.view.Load().ringGeneration
	err := l.importKinds(ctx, t, from, kinds)
	l.countImport(ctx, t, from, err)
	t.importTried(from, ringGeneration, err == nil || errors.Is(err, ErrFenceTooWeak))
	return err
}

// importKinds imports some kinds of a tenant from one node. After an error, nothing that it
// imported counts as verified.
func (l *loader) importKinds(ctx context.Context, t *tenant, from *Peer,
	kinds []*cache.Kind) error {
	type keepFunc = func(*cache.Kind, []cache.ExportedEntry) error
	pull := func(keep keepFunc) (cache.ExportResult, error) {
		count := func(k *cache.Kind, entries []cache.ExportedEntry) error {
			l.metrics.countTransferred(directionIn, entries)
			if l.tenants.predatesDrop(t.name, oldestEntry(entries)) {
				return errBeforeDrop
			}
			return keep(k, entries)
		}
		req := ExportRequest{Tenant: t.name, DoubtDue: t.conn.status().DoubtDue}
		end, err := l.peers.Export(ctx, *from, req, kinds, count)
		switch {
		case err != nil:
			return end, err
		case !end.Consistent:
			return end, errExporterInDoubt
		case l.tenants.predatesDrop(t.name, oldestList(end.Lists)): // it may be empty
			return end, errBeforeDrop
		}
		return end, t.conn.checkExport(ctx, end.Mark)
	}
	err := cache.ErrOverflow
	for try := 0; try < maxOverflowTries && errors.Is(err, cache.ErrOverflow); try++ {
		err = t.cache.Import(ctx, kinds, pull)
	}
	return err
}

func oldestEntry(entries []cache.ExportedEntry) (age time.Duration) {
	for i := range entries {
		age = max(age, entries[i].Age)
	}
	return age
}

func oldestList(lists []cache.ExportedList) (age time.Duration) {
	for _, list := range lists {
		age = max(age, list.Age)
	}
	return age
}

// checkExport returns an error if the exporter's fence says too little about this connection.
func (c *busConn) checkExport(ctx context.Context, mark uint64) error {
	switch {
	case c.isReplicated():
		return ErrFenceTooWeak
	case !c.sharesBus(ctx, mark):
		return errOtherBus
	}
	return nil
}

func (l *loader) countImport(ctx context.Context, t *tenant, from *Peer, err error) {
	switch {
	case ctx.Err() != nil:
		return
	case err == nil:
		l.metrics.handoff(outcomeImported)
		return
	case errors.Is(err, ErrNotHeld):
		l.metrics.handoff(outcomeRefused)
		return
	case errors.Is(err, errExporterInDoubt), errors.Is(err, errOtherBus),
		errors.Is(err, ErrFenceTooWeak):
		l.metrics.handoff(outcomeDoubted)
	default:
		l.metrics.handoff(outcomeBroken)
	}
	l.log.Debug("import failed, asking another node or the origin", "tenant", t.name, "node",
		from.Name, "error", err)
}

// importState records the imports of one tenant. tenant.mu guards it.
type importState struct {
	active         bool        // a live tenant is importing unlisted entries, or is queued for it
	ringGeneration uint32      // the ring for which tries count
	tries          []importTry // by holder
}

// importTry counts the imports from one node. A successful one counts as maxImportTries.
type importTry struct {
	holder string // ID
	count  int
}

// maxImportTries limits the imports from one node while they fail.
const maxImportTries = 3

// triesFrom returns the tries of a holder under the current ring. Tries under another ring
// do not count, because the holder may have read more since. A holder that this node does
// not see cannot be asked. The caller holds mu.
func (t *tenant) triesFrom(holder *Peer, ringGeneration uint32) *importTry {
	if t.imports == nil {
		t.imports = new(importState)
	}
	if holder == nil {
		return &importTry{count: maxImportTries}
	}
	s := t.imports
	if s.ringGeneration != ringGeneration {
		s.ringGeneration, s.tries = ringGeneration, nil
	}
	i := slices.IndexFunc(s.tries, func(t importTry) bool { return t.holder == holder.ID })
	if i < 0 {
		i, s.tries = len(s.tries), append(s.tries, importTry{holder: holder.ID})
	}
	return &s.tries[i]
}

// importTried counts an import. After a successful one, the holder has nothing more to
// give under this ring.
func (t *tenant) importTried(holder *Peer, ringGeneration uint32, success bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	try := t.triesFrom(holder, ringGeneration)
	if try.count++; success {
		try.count = maxImportTries
	}
}

// importDone ends the import that [tenant.offered] has requested for a live tenant.
func (t *tenant) importDone() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.imports.active = false
}
