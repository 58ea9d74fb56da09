package shard

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenantry/tenantry/subscriber"
)

// malformed is a reason to refuse an event.
var malformed = &subscriber.RefusedError{Reason: "malformed"}

func TestEventsChangeEntries(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		f.bus.call(func() { f.node.Event(newEvent("acme", "cost", "a", "2")) })
		f.wait(20 * time.Millisecond)
		f.want("acme", "cost", "a", "2 provisional event")
		f.wait(time.Second)
		f.want("acme", "cost", "a", "1 fresh memory")
		e := newEvent("acme", "cost", "a", "3")
		e.Version, e.Versioned = 2, true
		f.bus.call(func() { f.node.Event(e) })
		f.wait(time.Minute)
		f.want("acme", "cost", "a", "3 fresh event")
	}, withoutLag)
}

func TestDeletedTenantIsDeactivated(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		for _, name := range []string{"acme", "other"} {
			f.want(name, "cost", "a", "1 fresh origin")
		}
		f.wait(time.Second)
		f.bus.call(func() { f.node.Event(&subscriber.Event{Tenant: "acme", TenantDeleted: true}) })
		f.wait(time.Second)
		f.wantState("acme", Cold)
		f.wantState("other", Live)
		if tenants := f.bus.tenants(); !slices.Equal(tenants, []string{"other"}) {
			f.Errorf("the node follows %v", tenants)
		}
		f.want("acme", "cost", "a", "1 fresh origin")
	})
}

func TestEventsOfColdTenantsAreIgnored(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.bus.call(func() {
			f.node.Event(newEvent("nobody", "cost", "a", "2"))
			f.node.Event(&subscriber.Event{Tenant: "nobody", TenantDeleted: true})
			f.node.Refused("nobody", "costs", malformed)
			f.node.Confirmed(0, "nobody")
		})
		f.wait(time.Second)
		f.wantState("nobody", Cold)
		f.checkEmpty()
	})
}

func TestRefusedEventRaisesGenerationOfTenant(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		for _, name := range []string{"acme", "other"} {
			f.want(name, "cost", "a", "1 fresh origin")
		}
		f.wait(10*time.Second + 100*time.Millisecond)
		f.bus.call(func() { f.node.Refused("acme", "costs", malformed) })
		f.wait(20 * time.Millisecond)
		f.want("acme", "cost", "none", "absent fresh origin") // its list heals the whole kind
		f.want("acme", "cost", "a", "1 fresh memory")
		f.want("acme", "role", "a", "1 fresh origin")
		f.want("other", "cost", "a", "1 fresh memory")
	}, withoutLag)
}

func TestRefusedEventConcernsTheKindsOfItsTopic(t *testing.T) {
	deletion := &subscriber.RefusedError{Reason: "malformed", MayDeleteTenant: true}
	for err, lists := range map[*subscriber.RefusedError]map[string]int{
		malformed: {"cost": 1},
		deletion:  {"cost": 1, "role": 1},
	} {
		cfg := Config{KindsOfTopic: func(string) []string { return []string{"cost"} }}
		testNode(t, cfg, func(f *fixture) {
			f.readLists("acme")
			f.wait(10 * time.Second)
			f.origin.takeLists()
			f.bus.call(func() { f.node.Refused("acme", "costs", err) })
			f.wait(10 * time.Second)
			if got := f.origin.countLists(); !maps.Equal(got, lists) || f.origin.countItems() > 0 {
				f.Errorf("lists %v, want %v and no items", got, lists)
			}
			f.want("acme", "cost", "a", "1 fresh memory")
			f.want("acme", "role", "a", "1 fresh memory")
		}, withoutLag)
	}
}

func TestGapRaisesGenerationOfTenant(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.want("acme", "cost", "a", "1 fresh origin")
		f.want("other", "cost", "a", "1 fresh origin")
		f.wait(10*time.Second + 100*time.Millisecond)
		acme, other := f.node.lookup("acme").cache, f.node.lookup("other").cache
		acmeBefore, otherBefore := acme.Generation(), other.Generation()
		f.bus.call(func() {
			f.node.Gap("acme", "costs")
			f.node.Gap("nobody", "costs")
		})
		f.wait(20 * time.Millisecond)
		if acme.Generation() == acmeBefore || other.Generation() != otherBefore {
			t.Errorf("generations %d and %d, before %d and %d", acme.Generation(), other.Generation(),
				acmeBefore, otherBefore)
		}
		doubts := f.node.metrics.doubts.WithLabelValues(string(subscriber.CauseSequence))
		if n := testutil.ToFloat64(doubts); n != 1 {
			t.Errorf("%v doubts counted", n)
		}
	})
}

// TestDoubtsOfManyTenantsShareALine loses the connection of 300 tenants twice within a second.
func TestDoubtsOfManyTenantsShareALine(t *testing.T) {
	var log strings.Builder
	logger := slog.New(slog.NewTextHandler(&log, nil))
	testNode(t, Config{Logger: logger}, func(f *fixture) {
		for i := range 300 {
			f.read(fmt.Sprint("t", i), "cost", "a")
		}
		f.wait(5 * time.Second)
		for range 2 {
			f.bus.call(func() { f.node.Doubt(0, subscriber.CauseConnection) })
			f.wait(500 * time.Millisecond)
		}
		f.wait(5 * time.Second)
	})
	for _, line := range []string{
		`level=WARN msg="tenants in doubt" tenants=300 reason=connection now=`,
		`level=INFO msg="all tenants are current again" tenants=300 after=`,
	} {
		if n := strings.Count(log.String(), line); n != 1 {
			t.Errorf("%d lines with %s:\n%s", n, line, log.String())
		}
	}
}

func TestDoubtRaisesGenerationOfConnection(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(10*time.Second + 100*time.Millisecond)
		f.want("acme", "cost", "a", "1 fresh memory")
		f.bus.call(func() { f.node.Doubt(0, subscriber.CauseBeat) })
		f.wait(20 * time.Millisecond)
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(10 * time.Second)
		f.want("acme", "cost", "a", "1 fresh memory")
		f.want("acme", "cost", "none", "absent fresh memory")
	}, withoutLag)
}

func TestChangeOfARemovedKindIsSkipped(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		f.node.Event(newEvent("acme", "removed", "a", "2"))
		f.want("acme", "cost", "a", "1 fresh memory")
	}, withoutLag)
}
