package shard

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin/origintest"
	"github.com/tenantry/tenantry/subscriber"
)

func TestOnlyFailedListsAreRetried(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.origin.fail(errDown, "role")
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(2 * time.Minute)
		f.wantState("acme", Loading)
		var costs int
		var gaps []time.Duration
		last := time.Duration(0)
		for _, l := range f.origin.takeLists() {
			if l.kind == "cost" {
				costs++
				continue
			}
			gaps = append(gaps, (l.at - last).Round(time.Second))
			last = l.at
		}
		var want []time.Duration
		for _, seconds := range []int{0, 1, 1, 2, 4, 8, 16, 30, 30} { // the scan rounds 0.5 s up to 1 s
			want = append(want, time.Duration(seconds)*time.Second)
		}
		if diff := cmp.Diff(want, gaps); diff != "" || costs != 1 {
			f.Errorf("%d lists of the loaded kind; delays of the other (-want +got):\n%s", costs, diff)
		}
		f.origin.fail(nil, "role")
		f.wait(31 * time.Second)
		f.wantState("acme", Live)
		f.wait(5 * time.Minute)
		if lists := f.origin.takeLists(); len(lists) != 1 {
			f.Errorf("lists %v", lists)
		}
	}, withoutLag)
}

func TestReconnectEndsRetryDelay(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		// A failure to connect would open the breaker of the host, and only one list could probe it.
		f.origin.fail(origintest.StatusError(http.StatusInternalServerError), "role")
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(65 * time.Second) // the next retry is due after 92 s
		f.origin.fail(nil, "role")
		f.origin.takeLists()
		f.bus.reconnect()
		f.wait(time.Second)
		f.wantState("acme", Live)
		f.wait(time.Minute)
		if lists := f.origin.takeLists(); len(lists) != 2 {
			f.Errorf("lists %v, want one for each kind", lists)
		}
	}, withoutLag)
}

// A confirmation during a load starts another load. The first one may contain data from
// before the subscription.
func TestConfirmationDuringLoad(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.origin.delay = 3 * time.Second
		f.readLists("acme")
		f.wait(1500 * time.Millisecond)
		f.bus.reconnect()
		f.wait(time.Minute)
		f.wantState("acme", Live)
		if lists := f.origin.takeLists(); len(lists) != 4 {
			f.Errorf("lists %v, want two for each kind", lists)
		}
		f.want("acme", "cost", "none", "absent fresh memory")
	}, withoutLag, withSlowLists)
}

// A doubt between two attempts of a load invalidates the lists of the first one.
func TestDoubtBetweenAttempts(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.origin.fail(errDown, "role")
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(100 * time.Millisecond)
		f.origin.fail(nil, "role")
		f.bus.call(func() { f.node.Refused("acme", "costs", malformed) })
		f.wait(10 * time.Second)
		var costs int
		for _, l := range f.origin.takeLists() {
			if l.kind == "cost" {
				costs++
			}
		}
		if costs != 2 || f.node.Describe("acme").Doubtful {
			f.Errorf("%d lists of the kind that was loaded before the doubt, want 2", costs)
		}
	})
}

func TestKindWithoutListIsReadOnDemand(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.origin.fail(cache.ErrAbsent, "cost")
		f.want("acme", "role", "a", "1 fresh origin")
		f.wait(time.Second)
		f.wantState("acme", Live)
		f.want("acme", "cost", "a", "1 fresh origin")
		f.want("acme", "role", "none", "absent fresh memory")
	})
}

// A tenant that has an item is not unknown, even if the origin serves no list at all.
func TestTenantWithoutListsStaysActive(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.origin.fail(cache.ErrAbsent, "cost", "role")
		f.origin.itemDelay = 100 * time.Millisecond // the lists are read first
		f.want("acme", "cost", "a", "1 fresh origin")
		for range 9 {
			f.wait(time.Second)
			f.read("acme", "cost", "a") // one verifies the first, which began before the subscription
		}
		f.wantState("acme", Live)
		if n := f.origin.countItems(); n > 2 {
			f.Errorf("%d requests for ten reads", n)
		}
		all := f.node.Describe("acme").Faults
		if len(all) != 2 || all[0].Reason != "no_list" || all[0].Over ||
			!strings.Contains(all[0].Text, "no list of cost; remove origin.list") {
			f.Errorf("faults %+v", all)
		}
		f.origin.fail(nil, "cost", "role")
		f.wait(time.Hour)
		f.read("acme", "cost", "a")
		if all := f.node.Describe("acme").Faults; len(all) > 0 && !all[0].Over {
			f.Errorf("faults %+v", all)
		}
	})
}

// The first read of a tenant may be for an item that does not exist.
func TestLaterItemProvesTenant(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.origin.fail(cache.ErrAbsent, "cost", "role")
		f.want("acme", "cost", "none", "absent fresh origin")
		f.wait(time.Second)
		f.wantState("acme", Cold)
		for range 10 {
			f.want("acme", "cost", "a", "1 fresh origin")
			f.wait(time.Second)
			if f.node.Holds("acme") {
				break
			}
		}
		f.want("acme", "cost", "a", "1 fresh memory")
		if n := f.origin.countItems(); n > 3 {
			f.Errorf("%d requests", n)
		}
	})
}

func TestListsAreRefreshedBeforeTheirTTL(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.want("acme", "cost", "a", "1 fresh origin")
		for range 300 {
			f.wait(time.Minute)
			f.want("acme", "cost", "a", "1 fresh memory")
			f.want("acme", "cost", "none", "absent fresh memory")
		}
		if n := len(f.origin.takeLists()); n < 2*(1+300/49) || n > 2*(1+300/35) {
			f.Errorf("%d lists in 5 hours", n)
		}
	})
}

// Tenants that were activated together do not refresh their lists together.
func TestRefreshesAreSpread(t *testing.T) {
	testNode(t, Config{IdleTimeout: 100 * time.Hour}, func(f *fixture) {
		const tenants = 100
		for i := range tenants {
			f.want(fmt.Sprint("t", i), "cost", "a", "1 fresh origin")
		}
		f.wait(time.Minute)
		if n := len(f.origin.takeLists()); n != 2*tenants {
			f.Fatalf("%d lists", n)
		}
		f.wait(25 * time.Minute)
		for i := range tenants { // unused lists would lapse
			f.want(fmt.Sprint("t", i), "cost", "a", "1 fresh memory")
		}
		f.wait(35 * time.Minute)
		perMinute := map[int]int{}
		highest := 0
		for _, l := range f.origin.takeLists() {
			if at := l.at.Minutes(); at < 35 || at > 49 {
				f.Errorf("a list after %.0f minutes", at)
			}
			minute := int(l.at.Minutes())
			perMinute[minute]++
			highest = max(highest, perMinute[minute])
		}
		f.Logf("%d lists over %d minutes, at most %d in one", 2*tenants, len(perMinute), highest)
		if len(perMinute) < 12 || highest > 5*tenants/12 {
			f.Errorf("%v", perMinute)
		}
	}, withoutLag)
}

func TestFloodOfRefusedEventsCostsOneLoadPerSecond(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.want("acme", "cost", "a", "1 fresh origin")
		f.wait(time.Second)
		f.origin.takeLists()
		for range 1000 {
			f.bus.call(func() { f.node.Refused("acme", "costs", malformed) })
			f.wait(10 * time.Millisecond)
		}
		if n := len(f.origin.takeLists()); n > 2*11 {
			f.Errorf("%d lists in 10 s", n)
		}
	})
}

func TestResyncPerSecond(t *testing.T) {
	testNode(t, Config{Limits: Limits{ResyncPerSecond: 2}}, func(f *fixture) {
		const tenants = 10
		for i := range tenants {
			f.readLists(fmt.Sprint("t", i))
		}
		f.wait(time.Second) // the limit does not apply to first loads
		if n := len(f.origin.takeLists()); n != 2*tenants {
			f.Fatalf("%d lists, want %d", n, 2*tenants)
		}
		f.bus.reconnect()
		f.wait(5 * time.Second)
		if n := len(f.origin.takeLists()); n < 8 || n > 10 {
			f.Errorf("%d lists in 5 s, want at most 2 per second", n)
		}
		f.wantState("t1", Live)
		f.wait(10 * time.Second)
		if n := len(f.origin.takeLists()); n < 10 || n > 12 {
			f.Errorf("%d more lists", n)
		}
		f.want("t9", "role", "none", "absent fresh memory")
		f.node.SetLimits(limitsOf(tenants, tenants, 20))
		f.bus.reconnect()
		f.wait(2 * time.Second)
		if n := len(f.origin.takeLists()); n != 2*tenants {
			f.Errorf("%d lists in 2 s with a higher limit, want %d", n, 2*tenants)
		}
	}, withoutLag)
}

// Lists that wait at a low limit must not hold turns far ahead, which would delay a higher one.
func TestHigherResyncLimitAppliesToWaitingLists(t *testing.T) {
	const tenants = 4 * leadingWorkers
	testNode(t, Config{Limits: Limits{ResyncPerSecond: 1}}, func(f *fixture) {
		for i := range tenants {
			f.readLists(fmt.Sprint("t", i))
		}
		f.wait(time.Second)
		f.origin.takeLists()
		f.bus.reconnect()
		f.wait(5 * time.Second)
		f.node.SetLimits(limitsOf(tenants, tenants, 500))
		f.wait(2 * time.Second)
		if n := len(f.origin.takeLists()); n != 2*tenants {
			f.Errorf("%d lists, want %d", n, 2*tenants)
		}
	}, withoutLag)
}

// After a doubt, the node loads the most read tenants first. No second has more lists than
// the limit.
func TestMostReadTenantsAreRefreshedFirst(t *testing.T) {
	const perSecond, tenants = 100, 4 * leadingWorkers
	testNode(t, Config{Limits: Limits{ResyncPerSecond: perSecond}}, func(f *fixture) {
		for i := range tenants { // each tenant has two more reads than the one before
			f.readLists(fmt.Sprint("t", i))
			for range 2 * (i + 1) {
				f.read(fmt.Sprint("t", i), "user", "u")
			}
		}
		f.wait(5 * time.Second)
		f.origin.takeLists()
		f.node.Doubt(0, subscriber.CausePong)
		f.wait(9 * time.Second) // the second reads follow
		lists := f.origin.takeLists()
		if len(lists) != 2*tenants {
			f.Fatalf("%d lists, want two for each of %d tenants", len(lists), tenants)
		}
		first, last := lists[0].tenant, lists[len(lists)-1].tenant
		names := tenantNames(tenants) // those that workers take together have no order
		if slices.Index(names, first) < tenants-leadingWorkers ||
			slices.Index(names, last) >= leadingWorkers {
			f.Errorf("the first tenant is %s, the last %s", first, last)
		}
		for i := range lists {
			n := 0
			for _, other := range lists[i:] {
				if other.at < lists[i].at+time.Second {
					n++
				}
			}
			if n > perSecond {
				f.Errorf("%d lists in the second from %v", n, lists[i].at)
			}
		}
		if n := f.node.count((*tenant).isDoubtful); n != 0 {
			f.Errorf("%d tenants are doubtful", n)
		}
	})
}

// After the lists, the node revalidates the unlisted entries that have had more than one
// read.
func TestUnlistedEntriesAreRevalidatedAfterLists(t *testing.T) {
	testNode(t, Config{Limits: Limits{ResyncPerSecond: 100}}, func(f *fixture) {
		f.readLists("acme")
		for i := range 100 {
			f.read("acme", "user", fmt.Sprint("hot", i))
			f.read("acme", "user", fmt.Sprint("hot", i))
			f.read("acme", "user", fmt.Sprint("cold", i))
		}
		f.wait(5 * time.Second)
		items := f.origin.countItems()
		f.origin.takeLists()
		f.node.Doubt(0, subscriber.CausePong)
		f.wait(2500 * time.Millisecond)
		if n := len(f.origin.takeLists()); n != 2 {
			f.Errorf("%d lists", n)
		}
		f.wait(5 * time.Second)
		if n := f.origin.countItems() - items; n != 100 {
			f.Errorf("%d entries were revalidated, want 100", n)
		}
		f.wait(5 * time.Second) // longer than the coherence bound, within which any read is fresh
		f.want("acme", "user", "hot7", "1 fresh memory")
		f.want("acme", "user", "cold7", "1 fresh origin")
	})
}

// While the origin does not answer, the node tries one entry now and then.
func TestRevalidationPausesWhileOriginFails(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		for i := range 100 {
			f.read("acme", "user", fmt.Sprint(i))
			f.read("acme", "user", fmt.Sprint(i))
		}
		f.wait(5 * time.Second)
		items := f.origin.countItems()
		f.origin.fail(errDown, "")
		f.node.Doubt(0, subscriber.CausePong)
		f.wait(10 * time.Second)
		if n := f.origin.countItems() - items; n < 2 || n > 10 {
			f.Errorf("%d reads of a failing origin in 10 s", n)
		}
		f.origin.fail(nil, "")
		f.wait(5 * time.Second)
		if n := f.origin.countItems() - items; n != 100 {
			f.Errorf("the first pass has %d reads, want one for each entry", n)
		}
		f.wait(15 * time.Second) // the failed reads follow when the doubt is twice as old
		for i := range 100 {
			f.want("acme", "user", fmt.Sprint(i), "1 fresh memory")
		}
	}, withoutLag)
}

// While the bus is lost, the node refreshes nothing. The reconnect would make it doubtful
// again.
func TestNothingIsRefreshedWhileBusIsLost(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		f.readLists("acme")
		f.read("acme", "user", "u")
		f.read("acme", "user", "u")
		f.wait(5 * time.Second)
		f.origin.takeLists()
		before := f.origin.countItems()
		f.bus.setSilent(true)
		f.wait(time.Second)
		f.bus.call(func() { f.node.Doubt(0, subscriber.CauseConnection) })
		f.wait(time.Minute)
		if lists, items := len(f.origin.takeLists()), f.origin.countItems()-before; lists+items > 0 {
			f.Errorf("the node read %d lists and %d items", lists, items)
		}
		f.bus.setSilent(false)
		f.bus.reconnect()
		f.wait(5 * time.Second)
		if lists, items := len(f.origin.takeLists()), f.origin.countItems()-before; lists != 2 ||
			items != 1 {
			f.Errorf("after the reconnect, the node read %d lists and %d items", lists, items)
		}
	}, withoutLag)
}

func TestQueueOrder(t *testing.T) {
	q := newQueue()
	add := func(name string, todo task) {
		todo.tenant = &tenant{name: name}
		q.add(todo)
	}
	add("revalidation", task{rank: rankItems, reads: 9})
	add("first", task{})
	add("second", task{})
	add("most read", task{reads: 5})
	var got []string
	for next, ok := q.take(); ok; next, ok = q.take() {
		got = append(got, next.tenant.name)
	}
	if want := []string{"most read", "first", "second", "revalidation"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
