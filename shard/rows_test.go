package shard

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// withRelayedRoles makes the kind "role" relayed.
func withRelayedRoles(c *cache.Config) { c.Kinds[1].Relayed = true }

// waitProven waits, and proves the commits each second.
func (f *fixture) waitProven(seconds int) {
	for range seconds {
		f.node.cache.ProveCommits(time.Now())
		f.wait(time.Second)
	}
}

// takeListNames returns the lists that were read since the last call, sorted.
func (f *fixture) takeListNames() (names []string) {
	for _, l := range f.origin.takeLists() {
		names = append(names, l.tenant+"/"+l.kind)
	}
	slices.Sort(names)
	return names
}

func TestRelayedKindNeedsProofOfCommits(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.readLists("t")
		f.waitProven(10)
		f.want("t", "role", "a", "1 fresh memory")
		f.origin.setValue("2")
		f.wait(3 * time.Second) // the bus goes on with its proofs
		if _, proven := f.node.lookup("t").cache.ProofAge(); proven {
			f.Error("near caches still get proofs")
		}
		f.want("t", "role", "a", "2 fresh origin")
		f.want("t", "cost", "a", "1 fresh memory")
	}, withRelayedRoles, withoutLag)
}

// An event may announce what no table holds.
func TestCurrentReadOfARelayedKindWaitsForItsEvents(t *testing.T) {
	cfg := Config{FenceCommits: func(context.Context, time.Time) error { return nil }}
	testNode(t, cfg, func(f *fixture) {
		f.readLists("t")
		f.waitProven(10)
		f.origin.setValue("2")
		f.bus.call(func() {
			time.Sleep(30 * time.Millisecond)
			f.node.ItemsChanged("t", "role", []string{"a"})
		})
		a, err := f.node.Read(f.Context(), "t", "role", "a", cache.ReadOptions{Current: time.Now()})
		if err != nil || string(a.Value) != "2" {
			f.Errorf("got %s, %v", a.Value, err)
		}
	}, withRelayedRoles, func(c *cache.Config) { c.Kinds[1].HasTopics = true })
}

func TestReconnectReadsOnlyChangedTenants(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.readLists("changed")
		f.readLists("same")
		f.waitProven(20) // beyond the second reads
		f.origin.takeLists()
		f.bus.reconnect()
		f.node.KindChanged("changed", "role")
		f.node.KindChanged("same", "unknown")
		f.waitProven(5)
		got := slices.Compact(f.takeListNames())
		if want := []string{"changed/cost", "changed/role", "same/cost"}; !slices.Equal(got, want) {
			f.Errorf("read %v, want %v", got, want)
		}
		f.want("same", "role", "a", "1 fresh memory")
		if left := f.node.Recovery(); left != (Recovery{}) {
			f.Errorf("left: %+v", left)
		}
	}, withRelayedRoles)
}

// TestRecoveryKeepsSecondReads has an origin that lags behind the commit.
func TestRecoveryKeepsSecondReads(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.readLists("t")
		f.waitProven(30)
		f.node.KindChanged("t", "role")
		f.waitProven(2)
		f.origin.setValue("2")
		f.waitProven(11)
		f.want("t", "role", "a", "2 fresh memory")
	}, withRelayedRoles)
}

func TestChangedItemIsReadAtOnce(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.readLists("t")
		f.readLists("u")
		f.waitProven(10)
		f.origin.setValue("2")
		before := f.origin.countItems()
		f.node.ItemsChanged("t", "role", []string{"a", "gone"})
		f.node.ItemsChanged("t", "unknown", []string{"a"})
		f.wait(time.Millisecond)
		f.want("t", "role", "a", "2 fresh memory")
		f.want("t", "role", "gone", "absent fresh memory")
		f.waitProven(10)
		if n := f.origin.countItems() - before; n != 2 {
			f.Errorf("%d reads, want 2", n)
		}
		f.want("u", "role", "a", "1 fresh memory")
		f.node.ChangedEverywhere("role", []string{"a"})
		f.want("u", "role", "a", "2 fresh origin")
	}, withRelayedRoles, withoutLag)
}

// exportedKinds is an [ExportWriter] that keeps only the names of the kinds.
type exportedKinds []string

func (e *exportedKinds) Begin(kinds []*cache.Kind, _ bool) error {
	for _, k := range kinds {
		*e = append(*e, k.Name)
	}
	return nil
}

func (*exportedKinds) Page(*cache.Kind, []cache.ExportedEntry) error { return nil }

func TestExportFencesCommits(t *testing.T) {
	var fence func() error
	cfg := Config{FenceCommits: func(context.Context, time.Time) error { return fence() }}
	testNode(t, cfg, func(f *fixture) {
		f.readLists("t")
		f.waitProven(2)
		f.origin.delay = time.Minute
		expect := func(want ...string) {
			f.Helper()
			var got exportedKinds
			wanted := []KindVersion{{Kind: "cost"}, {Kind: "role"}}
			_, err := f.node.Export(f.Context(), ExportRequest{Tenant: "t"}, wanted, 1, &got)
			if err != nil || !slices.Equal(got, want) {
				f.Errorf("exported %v, %v; want %v", got, err, want)
			}
		}
		fence = func() error { return nil }
		expect("cost", "role")
		fence = func() error { return errors.New("no proof") }
		expect("cost")
		fence = func() error { f.node.KindChanged("t", "role"); return nil } // a missed round
		expect("cost")
	}, withRelayedRoles)
}
