package audit

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cache"
)

// Comparison is the first look at one entry.
type Comparison struct {
	// Verdict is NotFresh, Agreed, Lagging, or Differs.
	Verdict        Verdict
	Served, Origin Side
	// Fields are the paths of the first fields that differ.
	Fields []string
}

const maxFields = 16

// Compare compares one entry now. A difference gets its verdict later, as a sample does.
func (a *Auditor) Compare(ctx context.Context, t *cache.Tenant, kind *cache.Kind,
	key string) (Comparison, error) {
	c, err := a.compare(ctx, item{t, kind, key})
	if c == nil {
		return Comparison{}, err
	}
	v := a.firstLook(c)
	if v == Differs {
		a.suspects.add(c)
	}
	fields := slices.DeleteFunc(c.fields(), func(path string) bool { return path == "" })
	return Comparison{
		Verdict: v, Served: sideOf(&c.served.Answer), Origin: sideOf(&c.origin),
		Fields: fields[:min(len(fields), maxFields)],
	}, nil
}

// Progress is the state of a full audit.
type Progress struct {
	// Done of Total items have their first look. Total grows if a list has new items.
	Done, Total int
	// Waiting is the number of differences without a verdict.
	Waiting int
}

// maxFaults is the number of failed origin reads after which a full audit reads no more entries.
const maxFaults = 10

// fullAudit is the comparison of a whole tenant.
type fullAudit struct {
	auditor *Auditor
	tenant  *cache.Tenant
	wait    pace
	notify  func(Progress)

	mu          sync.Mutex
	progress    Progress
	report      Report
	differences []*comparison
	faults      int
	err         error // the first fault
}

// CompareTenant compares the given lists and all entries of a tenant, and heals what disagrees. It
// calls wait before each origin read. Notify gets the progress and must not wait. After a fault of
// the origin, it returns the error together with the results that it has.
func (a *Auditor) CompareTenant(ctx context.Context, t *cache.Tenant, lists []*cache.Kind,
	wait pace, notify func(Progress)) (Report, error) {
	f := &fullAudit{auditor: a, tenant: t, wait: wait, notify: notify}
	f.report.Kinds = make(map[string]Counts)
	todo := make(map[item]struct{})
	for kind, key := range t.Items() {
		todo[item{t, kind, key}] = struct{}{}
	}
	f.update(func() { f.progress.Total = len(todo) })
	for _, kind := range lists {
		if err := f.compareList(ctx, kind, todo); !errors.Is(err, cache.ErrAbsent) {
			_ = f.tolerate(err)
		}
	}
	each(ctx, slices.Collect(maps.Keys(todo)), f.compareItem)
	each(ctx, f.differences, f.judge)
	return f.report, errors.Join(ctx.Err(), f.err)
}

// each calls do for some elements at a time, until it returns an error.
func each[T any](ctx context.Context, all []T, do func(context.Context, T) error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for i := 0; i < len(all) && ctx.Err() == nil; i++ {
		g.Go(func() error { return do(ctx, all[i]) })
	}
	_ = g.Wait()
}

// compareList compares the items of a list, and removes them from todo.
func (f *fullAudit) compareList(ctx context.Context, kind *cache.Kind,
	todo map[item]struct{}) error {
	return f.tenant.FetchList(ctx, kind, f.wait, func(key string, origin cache.Answer) {
		it := item{f.tenant, kind, key}
		if _, ok := todo[it]; !ok {
			f.update(func() { f.progress.Total++ })
		}
		delete(todo, it)
		var c *comparison
		if served, ok := f.tenant.Sample(kind, key); ok {
			c = newComparison(it, served, origin)
		}
		f.add(c)
	})
}

func (f *fullAudit) compareItem(ctx context.Context, it item) error {
	if err := f.auditor.awaitTurn(ctx, it, f.wait); err != nil {
		return err
	}
	c, err := f.auditor.compare(ctx, it)
	f.add(c)
	return f.tolerate(err)
}

// add takes the first look at a comparison. It is nil for an item without one.
func (f *fullAudit) add(c *comparison) {
	v := NotFresh
	if c != nil {
		v = f.auditor.firstLook(c)
	}
	f.update(func() {
		f.progress.Done++
		f.count(c, v)
	})
}

func (f *fullAudit) judge(ctx context.Context, c *comparison) error {
	v, err := f.auditor.judge(ctx, c, f.wait)
	f.update(func() {
		f.progress.Waiting--
		f.count(c, v)
	})
	return f.tolerate(err)
}

// count adds a verdict to the report. Callers hold mu.
func (f *fullAudit) count(c *comparison, v Verdict) {
	switch v {
	case NotFresh:
		return
	case Differs:
		f.differences = append(f.differences, c)
		f.progress.Waiting++
	case Disagreed:
		f.report.Disagreements = appendLatest(f.report.Disagreements, c.disagreement())
	}
	f.report.Kinds[c.kind.Name] = f.report.Kinds[c.kind.Name].plus(v.counts())
}

func (f *fullAudit) update(change func()) {
	f.mu.Lock()
	change()
	progress := f.progress
	f.mu.Unlock()
	f.notify(progress)
}

// tolerate records a fault. It returns the fault once there are too many.
func (f *fullAudit) tolerate(err error) error {
	if err == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.faults++; f.faults == 1 {
		f.err = err
	}
	if f.faults < maxFaults {
		return nil
	}
	return err
}
