package near

import (
	"encoding/json"
	"fmt"
	"hash/maphash"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

func result(value string) *tenantryv1.SessionResult {
	return &tenantryv1.SessionResult{KeepMs: 3_600_000, Result: &tenantryv1.BatchGetResult{
		Value: []byte(value),
		Freshness: &tenantryv1.Freshness{
			State: tenantryv1.Freshness_FRESH, Version: new(uint64), Token: make([]byte, 39),
		},
	}}
}

func leased(s *Store, since Instant) *Shelf {
	shelf := s.NewShelf()
	shelf.Renew(&Lease{SessionPong: &tenantryv1.SessionPong{LeaseMs: 1000}, Since: since})
	return shelf
}

func fieldsOf(view View, kind, key string) decision.Fields {
	copies := view.Hold()
	defer copies.Release()
	fields, _ := copies.Fields(kind, key)
	return fields
}

func TestEitherClockEndsTheLease(t *testing.T) {
	s := NewStore(1 << 20)
	leased(s, Instant{}).Keep(Key{}, result("1"), Instant{})
	for now, counts := range map[Instant]bool{
		{time.Second - 1, time.Second - 1}: true,
		{time.Second, time.Second}:         false, // the process was frozen
		{1, time.Second}:                   false, // the machine was suspended
		{time.Second, -time.Hour}:          false, // the clock was set back
	} {
		if got := s.View(0, "", now).Read("", "") != nil; got != counts {
			t.Errorf("at %v, the copy counts: %v", now, got)
		}
	}
}

func TestCopyKeepsAllOfAResult(t *testing.T) {
	s, now := NewStore(1<<20), Instant{time.Hour, time.Hour}
	shelf := leased(s, now)
	for _, want := range []*tenantryv1.BatchGetResult{
		{Value: []byte(`{"cost":1}`), Freshness: &tenantryv1.Freshness{Version: new(uint64(1 << 63))}},
		{Value: make([]byte, 70_000), Freshness: &tenantryv1.Freshness{Version: new(uint64)}},
		{
			Error:     &tenantryv1.BatchGetError{Code: "not_found", Reason: "absent", Message: "gone"},
			Freshness: &tenantryv1.Freshness{Token: []byte{0, 255}},
		},
	} {
		f := want.Freshness
		f.State, f.Source = tenantryv1.Freshness_FRESH, tenantryv1.Freshness_NEAR
		f.Age, f.AsOf = durationpb.New(time.Minute), timestamppb.New(time.Unix(59*60, 0))
		shelf.Keep(Key{Kind: "credit-config"}, &tenantryv1.SessionResult{KeepMs: 1, Result: want}, now)
		if got := s.View(0, "", now).Read("credit-config", ""); !proto.Equal(got, want) {
			t.Errorf("got %.200v, want %.200v", got, want)
		}
	}
}

func TestTableActsLikeAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all, want := table{seed: maphash.MakeSeed()}, map[entry]bool{}
		entries := rapid.IntRange(1, 60).Draw(t, "entries")
		nth := func(n int) entry { return entry{"ab"[n%2:][:1], fmt.Sprint(n / 2)} }
		for range 200 {
			e := nth(rapid.IntRange(0, entries-1).Draw(t, "entry"))
			if want[e] {
				all.remove(all.index(e))
			} else {
				c, _ := newRecord(e, e.key, result(fmt.Sprint(e)), Instant{})
				all.add(c, 0)
			}
			want[e] = !want[e]
			for n := range entries {
				i := all.index(nth(n))
				if (i >= 0) != want[nth(n)] || (i >= 0 && all.at(i).part(valuePart) != fmt.Sprint(nth(n))) {
					t.Fatalf("%v is in slot %d", nth(n), i)
				}
			}
		}
	})
}

// TestNoCopyOutlivesItsDrop has two sessions, a node that folds names, and room for few copies.
func TestNoCopyOutlivesItsDrop(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size := rapid.Int64Range(1, 4000).Draw(t, "size")
		s, versions := NewStore(size), map[string]int{}
		now, name := s.Now(), rapid.SampledFrom([]string{"a", "A", "b"})
		shelves := []*Shelf{leased(s, now), leased(s, now)}
		current := func(k Key) string { return fmt.Sprint(versions[strings.ToLower(k.Tenant+k.Key)]) }
		for range 40 {
			k := Key{Tenant: name.Draw(t, "tenant"), Kind: "kind", Key: name.Draw(t, "key")}
			tenant, key := strings.ToLower(k.Tenant), strings.ToLower(k.Key)
			shelf := shelves[rapid.IntRange(0, 1).Draw(t, "shelf")]
			switch step := rapid.IntRange(0, 9).Draw(t, "step"); step {
			case 5, 6, 7:
				versions[tenant+key]++
				for _, shelf := range shelves {
					shelf.Drop([]*tenantryv1.SessionDrop{
						{Tenant: tenant},
						{Tenant: tenant, Kind: k.Kind, Key: key},
						{Tenant: tenant, Kind: k.Kind, Key: key, Replacement: result(current(k))},
					}[step-5])
				}
			case 8:
				shelf.Sweep(func(name string) bool { return name == tenant })
			case 9:
				shelf.Clear()
			default:
				m := result(current(k))
				m.Tenant, m.Key = tenant, key
				shelf.Keep(k, m, now)
			}
			var sum Stats
			for _, tenant := range s.list {
				sum.Bytes += tenant.size()
				for _, key := range []string{"a", "A", "b"} {
					k := Key{Tenant: tenant.name.tenant, Kind: "kind", Key: key}
					r := s.View(0, k.Tenant, now).Read(k.Kind, k.Key)
					if r == nil {
						continue
					}
					sum.Copies++
					if string(r.GetValue()) != current(k) {
						t.Fatalf("%v is %s, want %s", k, r.GetValue(), current(k))
					}
				}
			}
			if got := s.Stats(); got.Bytes > size || got.Bytes != sum.Bytes || got.Copies != sum.Copies {
				t.Fatalf("%+v, and the tenants have %+v", got, sum)
			}
		}
		shelves[0].Clear()
		shelves[1].Clear()
		if got := s.Stats(); got.Bytes != 0 || got.Copies != 0 || len(s.index) != 0 {
			t.Fatalf("%+v after the end of all sessions", got)
		}
	})
}

// TestLookupsBesideChanges has a hot copy that drops replace, while others come and go around it.
func TestLookupsBesideChanges(t *testing.T) {
	s, now := NewStore(1<<20), Instant{}
	shelf, hot := leased(s, now), Key{Tenant: "t", Kind: "credit-config", Key: "hot"}
	shelf.Keep(hot, result(`{"cost":0}`), now)
	var latest atomic.Int64
	var running sync.WaitGroup
	const changes = 2000
	for range 2 {
		running.Go(func() {
			for least := int64(0); least < changes; least = latest.Load() {
				view := s.View(0, hot.Tenant, now)
				var got struct{ Cost int64 }
				err := json.Unmarshal(view.Read(hot.Kind, hot.Key).GetValue(), &got)
				if fields := fieldsOf(view, hot.Kind, hot.Key); fields == "" || got.Cost < least {
					t.Errorf("after change %d: %q, %v, %v", least, fields, got, err)
					return
				}
			}
		})
	}
	for i := range int64(changes) {
		shelf.Keep(Key{Tenant: hot.Tenant, Kind: "user", Key: fmt.Sprint(i)}, result("1"), now)
		shelf.Drop(&tenantryv1.SessionDrop{Tenant: hot.Tenant, Kind: "user", Key: fmt.Sprint(i / 2)})
		shelf.Drop(&tenantryv1.SessionDrop{
			Tenant: hot.Tenant, Kind: hot.Kind, Key: hot.Key,
			Replacement: result(fmt.Sprintf(`{"cost":%d}`, i+1)),
		})
		latest.Store(i + 1)
	}
	running.Wait()
}

func TestDropWaitsForAMoment(t *testing.T) {
	s, now := NewStore(1<<20), Instant{}
	shelf, k := leased(s, now), Key{Tenant: "t", Kind: "credit-config", Key: "run"}
	shelf.Keep(k, result(`{"cost":0}`), now)
	view := s.View(0, k.Tenant, now)
	copies := view.Hold()
	var isDropped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		shelf.Drop(&tenantryv1.SessionDrop{Tenant: k.Tenant, Kind: k.Kind, Key: k.Key})
		isDropped.Store(true)
	})
	for !isDropped.Load() && view.tenant.mu.TryRLock() { // it fails once the drop waits
		view.tenant.mu.RUnlock()
		runtime.Gosched()
	}
	if fields, _ := copies.Fields(k.Kind, k.Key); fields == "" {
		t.Error("a drop has changed the copies of a moment")
	}
	copies.Release()
	running.Wait()
	if fieldsOf(view, k.Kind, k.Key) != "" {
		t.Error("the copy outlives its drop")
	}
}

func TestSpellingsAreBounded(t *testing.T) {
	s := NewStore(1 << 20)
	shelf, m := leased(s, s.Now()), result("1")
	m.Tenant, m.Key = "tenant", "key"
	for i := range 400 {
		shelf.Keep(Key{Tenant: fmt.Sprint(i / 20), Key: fmt.Sprint(i % 20)}, m, s.Now())
	}
	if got := s.Stats().Copies; got > maxSpellings*maxSpellings {
		t.Errorf("%d copies of one entry", got)
	}
}

func TestSweepReleasesIdleTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStore(1 << 20)
		shelf := leased(s, s.Now())
		brief := result("1")
		brief.KeepMs = 1000
		shelf.Keep(Key{Tenant: "expired"}, brief, s.Now())
		shelf.Keep(Key{Tenant: "current"}, result("1"), s.Now())
		shelf.Keep(Key{Tenant: "dropped"}, result("1"), s.Now())
		shelf.Drop(&tenantryv1.SessionDrop{Tenant: "dropped"})
		time.Sleep(time.Second + 2*renewalGrace)
		for _, want := range []string{"[]", "[expired]", "[]"} {
			if got := fmt.Sprint(shelf.Sweep(func(string) bool { return false })); got != want {
				t.Errorf("released %s, want %s", got, want)
			}
		}
		if s.Holder(0, "dropped") != shelf || s.Holder(0, "expired") != nil {
			t.Error("want a holder only for the tenant whose copies would still last")
		}
	})
}

func TestSizeBoundsTheHeap(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	const size = 1 << 20
	for _, load := range []struct {
		tenants, spaces int
		spelling        string
	}{{200, 0, ""}, {1, 0, ""}, {6000, 0, ""}, {20, 3500, ""}, {200, 0, "USER-"}, {6000, 0, "USER-"}} {
		before, s := heap(), NewStore(size)
		shelf := leased(s, s.Now())
		for i := range 6000 {
			k := Key{Tenant: fmt.Sprint(i % load.tenants), Kind: "user-status", Key: fmt.Sprint("user-", i)}
			m := result(`{"status":"active","roles":["sales","viewer"]}` + strings.Repeat(" ", load.spaces))
			if load.spelling != "" {
				m.Key = fmt.Sprint(load.spelling, i)
			}
			shelf.Keep(k, m, s.Now())
			if i%200 == 0 {
				shelf.Sweep(func(string) bool { return false })
			}
		}
		used, stats := heap()-before, s.Stats()
		if used > size*21/20 || used < stats.Bytes*3/4 || stats.Evictions == 0 {
			t.Errorf("%v: %d bytes of heap; %+v", load, used, stats)
		}
		runtime.KeepAlive(shelf)
	}
}
