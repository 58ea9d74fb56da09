package cache

import (
	"context"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	dto "github.com/prometheus/client_model/go"
)

func TestStats(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("2.5", 1))
		f.origin.put("user", "u", doc("{}", 0))
		f.origin.delay(50 * time.Millisecond)
		f.load()
		for range 3 {
			f.want(f.cost, "a", "2.5 fresh memory")
		}
		f.want(f.cost, "missing", "absent fresh memory")
		f.want(f.user, "u", "{} fresh origin")
		f.want(f.user, "u", "{} fresh memory")
		f.want(f.user, "missing", "absent fresh origin")
		f.origin.fail(errDown)
		f.want(f.user, "other", "*cache.UnavailableError")

		got := f.tenant.Stats()
		if want := 3 * 50 * time.Millisecond / 8; got.MeanRead != want {
			f.Errorf("the mean of 8 reads, three of them of 50 ms, is %v, want %v", got.MeanRead, want)
		}
		for i := range got.Kinds {
			got.Kinds[i].Bytes = min(got.Kinds[i].Bytes, 1)
		}
		got.MeanRead = 0
		want := Stats{OriginRequests: 4, Kinds: []KindStats{
			{Entries: 1, Bytes: 1, Complete: true, Hits: 4, TTL: time.Hour},
			{Entries: 2, Negative: 1, Bytes: 1, Hits: 1, Misses: 3, TTL: 5 * time.Minute},
		}}
		if diff := cmp.Diff(want, got); diff != "" {
			f.Error(diff)
		}
	})
}

func TestFailedReadsCount(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("user", "u", doc("{}", 1))
		f.origin.delay(time.Second)
		f.wantWith(f.user, "u", ReadOptions{MinVersion: 2}, "*errors.errorString")
		ctx, cancel := context.WithTimeout(f.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := f.tenant.Read(ctx, f.user, "v", ReadOptions{}); err == nil {
			f.Error("the read ignored the deadline of its context")
		}
		got := f.tenant.Stats()
		if n := got.Kinds[f.user.ID]; n.Misses != 2 || n.Hits != 0 ||
			got.MeanRead != 750*time.Millisecond {
			f.Errorf("got %d hits, %d misses, and a mean of %v, want 0, 2, and 750ms",
				n.Hits, n.Misses, got.MeanRead)
		}
	})
}

// The duration of one in 64 reads from memory is measured. This must include absences, or they
// would distort the mean.
func TestAbsencesAreSampled(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.load()
		for range 10 * sampleEvery {
			f.want(f.cost, "missing", "absent fresh memory")
		}
		if n := f.tenant.stores.get(f.cost).reads.hitSamples.Load(); n != 10 {
			f.Errorf("%d of %d reads were measured, want 10", n, 10*sampleEvery)
		}
	})
}

func TestReadsOfClosedTenantsCount(t *testing.T) {
	reg := prometheus.NewRegistry()
	inBubble(t, func(c *Config) { c.Registerer = reg }, func(f *fixture) {
		f.origin.put("cost", "a", doc("2.5", 1))
		f.want(f.cost, "a", "2.5 fresh origin")
		f.want(f.cost, "a", "2.5 fresh memory")
		reads := f.cache.kinds.Load().reads[f.cost.ID]
		before := reads.sum()
		f.tenant.Close()
		after := reads.sum()
		if before != after || before[resultHit] != 1 || before[resultMiss] != 1 {
			f.Errorf("got %v before and %v after Close, want a hit and a miss", before, after)
		}
		n, err := testutil.GatherAndCount(reg, "tenantry_reads_total")
		if want := 2 * int(numResults); err != nil || n != want {
			f.Errorf("got %d series (%v), want %d", n, err, want)
		}
	})
}

// The total number of reads never falls, even if tenants are closed while it is collected.
func TestReadCountsNeverFall(t *testing.T) {
	c := NewWithDefaults(Config{
		Kinds: []*Kind{{Name: "cost", Class: Critical, TTL: time.Hour}}, Origin: guard(newFakeOrigin()),
	})
	kind, bus := c.cfg.Kinds[0], c.NewBusState()
	reads := c.kinds.Load().reads[kind.ID]
	bus.Prove(time.Now())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 300 {
			tenant := c.NewTenant("acme", bus)
			tenant.BeginGeneration()
			tenant.Apply(Change{Kind: kind, Key: "a", Value: []byte("1"), Version: 1, Versioned: true})
			for range 10 {
				_, _ = tenant.Read(t.Context(), kind, "a", ReadOptions{})
			}
			tenant.Close()
			tenant.Close() // must not count twice
		}
	}()
	last := uint64(0)
	for running := true; running; {
		select {
		case <-done:
			running = false
		default:
		}
		now := reads.sum()[resultHit]
		if now < last {
			t.Fatalf("the hits fell from %d to %d", last, now)
		}
		last = now
	}
	if last != 3000 {
		t.Errorf("%d hits, want 3000", last)
	}
}

// provisionalTimes returns the number and the sum of the observed provisional times.
func (f *fixture) provisionalTimes() (count uint64, seconds float64) {
	var m dto.Metric
	if err := f.cache.metrics.provisional.Write(&m); err != nil {
		f.Fatal(err)
	}
	return m.GetHistogram().GetSampleCount(), m.GetHistogram().GetSampleSum()
}

func TestProvisionalTimeEndsWithTheConfirmation(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		f.origin.put("cost", "a", doc("2.5", 1))
		f.want(f.cost, "a", "2.5 fresh origin")
		f.set("a", "3", 0)
		f.prove(time.Second)
		f.want(f.cost, "a", "2.5 fresh memory")
		if n, sum := f.provisionalTimes(); n != 1 || sum < 0.2 || sum > 0.21 {
			f.Errorf("%d entries were provisional for %v s, want one for confirm_after, 0.2 s", n, sum)
		}
	})
}

func TestProvisionalTimeEndsWithAListWithoutTheKey(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.tenant.Apply(Change{Kind: f.cost, Key: "a", Effect: Remove})
		time.Sleep(100 * time.Millisecond)
		f.load()
		if n, sum := f.provisionalTimes(); n != 1 || sum != 0.1 {
			f.Errorf("%d entries were provisional for %v s, want one for 0.1 s", n, sum)
		}
	})
}
