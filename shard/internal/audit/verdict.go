package audit

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/wakeup"
)

// Verdict is the result of a comparison.
type Verdict uint8

// The verdicts. The first four have the order of the protocol.
const (
	NotFresh  Verdict = iota // memory has no FRESH answer to compare
	Agreed                   // the values are equal
	Lagging                  // an event explains the difference
	Differs                  // an event may still explain the difference
	Volatile                 // the document differs at each read
	Disagreed                // the answer was wrong
)

// comparison is a FRESH answer, and the answer of the origin at about the same time.
type comparison struct {
	item
	served cache.Sample
	origin cache.Answer
	at     time.Time // when both were known
	// replaced is set if the cache has read the origin for itself, and has kept the result.
	replaced bool
}

func newComparison(it item, served cache.Sample, origin cache.Answer) *comparison {
	served.Answer = clip(served.Answer)
	return &comparison{item: it, served: served, origin: clip(origin), at: time.Now()}
}

func (c *comparison) fields() []string { return diff(&c.served.Answer, &c.origin) }

// window is the time after an event in which the node and the origin may differ.
func (a *Auditor) window(kind *cache.Kind) time.Duration {
	if kind.NoLag {
		return a.cfg.Cache.Bound()
	}
	return a.cfg.MaxLag + a.cfg.Cache.Bound()
}

// patience is how long a difference waits for its event. Clients get the old answer meanwhile, so a
// long MaxLag does not extend it.
func (a *Auditor) patience(kind *cache.Kind) time.Duration {
	return min(a.window(kind), 10*time.Second+a.cfg.Cache.Bound())
}

// isExcused reports whether the rules of coherence already cover a difference.
func (a *Auditor) isExcused(c *comparison) bool {
	_, proven := c.tenant.ProofAge()
	switch {
	case !proven, c.tenant.EventGeneration() != c.served.Generation, c.served.Unsettled:
		return true // the event may be lost
	case c.kind.Class == cache.Reference && c.kind.TTL < restTime: // the TTL takes the place of events
		return true
	case c.origin.AsOf < c.served.AsOf: // an HTTP cache has an older response
		return true
	case c.served.Source == cache.SourceEvent && c.served.Age <= a.window(c.kind):
		return true // also before an import
	}
	return c.tenant.LastEvent(c.kind, c.key) >= c.origin.AsOf-a.window(c.kind)
}

// firstLook returns Agreed, Lagging, or Differs. It counts the first two.
func (a *Auditor) firstLook(c *comparison) Verdict {
	v := Lagging
	switch {
	case len(c.fields()) == 0:
		v = Agreed
		if !c.served.Absent && c.origin.AsOf-c.served.AsOf >= minAge {
			a.habits.learn(c.kind, steady)
		}
	case !a.isExcused(c) && !c.tenant.Dispute(c.kind, c.key, &c.origin):
		return Differs
	}
	a.count(c.item, v)
	return v
}

// judge waits for a late event, then decides a difference, counts it, and heals it.
func (a *Auditor) judge(ctx context.Context, c *comparison, wait pace) (v Verdict, err error) {
	if err := wakeup.Sleep(ctx, a.patience(c.kind)-time.Since(c.at)); err != nil {
		return NotFresh, err
	}
	v = Disagreed
	if !a.isExcused(c) && a.needsSecondLook(c) {
		if v, err = a.secondLook(ctx, c, wait); err != nil {
			return NotFresh, err
		}
	}
	if !c.tenant.Keeps(c.kind) { // it no longer gets events
		return NotFresh, nil
	}
	if a.isExcused(c) {
		v = Lagging
	}
	// A busy item without events, such as a balance, looks volatile too. Decisions depend on it.
	if !c.replaced && (v == Disagreed || v == Volatile && c.kind.Class == cache.Critical) {
		c.tenant.Discard(c.kind, c.key)
	}
	if v != Disagreed {
		a.count(c.item, v)
		return v, nil
	}
	if d := c.disagreement(); a.record(d) {
		a.cfg.Heal(d)
	}
	return v, nil
}

// needsSecondLook reports whether a lagging replica or a timestamp could explain a difference.
func (a *Auditor) needsSecondLook(c *comparison) bool {
	if c.replaced {
		return sameVersion(&c.served.Answer, &c.origin) && a.habits.of(c.kind) != steady
	}
	return !c.served.Versioned || !c.origin.Versioned || c.origin.Version <= c.served.Version
}

// secondLook reads the origin again. A kind counts as volatile only after a third read, because an
// item may have changed twice.
func (a *Auditor) secondLook(ctx context.Context, c *comparison, wait pace) (Verdict, error) {
	fields, last := c.fields(), c.origin
	for third := false; ; third = true {
		if err := a.awaitTurn(ctx, c.item, wait); err != nil {
			return NotFresh, err
		}
		next, err := a.fetch(ctx, c.item)
		switch {
		case err != nil:
			return NotFresh, err
		case len(diff(&c.served.Answer, &next)) == 0:
			return Lagging, nil
		case !sameVersion(&c.served.Answer, &next):
			return Disagreed, nil
		case a.habits.of(c.kind) == volatile && isShuffled(&c.served.Answer, &next):
			return Volatile, nil // a random order may come twice
		}
		again := diff(&last, &next)
		if len(again) == 0 {
			a.habits.learn(c.kind, steady)
		}
		if !containsAll(again, fields) {
			return Disagreed, nil
		}
		if third || a.habits.of(c.kind) == volatile {
			a.nameVolatile(c.kind, fields[0])
			return Volatile, nil
		}
		if err := wakeup.Sleep(ctx, minAge); err != nil {
			return NotFresh, err
		}
		last = next
	}
}

func containsAll(sorted, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(s string) bool {
		_, found := slices.BinarySearch(sorted, s)
		return !found
	})
}

// nameVolatile logs a volatile kind once. Deeper parts of the path may be data, so it omits them.
func (a *Auditor) nameVolatile(kind *cache.Kind, path string) {
	if a.habits.learn(kind, volatile) {
		field, _, _ := strings.Cut(strings.TrimPrefix(path, "."), ".")
		a.cfg.Logger.Warn("documents of a kind differ at each read", "kind", kind.Name, "field", field,
			"now", "not counting such differences; leave the field out with document.value")
	}
}

// isNoise reports whether the cache has only read a volatile document again. Samples still find the
// real changes of such a kind.
func (a *Auditor) isNoise(c *comparison) bool {
	return c.replaced && sameVersion(&c.served.Answer, &c.origin) && a.habits.of(c.kind) == volatile
}

// A habit says whether two reads of an unchanged item return the same document.
type habit uint8

const (
	steady habit = iota + 1
	volatile
)

// habits holds the habits of kinds. A kind that was volatile once stays so until it is replaced.
type habits struct {
	mu    sync.Mutex
	kinds map[*cache.Kind]habit
}

func (h *habits) of(kind *cache.Kind) habit {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.kinds[kind]
}

func (h *habits) learn(kind *cache.Kind, next habit) (changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if changed = next > h.kinds[kind]; changed {
		h.kinds[kind] = next
	}
	return changed
}

// suspects holds the differences that wait for their verdict, one for each item.
type suspects struct {
	queue chan *comparison

	mu    sync.Mutex
	items map[item]struct{}
	bytes int
}

const (
	maxSuspects     = 4096
	maxSuspectBytes = 8 << 20
)

func newSuspects() *suspects {
	return &suspects{queue: make(chan *comparison, maxSuspects), items: make(map[item]struct{})}
}

func (c *comparison) size() int { return len(c.served.Value) + len(c.origin.Value) }

func (s *suspects) add(c *comparison) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.items[c.item]; ok || len(s.items) == maxSuspects || s.bytes > maxSuspectBytes {
		return
	}
	s.items[c.item] = struct{}{}
	s.bytes += c.size()
	s.queue <- c // has room for all items
}

func (s *suspects) has(it item) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.items[it]
	return ok
}

func (s *suspects) remove(c *comparison) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.items, c.item)
	s.bytes -= c.size()
}

func (a *Auditor) judgeSuspects(ctx context.Context) {
	for {
		select {
		case c := <-a.suspects.queue:
			if !a.isNoise(c) && len(c.fields()) > 0 {
				_, _ = a.judge(ctx, c, a.afterRest(c)) // after a fault, a later sample finds it again
			}
			a.suspects.remove(c)
		case <-ctx.Done():
			return
		}
	}
}

// afterRest returns the pace of further looks in the background. They do not wait for traffic,
// because clients may be getting a wrong answer. Later samples do.
func (a *Auditor) afterRest(c *comparison) pace {
	return func(ctx context.Context) error {
		rest := max(restTime-time.Since(c.at), a.reads.restLeft(c.item))
		a.budget.payRead()
		return cmp.Or(wakeup.Sleep(ctx, rest), a.limiter.Wait(ctx))
	}
}
