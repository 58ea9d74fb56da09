package shard

import (
	"fmt"
	"testing"
	"time"

	"github.com/tenantry/tenantry/subscriber"
)

func TestFirstListsAreReadOnceMoreAtResyncRate(t *testing.T) {
	const tenants, lists, rate = 10, 20, 4
	testNode(t, Config{Limits: Limits{ResyncPerSecond: rate}}, func(f *fixture) {
		activate := func() {
			for i := range tenants {
				f.readLists(fmt.Sprint("t", i))
			}
		}
		for _, start := range []func(){activate, f.bus.reconnect} {
			start()
			f.wait(9 * time.Second)
			first := len(f.origin.takeLists())
			f.wait(3 * time.Second)
			soon := len(f.origin.takeLists())
			f.wait(time.Minute)
			rest := len(f.origin.takeLists())
			if first != lists || soon == 0 || soon > 2*rate+1 || soon+rest != lists {
				f.Errorf("read %d lists, then %d and %d", first, soon, rest)
			}
		}
	})
}

func TestDeletedTenantDoesNotReturnFromLateOrigin(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.read("acme", "cost", "a")
		f.wait(time.Minute)
		f.bus.call(func() { f.node.Event(&subscriber.Event{Tenant: "acme", TenantDeleted: true}) })
		f.wait(time.Second)
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(2 * time.Second)
		f.wantState("acme", Cold)
	})
}
