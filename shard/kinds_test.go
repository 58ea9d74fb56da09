package shard

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

// replaceKinds replaces the kinds as a node does: after a doubt, and before the bus confirms
// the tenants again. It changes costs, removes roles, and adds teams.
func (f *fixture) replaceKinds() {
	f.bus.call(func() {
		f.node.Doubt(0, subscriber.CauseKinds)
		cost, user := *f.node.kinds.Load().byName["cost"], *f.node.kinds.Load().byName["user"]
		team := cost
		cost.Definition++
		cost.TTL = time.Minute
		team.Name = "team"
		f.node.ReplaceKinds(f.node.cache.ReplaceKinds([]*cache.Kind{&user, &cost, &team}))
	})
	for _, name := range f.bus.tenants() {
		f.bus.call(func() { f.node.Confirmed(0, name) })
	}
}

// names returns the sorted kinds of some lists, each once.
func names(lists []listRead) (kinds []string) {
	for _, l := range lists {
		kinds = append(kinds, l.kind)
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

func TestReplacedKindsAreLoaded(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.want("acme", "cost", "a", "1 fresh origin")
		f.want("acme", "user", "u", "1 fresh origin")
		f.want("acme", "user", "u", "1 fresh memory") // only entries in use are revalidated
		f.wait(time.Minute)
		f.wantState("acme", Live)
		f.origin.takeLists()
		reads := f.origin.countItems()
		f.replaceKinds()
		f.wait(5 * time.Second)
		f.wantState("acme", Live)
		if diff := cmp.Diff([]string{"cost", "team"}, names(f.origin.takeLists())); diff != "" {
			f.Errorf("lists (-want +got):\n%s", diff)
		}
		f.want("acme", "cost", "a", "1 fresh memory")
		f.want("acme", "team", "none", "absent fresh memory")
		f.want("acme", "user", "u", "1 fresh memory")
		if n := f.origin.countItems() - reads; n != 1 {
			f.Errorf("%d reads of items, want only the revalidation of the user", n)
		}
		_, err := f.node.Read(f.Context(), "acme", "role", "a", cache.ReadOptions{})
		unknown, ok := errors.AsType[*UnknownKindError](err)
		if !ok || !slices.Equal(unknown.Known, []string{"user", "cost", "team"}) {
			f.Errorf("read of a removed kind: %v", err)
		}
		if d := f.node.Describe("acme"); len(d.Kinds) != 3 || d.Load.Age > 5*time.Second {
			f.Errorf("%+v", d)
		}
		f.wait(50 * time.Second) // the new TTL of costs is a minute
		if lists := f.origin.takeLists(); len(lists) == 0 {
			f.Error("the lists were not refreshed")
		}
	}, withoutLag)
}

// TestKindsAreReplacedDuringLoad replaces the kinds while the first lists are being read, or
// wait for a retry.
func TestKindsAreReplacedDuringLoad(t *testing.T) {
	for _, fault := range []error{nil, errDown, cache.ErrAbsent} {
		testNode(t, Config{}, func(f *fixture) {
			f.origin.delay = time.Second
			if fault != nil {
				f.origin.fail(fault, "cost", "role")
			}
			f.read("acme", "cost", "a")
			f.wait(1500 * time.Millisecond)
			f.replaceKinds()
			f.origin.fail(nil, "cost")
			f.wait(time.Minute)
			f.wantState("acme", Live)
			f.want("acme", "cost", "none", "absent fresh memory")
			f.want("acme", "team", "none", "absent fresh memory")
		})
	}
}
