package origin_test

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
	"github.com/tenantry/tenantry/cache/faults"
	"github.com/tenantry/tenantry/cache/internal/demand"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
)

// batchedDatabase has each item. Some tenants behave as their names say.
type batchedDatabase struct {
	*testing.T
	reader           *origin.Reader
	kind             *cache.Kind
	faults           *faults.Log
	perRead          time.Duration
	isFrozen         bool
	trouble          error
	lags             atomic.Bool // and then only one connection is usable
	version          atomic.Int64
	batches, singles atomic.Int64
}

func withBatches(t *testing.T, test func(*batchedDatabase)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		d := &batchedDatabase{T: t, perRead: 10 * time.Microsecond, faults: faults.New()}
		d.kind = &cache.Kind{Name: "sql", TTL: time.Hour, NoLag: true, Listed: true, Snapshot: true}
		kinds := []origin.Kind{{Name: "sql", Rows: d.rows, Batch: d.batch, Document: wholeDocument{}}}
		cfg := origin.Config{Connections: 4, Faults: d.faults, DatabaseLags: d.lags.Load}
		cfg.UsableConnections = func() int {
			if d.lags.Load() {
				return 1
			}
			return cfg.Connections
		}
		var err error
		cfg = origintest.WithDefaults(cfg)
		d.reader, err = origin.New(cfg, kinds, slog.New(slog.DiscardHandler), nil)
		if err != nil {
			t.Fatal(err)
		}
		test(d)
	})
}

func (d *batchedDatabase) rows(ctx context.Context, tenant, key string,
	row func(string, []byte) error) error {
	d.singles.Add(1)
	return d.run(ctx, time.Minute, []origin.BatchRead{{Tenant: tenant, Key: key, Row: row}})
}

func (d *batchedDatabase) batch(ctx context.Context, limit time.Duration,
	reads []origin.BatchRead) error {
	d.batches.Add(1)
	return d.run(ctx, limit, reads)
}

func (d *batchedDatabase) run(ctx context.Context, limit time.Duration,
	reads []origin.BatchRead) error {
	if d.isFrozen {
		<-ctx.Done()
		return ctx.Err()
	}
	if d.trouble != nil {
		return d.trouble
	}
	version := d.version.Load()
	timeout := time.After(limit)
	for i, r := range reads {
		takes := d.perRead
		keys := []string{r.Key}
		switch {
		case r.Tenant == "failing":
			return sqlError("22012")
		case r.Tenant == "slow":
			takes = time.Second
		case r.Tenant == "twice":
			keys = append(keys, r.Key)
		case r.Tenant == "different":
			if err := r.Row(r.Key, []byte(`{"other":1}`)); err != nil {
				return err
			}
		case r.Key == "":
			keys = strings.Fields("0 1 2 3 4 5 6 7 8 9")
		}
		select {
		case <-time.After(takes):
		case <-timeout:
			return sqlError("57014")
		case <-ctx.Done():
			return ctx.Err()
		}
		for _, key := range keys {
			if err := r.Row(key, []byte(rowOf(r.Tenant, key, version))); err != nil {
				return err
			}
		}
		reads[i].Done = !strings.HasPrefix(r.Tenant, "unusual")
	}
	return nil
}

func rowOf(tenant, key string, version int64) string {
	return fmt.Sprintf(`{"%s/%s":%d}`, tenant, key, version)
}

func (d *batchedDatabase) get(ctx context.Context, p demand.Priority, tenant string) error {
	want := rowOf(tenant, "k", d.version.Load())
	doc, err := d.reader.Get(demand.With(ctx, demand.New(p, nil)), tenant, d.kind, "k", "")
	if err == nil && string(doc.Value) != want {
		d.Errorf("got %s, want %s", doc.Value, want)
	}
	return err
}

// burst reads an item each of n good tenants in the background, and returns the time that it took.
func (d *batchedDatabase) burst(n int) time.Duration {
	began := time.Now()
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			if err := d.get(d.Context(), demand.Background, fmt.Sprint(i)); err != nil {
				d.Error(err)
			}
		})
	}
	wg.Wait()
	return time.Since(began)
}

// expectStatements checks the statements since its last call.
func (d *batchedDatabase) expectStatements(batches, singles int64) {
	d.Helper()
	if b, s := d.batches.Swap(0), d.singles.Swap(0); b != batches || s != singles {
		d.Errorf("%d batches and %d single statements, want %d and %d", b, s, batches, singles)
	}
}

// arrive lets n callers of different tenants arrive one by one. None may fail.
func (d *batchedDatabase) arrive(n int, every time.Duration) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			if err := d.get(d.Context(), demand.Item, fmt.Sprint(i)); err != nil {
				d.Error(err)
			}
		})
		time.Sleep(every)
	}
	wg.Wait()
}

func TestCallersGatherWhileALaggingDatabaseIsBusy(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		d.lags.Store(true)
		d.arrive(10, 30*time.Millisecond)
		d.expectStatements(10, 0) // each finds nothing in flight

		d.perRead = 40 * time.Millisecond
		began := time.Now()
		d.arrive(2, 30*time.Millisecond)
		if took, want := time.Since(began), (30+100+40)*time.Millisecond; took != want {
			t.Errorf("the second caller has its answer after %v, want %v", took, want)
		}
	})
}

func TestReadsBeyondTheUsableConnectionsShareAStatement(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		d.lags.Store(true)
		d.perRead = 450 * time.Millisecond
		d.arrive(3, 200*time.Millisecond) // the second and the third wait for the first
		d.expectStatements(2, 0)
	})
}

func TestBatchOutlastsTheStartOfALag(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		d.perRead = 50 * time.Millisecond
		time.AfterFunc(100*time.Millisecond, func() { d.lags.Store(true) })
		d.burst(10)
		d.expectStatements(2, 0)
	})
}

func TestSlowTenantIsIsolatedDuringALag(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		d.lags.Store(true)
		for range 2 {
			d.batches.Store(0)
			d.singles.Store(0)
			var wg sync.WaitGroup
			wg.Go(func() {
				time.Sleep(time.Millisecond)
				_ = d.get(d.Context(), demand.Background, "slow")
			})
			d.burst(10)
			wg.Wait()
		}
		d.expectStatements(2, 1) // the timeout has halved the batches
	})
}

// onSent is an observer.
type onSent func()

func (onSent) Queued() {}
func (f onSent) Sent() { f() }

// The queue of due reads starts a read when the last one is sent.
func TestUnansweredReadsHoldBackOthers(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		var wg sync.WaitGroup
		var open atomic.Int64
		var most int64
		for i := range 10_000 {
			sent := make(chan struct{})
			release := sync.OnceFunc(func() { close(sent) })
			ctx := demand.With(d.Context(), demand.New(demand.Background, onSent(release)))
			most = max(most, open.Add(1))
			wg.Go(func() {
				defer release()
				defer open.Add(-1)
				if _, err := d.reader.Get(ctx, fmt.Sprint("unusual", i/50), d.kind, "k", ""); err != nil {
					d.Error(err)
				}
			})
			<-sent
			synctest.Wait()
		}
		wg.Wait()
		if most > 6*512 { // one batch for each connection, one that gathers, and one left over
			d.Errorf("%d reads were open at once", most)
		}
	})
}

func TestRoundCostsOneStatement(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		c := cachetest.New(cache.Config{
			Kinds: []*cache.Kind{d.kind}, Origin: d.reader, MaxLag: time.Second,
		})
		go func() { _ = c.Run(d.Context()) }()
		bus := c.NewBusState()
		prove := func(seconds int) {
			for range seconds {
				bus.Prove(time.Now())
				time.Sleep(time.Second)
			}
		}
		prove(1)
		var tenants []*cache.Tenant
		for i := range 30 {
			tenant := c.NewTenant(fmt.Sprint(i), bus)
			tenant.BeginGeneration()
			tenant.Want(d.kind)
			tenants = append(tenants, tenant)
			go func() { _ = tenant.Refresh(d.Context(), d.kind, context.Context.Err) }()
		}
		prove(20)
		d.expectStatements(1, 0)

		d.version.Store(1)
		for i, tenant := range tenants {
			for key := range 1 + i%12 { // some are new
				tenant.Apply(cache.Change{
					Kind: d.kind, Key: fmt.Sprint(key), Effect: cache.Invalidate, Reread: true,
				})
			}
			time.Sleep(100 * time.Microsecond)
		}
		prove(20)
		d.expectStatements(1, 0)
		for i, tenant := range tenants {
			key := fmt.Sprint(i % 12)
			if a, _ := tenant.Peek(d.kind, key); string(a.Value) != rowOf(fmt.Sprint(i), key, 1) {
				d.Errorf("tenant %d has %s for key %s", i, a.Value, key)
			}
		}
	})
}

func TestLoneCallerDoesNotWait(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		began := time.Now()
		if err := d.get(d.Context(), demand.Item, "a"); err != nil || time.Since(began) != d.perRead {
			d.Errorf("%v after %v", err, time.Since(began))
		}
		d.expectStatements(1, 0)
	})
}

// sendTimes notes the last time at which a request was about to leave.
type sendTimes struct{ last time.Time }

func (*sendTimes) Queued() {}
func (s *sendTimes) Sent() { s.last = time.Now() }

func TestBatchBeginsAfterItsReads(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		d.perRead = 3 * time.Millisecond
		began := time.Now()
		var wg sync.WaitGroup
		for i := range int64(200) {
			d.version.Store(i) // the milliseconds since the beginning
			wg.Go(func() {
				sent := new(sendTimes)
				ctx := demand.With(d.Context(), demand.New(demand.Priority(1+i%3), sent))
				doc, err := d.reader.Get(ctx, "a", d.kind, "k", "")
				var version int64
				_, _ = fmt.Sscanf(string(doc.Value), `{"a/k":%d}`, &version)
				start := sent.last.Sub(began).Milliseconds()
				if err != nil || version < i || start < version || start > version+1 {
					d.Errorf("asked at %d, and began at %d: got version %d, %v", i, start, version, err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		for i := range int64(1000) {
			d.version.Store(200 + i)
			time.Sleep(time.Millisecond)
		}
		wg.Wait()
	})
}

func TestOneTenantSpoilsOneBatch(t *testing.T) {
	for _, tt := range []struct {
		tenant       string
		fails        bool
		first, later int64 // single statements
	}{
		{"failing", true, 21, 1}, {"slow", false, 21, 1}, {"unusual", false, 1, 1},
		{"twice", false, 0, 0}, {"different", true, 0, 0},
	} {
		withBatches(t, func(d *batchedDatabase) {
			round := func(most time.Duration) {
				result := make(chan error)
				go func() {
					time.Sleep(time.Millisecond)
					result <- d.get(d.Context(), demand.Background, tt.tenant)
				}()
				if took := d.burst(20); took > most {
					d.Errorf("%s holds the others for %v", tt.tenant, took)
				}
				if err := <-result; (err != nil) != tt.fails {
					d.Errorf("%s: %v", tt.tenant, err)
				}
			}
			round(270 * time.Millisecond)
			d.expectStatements(1, tt.first)
			d.burst(1) // shows that the query itself is quick
			round(11 * time.Millisecond)
			d.expectStatements(2, tt.later)
			if got := d.faults.Of(tt.tenant); (len(got) > 0) != tt.fails || len(d.faults.Of("0")) > 0 {
				d.Errorf("%s: the faults are %v", tt.tenant, d.faults.Recent(10))
			}
		})
	}
}

func TestTroubleOfAllIsolatesNobody(t *testing.T) {
	for _, state := range []string{"42501", "53300", "57P01"} {
		withBatches(t, func(d *batchedDatabase) {
			d.trouble = sqlError(state)
			if d.get(d.Context(), demand.Item, "0") == nil {
				d.Fatal("the read has not failed")
			}
			d.trouble = nil
			d.batches.Store(0)
			d.singles.Store(0)
			time.Sleep(10 * time.Second)
			d.burst(20)
			d.expectStatements(1, 0)
		})
	}
}

func TestBatchesShrinkForSlowQuery(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		d.perRead = 10 * time.Millisecond
		d.burst(40)
		d.expectStatements(1, 40)
		d.burst(40)
		if n := d.singles.Load(); n > 0 {
			d.Errorf("%d reads went alone", n)
		}
	})
}

func TestCanceledReadFailsNoOther(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		d.perRead = time.Millisecond
		ctx, cancel := context.WithTimeout(d.Context(), 12*time.Millisecond)
		defer cancel()
		go func() { _ = d.get(ctx, demand.Background, "first") }()
		time.Sleep(time.Millisecond)
		d.burst(10)
		d.expectStatements(1, 10)
	})
}

func TestFrozenDatabaseCostsOneTimeout(t *testing.T) {
	withBatches(t, func(d *batchedDatabase) {
		d.isFrozen = true
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				err := d.get(d.Context(), demand.Background, fmt.Sprint(i))
				if !strings.HasPrefix(fmt.Sprint(err), "origin timeout") {
					d.Errorf("got %v, want a timeout", err)
				}
			})
		}
		time.Sleep(time.Second)
		if load := d.reader.Load(); load.InFlight != 1 || load.Waiting != 0 {
			d.Errorf("the guard counts %+v", load)
		}
		wg.Wait()
		d.expectStatements(1, 0)
	})
}
