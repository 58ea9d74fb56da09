package guard

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/internal/demand"
)

func newTestQueue(slots, tenantSlots, maxWaiting, maxTenantWaiting int) *queue {
	cfg := testConfig()
	cfg.MaxWaiting, cfg.MaxTenantWaiting = maxWaiting, maxTenantWaiting
	cfg.TenantConcurrency = func(string) int { return tenantSlots }
	cfg.Concurrency = slots
	return newQueue(cfg, func() {})
}

// check returns the first violated invariant.
func (q *queue) check() error {
	inFlight := 0
	var waiting, ready, turns [priorities]int
	for name, t := range q.tenants {
		reads := t.inFlight + t.loans.inFlight
		inFlight += reads
		if t.loans.inFlight > 0 && (!t.loans.areAllowed || 2*reads > q.cfg.Concurrency+1) {
			return fmt.Errorf("%s: %d loans among %d reads", name, t.loans.inFlight, reads)
		}
		for p := range priorities {
			n := t.lanes[p].waiters.Len()
			reads += n
			waiting[p] += n
			if n > 0 && t.inFlight < t.limit {
				ready[p] += n
				turns[p]++
			}
		}
		if reads == 0 || t.inFlight < 0 || t.inFlight > t.limit {
			return fmt.Errorf("%s: %d reads, %d in flight", name, reads, t.inFlight)
		}
	}
	for p := range priorities {
		l := &q.lanes[p]
		if l.waiting != waiting[p] || l.ready != ready[p] || l.turns.Len() != turns[p] {
			return fmt.Errorf("lane %d has wrong counts", p)
		}
		mayLeave := p >= demand.Item || (p > demand.Audit && q.fitsBackground())
		if ready[p] > 0 && inFlight < q.slots() && (mayLeave || q.isHalfFree()) {
			return fmt.Errorf("a slot is free while lane %d waits", p)
		}
	}
	if inFlight != q.inFlight || inFlight > q.window.most {
		return fmt.Errorf("%d in flight, counted %d", q.inFlight, inFlight)
	}
	return nil
}

// Random steps never lose a slot, use one twice, leave one free while a read could use it, or
// exceed a limit.
func TestQueueInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		tenantSlots := rapid.IntRange(1, 3).Draw(t, "tenant slots")
		q := newTestQueue(rapid.IntRange(1, 12).Draw(t, "slots"), tenantSlots,
			rapid.IntRange(1, 6).Draw(t, "max waiting"), rapid.IntRange(1, 4).Draw(t, "of a tenant"))
		q.cfg.TenantShare = rapid.IntRange(1, 2).Draw(t, "share")
		limits := map[string]int{"a": 0, "b": 0, "c": tenantSlots}
		var reads []*waiter
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			p := demand.Priority(rapid.IntRange(0, int(demand.List)).Draw(t, "priority"))
			step := rapid.IntRange(0, 3).Draw(t, "step")
			if step <= 1 || len(reads) == 0 {
				w := &waiter{priority: p, resumes: rapid.Bool().Draw(t, "resumes")}
				w.admitted = make(chan struct{})
				tenant := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "tenant")
				if _, err := q.enter(w, tenant, limits[tenant]); err == nil {
					reads = append(reads, w)
				} else if w.resumes {
					t.Fatalf("a later page was refused: %v", err)
				}
			} else if i := rapid.IntRange(0, len(reads)-1).Draw(t, "read"); step == 2 {
				q.move(reads[i], p)
			} else {
				reads[i].ticket.answerTook = time.Duration(rapid.IntRange(0, 60).Draw(t, "took")) * ms
				q.cancel(reads[i])
				reads = slices.Delete(reads, i, i+1)
			}
			if err := q.check(); err != nil {
				t.Fatal(err)
			}
			if l := q.load(); l.InFlight+l.Waiting != len(reads) {
				t.Fatalf("%+v with %d reads", l, len(reads))
			}
		}
		for _, w := range reads {
			q.cancel(w)
		}
		if q.inFlight != 0 || q.background != 0 || q.lent.Load() != 0 || len(q.tenants) != 0 {
			t.Fatalf("at the end %d in flight, %d tenants", q.inFlight, len(q.tenants))
		}
	})
}

func TestOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newTestQueue(1, 8, 100, 100)
		if _, err := q.acquire(t.Context(), "z", false); err != nil {
			t.Fatal(err)
		}
		var got []string
		enqueue := func(d *demand.Demand, tenant string, n int) {
			for i := range n {
				go func() {
					slot, err := q.acquire(demand.With(t.Context(), d), tenant, false)
					if err != nil {
						t.Error(err)
					}
					got = append(got, fmt.Sprint(tenant, i))
					q.release(tenant, slot, false)
				}()
				synctest.Wait()
			}
		}
		raised := demand.New(demand.Background, nil)
		enqueue(demand.New(demand.Audit, nil), "audit", 1)
		enqueue(demand.New(demand.Background, nil), "background", 2)
		enqueue(raised, "raised", 1)
		enqueue(nil, "a", 6)
		enqueue(nil, "b", 2)
		enqueue(nil, "c", 1)
		enqueue(demand.New(demand.List, nil), "list", 1)
		raised.Raise(demand.List)
		synctest.Wait()
		q.release("z", ticket{}, false)
		synctest.Wait()
		want := "list0 a0 raised0 b0 c0 a1 b1 a2 a3 background0 a4 a5 background1 audit0"
		if got := strings.Join(got, " "); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestTenantLimitLeavesSlotsForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newTestQueue(4, 2, 8, 2)
		results := make(chan error, 5)
		for range 5 {
			go func() {
				_, err := q.acquire(t.Context(), "greedy", false)
				results <- err
			}()
			synctest.Wait()
		}
		if err := errors.Join(<-results, <-results); err != nil {
			t.Errorf("first two reads: %v", err)
		}
		if _, err := q.acquire(t.Context(), "modest", false); err != nil {
			t.Error(err)
		}
		for range 3 { // one at once, two after the time-out
			if err := <-results; !errors.Is(err, errTenantFull) {
				t.Errorf("got %v, want %v", err, errTenantFull)
			}
		}
		if l := q.load(); l != (Load{Limit: 4, InFlight: 3}) {
			t.Errorf("%+v", l)
		}
	})
}

// events records the calls of a demand's observer.
type events []string

func (e *events) Queued() { *e = append(*e, "queued") }
func (e *events) Sent()   { *e = append(*e, "sent") }

func TestReadHasFullTimeoutAfterItsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.Concurrency = 1
		o, g := newOrigin(0, 1500*ms), newGuard(t, cfg)
		var all sync.WaitGroup
		for i, want := range []string{"sent ok", "queued sent ok", "queued throttled"} {
			all.Go(func() {
				var e events
				err := o.read(demand.With(t.Context(), demand.New(demand.Item, &e)), g, anyTenant(i))
				if got := strings.Join(append(e, Outcome(err)), " "); got != want {
					t.Errorf("read %d: %s, want %s", i, got, want)
				}
				if f, ok := errors.AsType[*cache.FaultError](err); ok && (!f.NotSent || !f.Outage) {
					t.Errorf("%+v", *f)
				}
			})
			synctest.Wait()
		}
		if !g.Congested() || g.Load() != (Load{Limit: 1, InFlight: 1, Waiting: 2}) {
			t.Errorf("congested %v, %+v", g.Congested(), g.Load())
		}
		all.Wait()
		if g.Congested() || !g.Load().Overloaded || !g.HasRoom(anyTenant(0)) {
			t.Errorf("congested %v, %+v", g.Congested(), g.Load())
		}
		time.Sleep(overloadMemory)
		if g.Load().Overloaded {
			t.Error("still overloaded")
		}
	})
}

func TestBacklogLeavesRoomForCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.MaxWaiting = 100
		o, g := newOrigin(5, 100*ms), newGuard(t, cfg)
		defer o.backlog(t, g)()
		time.Sleep(5 * time.Second)
		failed, slowest := o.callers(t, g, 20, 20*time.Second, anyTenant)
		if l := g.Load(); failed > 0 || slowest > time.Second || l.Overloaded || l.Waiting > 100 {
			t.Errorf("%d reads failed, the slowest took %v; %+v", failed, slowest, l)
		}
	})
}

// Callers ask another owner only while the origin is not congested. They must do so if only this
// node's way to the origin is frozen.
func TestSilentOriginIsNotCongested(t *testing.T) {
	for latency, want := range map[time.Duration]bool{200 * ms: true, time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			cfg := testConfig()
			cfg.Concurrency = 1
			o, g := newOrigin(0, latency), newGuard(t, cfg)
			var all sync.WaitGroup
			for i := range 10 {
				all.Go(func() { _ = o.read(at(t.Context(), demand.Item), g, anyTenant(i)) })
			}
			time.Sleep(maxSilence + ms)
			if got := g.Congested(); got != want || g.Load().Waiting == 0 {
				t.Errorf("latency %v: congested %v, %+v", latency, got, g.Load())
			}
			all.Wait()
		})
	}
}
