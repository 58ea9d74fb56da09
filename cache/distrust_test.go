package cache

import (
	"testing"
	"time"
)

// The other node has missed the same changes, and calls its entries current.
func TestImportDoesNotUndoDistrust(t *testing.T) {
	for _, inMemory := range []bool{true, false} {
		withOld(t, nil, func(other *fixture) {
			f := other.join()
			f.pass(time.Minute)
			other.load()
			if inMemory {
				f.load()
			}
			f.origin.put("cost", "k", doc("new", 6))
			f.origin.put("cost", "added", doc("new", 1))
			f.pass(10 * time.Second)
			f.tenant.Distrust(f.cost)
			f.takeOver(other)
			if f.tenant.ListState(f.cost).Current {
				f.Error("the import has made the list current")
			}
			f.wantPeek(f.cost, "k", "nothing")
			f.wantPeek(f.cost, "added", "nothing")

			f.pass(time.Second)
			other.load()
			f.takeOver(other)
			f.want(f.cost, "k", "new fresh memory")
			f.want(f.cost, "added", "new fresh memory")
		})
	}
}

// The origin has changed its values, but not its ETags.
func TestDistrustSendsNoValidator(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.want(f.user, "k", "old fresh origin")
		f.pass(10 * time.Second)
		costs, user := f.tenant.stores.get(f.cost), f.entry(f.user, "k")
		users := f.tenant.stores.get(f.user)
		if costs.list.validator() == "" || users.validator(user) == "" {
			f.Fatal("no validators to begin with")
		}
		f.tenant.Distrust(f.cost)
		if list, item := costs.list.validator(), users.validator(user); list != "" || item == "" {
			f.Errorf("validators %q of the distrusted list, and %q of another kind", list, item)
		}
		f.tenant.Distrust(f.user)
		if item := users.validator(user); item != "" {
			f.Errorf("validator %q of a distrusted item", item)
		}
	})
}

// The finding may come from a replica that stands still.
func TestDistrustEndsNoDispute(t *testing.T) {
	withOld(t, nil, func(f *fixture) {
		f.load()
		f.set("k", "new", 6)
		f.pass(time.Minute)
		f.tenant.Distrust(f.cost)
		f.want(f.cost, "k", "new provisional event")
	})
}
