package shard

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

func TestDescribe(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		d := f.node.Describe("acme")
		if d.State != Cold || d.Name != "acme" || d.BytesLimit != 16<<20 {
			f.Errorf("%+v", d)
		}
		f.wantState("acme", Cold)
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(10 * time.Second)
		f.want("acme", "cost", "a", "1 fresh memory")
		f.want("acme", "user", "a", "1 fresh origin")
		d = f.node.Describe("acme")
		if d.State != Live || d.Doubtful || !d.Proven || d.ProofAge > time.Second ||
			d.Generation == 0 || d.Bytes == 0 || d.Idle > time.Second {
			f.Errorf("%+v", d)
		}
		if d.InState < 9*time.Second || d.Load.Age < 9*time.Second || d.Load.LastError != "" ||
			d.Load.RetryScheduled {
			f.Errorf("in state %v, %+v", d.InState, d.Load)
		}
		if !slices.Equal(d.Channels, []string{"crm:acme:costs"}) || d.Events != 0 ||
			d.RecentEvents != nil {
			f.Errorf("channels %v, %d events, %v", d.Channels, d.Events, d.RecentEvents)
		}
		var kinds []string
		for _, k := range d.Kinds {
			kinds = append(kinds,
				fmt.Sprint(k.Name, " ", k.Class, " ", k.Entries, " ", k.Hits, " ", k.Misses, " ", k.Complete))
		}
		want := []string{
			"cost critical 1 1 1 true", "role critical 1 0 0 true", "user reference 1 0 1 false",
		}
		if diff := cmp.Diff(want, kinds); diff != "" {
			f.Error(diff)
		}
		if d.Entries != 3 || d.Stats.OriginRequests != 3 {
			f.Errorf("%d entries, %d origin requests", d.Entries, d.Stats.OriginRequests)
		}
	}, withoutLag)
}

func TestDescribeFailedLoad(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.origin.fail(errDown, "role")
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(2500 * time.Millisecond)
		l := f.node.Describe("acme").Load
		if l.LastError != "connect" || l.Failures != 3 || !slices.Equal(l.Missing, []string{"role"}) ||
			!l.RetryScheduled || l.RetryIn <= 0 || l.RetryIn > 2*time.Second {
			f.Errorf("%+v", l)
		}
		f.origin.fail(nil, "role")
		f.wait(10 * time.Second)
		l = f.node.Describe("acme").Load
		if l.LastError != "" || l.Failures != 0 || l.Missing != nil || l.RetryScheduled {
			f.Errorf("%+v", l)
		}
		f.origin.fail(cache.ErrAbsent, "cost", "role")
		f.want("ghost", "cost", "x", "absent fresh origin")
		f.wait(time.Second)
		d := f.node.Describe("ghost")
		if d.State != Cold || d.Load.LastError != "absent" || d.Load.RetryIn < 28*time.Second {
			f.Errorf("%+v", d)
		}
	})
}

func TestDoubtfulTenants(t *testing.T) {
	reg := prometheus.NewRegistry()
	testNode(t, Config{Registerer: reg}, func(f *fixture) {
		check := func(want int) {
			f.Helper()
			if got := f.node.count((*tenant).isDoubtful); got != want {
				f.Errorf("%d doubtful tenants, want %d", got, want)
			}
			const name = "tenantry_doubtful_tenants"
			text := fmt.Sprintf("# HELP %s Active tenants whose lists are of an older generation "+
				"and must be loaded again.\n# TYPE %[1]s gauge\n%[1]s %d\n", name, want)
			if err := testutil.GatherAndCompare(reg, strings.NewReader(text), name); err != nil {
				f.Error(err)
			}
		}
		for _, name := range []string{"a", "b", "c"} {
			f.readLists(name)
		}
		f.wait(0)
		check(0)
		f.wait(10*time.Second + 100*time.Millisecond)
		check(0)
		f.origin.fail(errDown, "role")
		f.bus.call(func() { f.node.Doubt(0, subscriber.CauseBeat) })
		f.wait(20 * time.Millisecond)
		check(3)
		if d := f.node.Describe("a"); !d.Doubtful || d.Proven && d.ProofAge > time.Second {
			f.Errorf("%+v", d)
		}
		f.wait(5 * time.Second)
		check(3) // one of two lists has been loaded again
		f.origin.fail(nil, "role")
		f.wait(time.Minute)
		check(0)
	})
}

func TestRecentEvents(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		for i := range 10 {
			e := newEvent("acme", "cost", fmt.Sprint("k", i), "2")
			e.Topic, e.Type, e.ID = "costs", "cost-changed", strings.Repeat("é", i*8)
			e.Version, e.Versioned = uint64(i), i > 0
			f.bus.call(func() { f.node.Event(e) })
		}
		f.bus.call(func() { f.node.Refused("acme", "costs", malformed) })
		f.wait(time.Second)
		d := f.node.Describe("acme")
		if d.Events != 11 || len(d.RecentEvents) != historySize {
			f.Fatalf("%d events, %d in the history", d.Events, len(d.RecentEvents))
		}
		if e := d.RecentEvents[0]; e.Effect != "refused" || e.Reason != "malformed" ||
			e.Topic != "costs" || e.Age < 900*time.Millisecond {
			f.Errorf("%+v", e)
		}
		for i, e := range d.RecentEvents[1:] {
			n := 9 - i
			if e.Key != fmt.Sprint("k", n) || e.Version != uint64(n) || !e.Versioned ||
				e.Effect != "set" || e.Kind != "cost" || e.Type != "cost-changed" {
				f.Errorf("%d: %+v", i, e)
			}
			isCut := n*8*len("é") > maxEventText
			if len(e.ID) > maxEventText || !utf8.ValidString(e.ID) ||
				strings.HasSuffix(e.ID, "…") != isCut {
				f.Errorf("%d: ID of %d bytes %q", i, len(e.ID), e.ID)
			}
		}
		f.node.Drop("acme")
		if d := f.node.Describe("acme"); d.RecentEvents != nil || d.Events != 0 {
			f.Errorf("%+v", d)
		}
	})
}

func TestMemoryOfTenantAndHistory(t *testing.T) {
	huge := strings.Repeat("\xff", 1<<16)
	e := &subscriber.Event{Topic: huge, ID: huge, Type: huge}
	stored := newStoredEvent(e, "cost", huge, "set", 0)
	if len(stored.texts) > 4*maxEventText {
		t.Errorf("the texts of an event have %d bytes", len(stored.texts))
	}
	if got := stored.event(0); !utf8.ValidString(got.ID) || !utf8.ValidString(got.Key) {
		t.Errorf("%+v", got)
	}
	if size := unsafe.Sizeof(eventHistory{}) + historySize*4*maxEventText; size > 3<<10 {
		t.Errorf("a history has %d bytes", size)
	}
	if size := unsafe.Sizeof(tenant{}); size > 224 {
		t.Errorf("a tenant without events has %d bytes", size)
	}
}

func TestList(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		var want []string
		for i := range 100 {
			name := fmt.Sprintf("t%02d", i)
			f.want(name, "cost", "a", "1 fresh origin")
			want = append(want, name)
		}
		f.wait(time.Second)
		all := func(string) bool { return true }
		var got []string
		for after, first := "", true; first || after != ""; first = false {
			page, next := f.node.List(after, "", 7, all)
			for _, s := range page {
				got = append(got, s.Name)
				if s.State != Live || s.Entries != 2 {
					f.Fatalf("%+v", s)
				}
			}
			after = next
		}
		if diff := cmp.Diff(want, got); diff != "" {
			f.Error(diff)
		}
		page, next := f.node.List("t43", "t4", 5, func(name string) bool { return name != "t45" })
		if len(page) != 5 || page[1].Name != "t46" || page[4].Name != "t49" || next != "" {
			f.Errorf("%v, %q", page, next)
		}
		if page, next := f.node.List("t99", "", 5, all); page != nil || next != "" {
			f.Errorf("%v, %q", page, next)
		}
	})
}

func TestInvalidate(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		if active, err := f.node.Invalidate("acme", "cost", "a"); active || err != nil {
			f.Error(active, err)
		}
		f.wantState("acme", Cold)
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		f.want("acme", "cost", "a", "1 fresh memory")
		if active, err := f.node.Invalidate("acme", "cost", "a"); !active || err != nil {
			f.Error(active, err)
		}
		f.want("acme", "cost", "a", "1 fresh origin")
		f.want("acme", "cost", "a", "1 fresh memory")
		_, err := f.node.Invalidate("acme", "none", "a")
		if err == nil || !strings.Contains(err.Error(), "cost, role, user") {
			f.Error(err)
		}
	})
}

func TestDrop(t *testing.T) {
	testNode(t, Config{Preload: []string{"preloaded"}}, func(f *fixture) {
		if f.node.Drop("acme") {
			f.Error("a cold tenant was active")
		}
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		if !f.node.Drop("acme") {
			f.Error("an active tenant was not active")
		}
		f.wantState("acme", Cold)
		if tenants := f.bus.tenants(); !slices.Equal(tenants, []string{"preloaded"}) {
			f.Errorf("the node follows %v", tenants)
		}
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		f.wantState("acme", Live)

		f.origin.takeLists()
		if !f.node.Drop("preloaded") {
			f.Error("the preloaded tenant was not active")
		}
		f.wait(time.Second)
		f.wantState("preloaded", Live)
		if n := len(f.origin.takeLists()); n != 2 {
			f.Errorf("%d lists of the preloaded tenant, want 2", n)
		}

		f.origin.fail(cache.ErrAbsent, "cost", "role")
		f.want("ghost", "cost", "x", "absent fresh origin")
		f.wait(time.Second)
		f.origin.takeLists()
		f.node.Drop("ghost") // the next read may activate it at once
		f.want("ghost", "cost", "x", "absent fresh origin")
		f.wait(time.Second)
		if n := len(f.origin.takeLists()); n != 2 {
			f.Errorf("%d lists of the unknown tenant, want 2", n)
		}
	})
}

func TestReadsWhileTenantIsDropped(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		var readers sync.WaitGroup
		ctx, cancel := context.WithCancel(f.Context())
		for range 4 {
			readers.Go(func() {
				for ctx.Err() == nil {
					a, err := f.node.Read(context.Background(), "acme", "cost", "a", cache.ReadOptions{})
					if err != nil || string(a.Value) != "1" {
						f.Errorf("%s, %v", a.Value, err)
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		for range 200 {
			f.wait(3 * time.Millisecond)
			f.node.Drop("acme")
		}
		cancel()
		readers.Wait()
	})
}
