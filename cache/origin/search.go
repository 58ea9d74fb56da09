package origin

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

// searches finds the items of kinds that have only a list. A read must see all changes before it,
// so it cannot join a list in flight. All reads that arrive meanwhile share the next one.
type searches struct {
	mu sync.Mutex
	// next has an element for each list in flight: the search that follows it, or nil.
	next map[listName]*search
}

type listName struct {
	tenant string
	kind   *cache.Kind
}

// search reads a list until it has found some keys.
type search struct {
	ctx    context.Context //nolint:containedctx // it starts later, and ends with its last reader
	cancel context.CancelFunc
	done   chan struct{}

	readers int // guarded by searches.mu
	// found has nil for a key until its document arrives. Readers add their keys before the start.
	found map[string]*cache.Document
	// These explain the other keys.
	err error
	age time.Duration
}

// search is [Reader.Get] for a kind without a path for items.
func (r *Reader) search(ctx context.Context, list listName, key string) (cache.Document, error) {
	s, isFirst := r.searches.join(ctx, list, key)
	defer r.searches.leave(list, s)
	if isFirst {
		go r.runSearches(list, s)
	}
	own := demand.From(ctx)
	own.Queued() // the list has its own time limits
	for {
		priority, raised := own.Priority()
		demand.From(s.ctx).Raise(priority)
		select {
		case <-raised:
		case <-ctx.Done():
			return cache.Document{}, guard.Classify(ctx, ctx.Err())
		case <-s.done:
			if doc := s.found[key]; doc != nil {
				return *doc, doc.Err
			}
			return cache.Document{Age: s.age}, s.err
		}
	}
}

// join adds a key to the next search of a list. If that is the first one, the caller starts it.
func (all *searches) join(ctx context.Context, list listName,
	key string) (s *search, isFirst bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s, isInFlight := all.next[list]
	if s == nil {
		priority, _ := demand.From(ctx).Priority()
		s = &search{done: make(chan struct{}), found: make(map[string]*cache.Document)}
		s.ctx, s.cancel = context.WithCancel(
			demand.With(context.WithoutCancel(ctx), demand.New(priority, nil)))
	}
	s.readers++
	s.found[key] = nil
	all.next[list] = nil
	if isInFlight {
		all.next[list] = s
	}
	return s, !isInFlight
}

// leave ends a search with its last reader.
func (all *searches) leave(list listName, s *search) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if s.readers--; s.readers > 0 {
		return
	}
	s.cancel()
	if all.next[list] == s {
		all.next[list] = nil
	}
}

// take returns the next search of a list, or nil at the end.
func (all *searches) take(list listName) *search {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.next[list]
	all.next[list] = nil
	if s == nil {
		delete(all.next, list)
	}
	return s
}

func (r *Reader) runSearches(list listName, first *search) {
	for s := first; s != nil; s = r.searches.take(list) {
		s.run(r, list)
		close(s.done)
	}
}

// errFound ends a list once the search is complete.
var errFound = errors.New("all keys are found")

func (s *search) run(r *Reader, list listName) {
	missing := len(s.found)
	result, err := r.List(s.ctx, list.tenant, list.kind, "",
		func(docs []cache.Document, age time.Duration) error {
			s.age = max(s.age, age)
			for _, doc := range docs {
				if _, isWanted := s.found[doc.Key]; isWanted {
					doc.Age = age
					s.found[doc.Key] = &doc
					missing--
				}
			}
			if missing == 0 {
				return errFound
			}
			return nil
		})
	s.age = max(s.age, result.Age)
	switch {
	case err != nil:
		s.err = err
	case result.Gap != cache.NoGap:
		s.err = result.Gap.Fault()
	default:
		s.err = cache.ErrAbsent
	}
}
