package audit

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
	"github.com/tenantry/tenantry/cache/wakeup"
)

const maxLag = 10 * time.Second

// fixture is a cache with an auditor, one tenant, and an origin.
type fixture struct {
	*testing.T
	*Auditor
	bus        *cache.BusState
	tenant     *cache.Tenant
	role, user *cache.Kind // listed and critical; reference
	busy       atomic.Bool
	ctx        context.Context //nolint:containedctx // ends the goroutines of the test
	running    sync.WaitGroup

	mu     sync.Mutex
	docs   map[string]cache.Document // of both kinds; NOW in a value becomes the time
	fault  error
	asked  map[string][]time.Time
	healed []string
	logged strings.Builder
}

// run runs a test in a bubble. The origin has 100 items, and their list is loaded.
func run(t *testing.T, perSecond int, test func(f *fixture)) {
	runWith(t, perSecond, func(*fixture) {}, test)
}

// runWith lets a test change the kinds first.
func runWith(t *testing.T, perSecond int, prepare, test func(f *fixture)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		f := &fixture{
			T: t, ctx: ctx, docs: map[string]cache.Document{}, asked: map[string][]time.Time{},
			role: &cache.Kind{Name: "role", Listed: true},
			user: &cache.Kind{ID: 1, Name: "user", Class: cache.Reference},
		}
		defer f.running.Wait()
		defer cancel()
		kinds := []*cache.Kind{f.role, f.user}
		for _, k := range kinds {
			k.TTL, k.NegativeTTL, k.ConfirmAfter = time.Hour, time.Hour, 200*time.Millisecond
		}
		prepare(f)
		reader := notingReader{origintest.New(f, origin.Config{}), f}
		c := cachetest.New(cache.Config{Kinds: kinds, Origin: reader, MaxLag: maxLag})
		f.Auditor = New(Config{
			Cache: c, PerSecond: perSecond, MaxLag: maxLag, Logger: slog.New(slog.NewTextHandler(f, nil)),
			HasRoom: func(string, *cache.Kind) bool { return !f.busy.Load() },
			Heal:    func(d *Disagreement) { f.locked(func() { f.healed = append(f.healed, d.Key) }) },
		})
		f.bus = c.NewBusState()
		f.tenant = c.NewTenant("acme", f.bus)
		f.tenant.BeginGeneration()
		f.every(time.Second, func() { f.bus.Prove(time.Now()) })
		f.running.Go(func() { _ = c.Run(ctx) })
		f.running.Go(func() { f.Auditor.Run(ctx) })
		for i := range 100 {
			f.put(key(i), `{"a":1}`, 5)
		}
		time.Sleep(2 * maxLag)
		f.load()
		test(f)
	})
}

func key(i int) string { return fmt.Sprint("k", i) }

func (f *fixture) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fixture) Write(line []byte) (n int, err error) {
	f.locked(func() { n, err = f.logged.Write(line) })
	return n, err
}

func (f *fixture) every(d time.Duration, do func()) {
	f.running.Go(func() {
		do()
		for wakeup.Sleep(f.ctx, d) == nil {
			do()
		}
	})
}

// put changes an item at the origin. The empty value deletes it. Version 0 means unversioned.
func (f *fixture) put(key, value string, version uint64) {
	f.locked(func() {
		f.docs[key] = cache.Document{
			Key: key, Value: []byte(value), Version: version, Versioned: version > 0,
		}
		if value == "" {
			delete(f.docs, key)
		}
	})
}

func (f *fixture) announce(key, value string, version uint64) {
	f.tenant.Apply(cache.Change{
		Kind: f.role, Key: key, Value: []byte(value), Version: version, Versioned: version > 0,
	})
}

func render(d cache.Document) cache.Document {
	d.Value = []byte(strings.ReplaceAll(string(d.Value), "NOW", fmt.Sprint(time.Now().Unix())))
	return d
}

// notingReader notes when a read begins. It may then still wait at the guard.
type notingReader struct {
	cache.Origin
	f *fixture
}

func (r notingReader) Get(ctx context.Context, tenant string, k *cache.Kind,
	key, etag string) (cache.Document, error) {
	r.f.locked(func() { r.f.asked[key] = append(r.f.asked[key], time.Now()) })
	return r.Origin.Get(ctx, tenant, k, key, etag)
}

// Item derives the ETag from the version, as many origins do.
func (f *fixture) Item(_ context.Context, _ string, _ *cache.Kind, key,
	etag string) (cache.Document, error) {
	defer time.Sleep(150 * time.Millisecond)
	f.mu.Lock()
	defer f.mu.Unlock()
	d, ok := f.docs[key]
	if d.Versioned {
		d.ETag = fmt.Sprintf(`"%d"`, d.Version)
	}
	switch {
	case f.fault != nil:
		return d, f.fault
	case !ok:
		return d, cache.ErrAbsent
	case etag != "" && etag == d.ETag:
		return d, cache.ErrNotModified
	}
	return render(d), nil
}

func (f *fixture) Items(context.Context, string, *cache.Kind,
	string, string) (all []cache.Document, list cache.ListResult, err error) {
	f.locked(func() {
		for _, d := range f.docs {
			all = append(all, render(d))
		}
		err = f.fault
	})
	time.Sleep(150 * time.Millisecond)
	return all, list, err
}

func (f *fixture) load() {
	f.tenant.Want(f.role)
	if err := f.tenant.Refresh(f.ctx, f.role, context.Context.Err); err != nil {
		f.Error(err)
	}
}

// read returns a FRESH value, which is empty for an absent item.
func (f *fixture) read(kind *cache.Kind, key string) string {
	a, err := f.tenant.Read(f.ctx, kind, key, cache.ReadOptions{})
	f.CountAnswer()
	if err != nil || a.State != cache.Fresh {
		return fmt.Sprint(a.State, err)
	}
	return string(a.Value)
}

func (f *fixture) readOrigin(kind *cache.Kind, key string) {
	_, _ = f.tenant.Read(f.ctx, kind, key, cache.ReadOptions{HasMaxAge: true})
}

// readAll reads 100 items and an absent one each second, and one of them far more often.
func (f *fixture) readAll(kind *cache.Kind) {
	f.every(time.Second, func() {
		for i := range 101 {
			f.read(kind, key(i))
			f.read(kind, key(0))
		}
	})
}

func (f *fixture) results() Report { return f.Report(func(string) bool { return true }) }

func (f *fixture) total() Counts {
	kinds := f.results().Kinds
	return kinds["role"].plus(kinds["user"])
}

func (f *fixture) itemReads() (n int) {
	f.locked(func() {
		for _, times := range f.asked {
			n += len(times)
		}
	})
	return n
}

// wantDisagreed checks the number of disagreements, and that the other owners hear of each.
func (f *fixture) wantDisagreed(n int) {
	f.Helper()
	got := f.total()
	f.locked(func() {
		if int(got.Disagreed) != n || len(f.healed) != n {
			f.Fatalf("%+v, healed %v, want %d disagreements\n%s", got, f.healed, n, &f.logged)
		}
	})
}
