package shard

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// withBalances adds a bulk kind with a short TTL.
func withBalances() Config {
	return Config{Preload: []string{"acme"}, Kinds: []*cache.Kind{{
		ID: 3, Name: "balance", Class: cache.Critical, Listed: true, Bulk: true, TTL: 5 * time.Minute,
	}}}
}

func (o *fakeOrigin) countLists() map[string]int {
	counts := map[string]int{}
	for _, l := range o.takeLists() {
		counts[l.kind]++
	}
	return counts
}

func TestShortListsAreRefreshedAlone(t *testing.T) {
	testNode(t, withBalances(), func(f *fixture) {
		for range 130 {
			f.wait(30 * time.Second)
			f.want("acme", "balance", "a", "1 fresh memory")
		}
		n := f.origin.countLists()
		refreshes := func(ttl time.Duration) int { return int(65 * time.Minute / MeanRefreshAge(ttl)) }
		planned := 3 + 2*refreshes(time.Hour) + refreshes(5*time.Minute)
		got := n["cost"] + n["role"] + n["balance"]
		if got < planned-4 || got > planned+4 {
			f.Errorf("%d lists, but the formula expects %d", got, planned)
		}
		if n["cost"] != 2 || n["balance"] < 16 || n["balance"] > 23 || f.origin.countItems() > 0 {
			f.Errorf("lists in 65 minutes: %v, and %d items", n, f.origin.countItems())
		}
	}, withoutLag)
}

func TestShortListsOutliveFailures(t *testing.T) {
	testNode(t, withBalances(), func(f *fixture) {
		f.wait(time.Second)
		f.origin.fail(errDown, "role")
		f.bus.reconnect()
		f.wait(time.Second)
		f.origin.fail(errDown, "balance")
		f.wait(250 * time.Second)
		f.origin.fail(nil, "balance")
		f.wait(2 * time.Minute)
		f.want("acme", "balance", "a", "1 fresh memory")
	})
}

func TestTenantWithTooLargeListBecomesLive(t *testing.T) {
	slow := &cache.FaultError{Reason: "timeout", Err: errors.New("no answer")}
	for _, c := range []struct {
		kind string
		err  error
		want State
	}{
		{"role", &cache.FaultError{Reason: "oversized", Err: errors.New("1,001 pages")}, Live},
		{"role", &cache.FaultError{Reason: "timeout", Err: cache.ErrListTooLong}, Live},
		{"balance", cache.ErrOverflow, Live},
		{"balance", slow, Live},
		{"role", slow, Loading},
		{"balance", &cache.FaultError{Reason: "timeout", Err: cache.ErrStarved}, Loading},
		{"balance", errDown, Loading},
	} {
		cfg := withBalances()
		cfg.Preload = nil
		testNode(t, cfg, func(f *fixture) {
			f.origin.fail(c.err, c.kind)
			f.read("acme", "cost", "a")
			f.wait(time.Minute)
			f.wantState("acme", c.want)
			f.want("acme", c.kind, "a", "1 fresh origin")
			f.origin.takeLists()
			f.wait(time.Minute)
			if lists := f.origin.takeLists(); c.want == Live && len(lists) > 0 {
				f.Errorf("%v: lists %v before the next refresh", c.err, lists)
			}
		})
	}
}

// Some frameworks answer an unknown route with JSON, as an origin does for an empty list.
func TestAbsentListIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	testNode(t, Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, func(f *fixture) {
		f.origin.fail(cache.ErrAbsent, "role")
		f.read("acme", "cost", "a")
		f.read("other", "cost", "a")
		f.wait(time.Minute)
	})
	if strings.Count(log.String(), "kinds.overrides.role to {enabled: false}") != 1 {
		t.Errorf("log:\n%s", &log)
	}
}

func TestSecondReadDoesNotWaitForAScan(t *testing.T) {
	for _, phase := range []time.Duration{100 * time.Millisecond, 900 * time.Millisecond} {
		testNode(t, Config{}, func(f *fixture) {
			f.readLists("t")
			f.wait(time.Minute + phase)
			f.bus.reconnect()
			doubt := time.Since(f.origin.start)
			f.wait(5 * time.Second)
			f.origin.takeLists()
			f.wait(10 * time.Second)
			lists := f.origin.takeLists()
			if len(lists) != 2 || lists[1].at-doubt > 10*time.Second+50*time.Millisecond {
				f.Errorf("after a doubt at %v: %v", doubt, lists)
			}
		})
	}
}

// The lists of the new tenants hold all their workers for a minute.
func TestSecondReadDoesNotWaitForOtherTenants(t *testing.T) {
	var cold []string
	for i := range 2 * leadingWorkers {
		cold = append(cold, fmt.Sprint("cold", i))
	}
	testNode(t, Config{}, func(f *fixture) {
		f.readLists("t")
		f.wait(time.Second)
		f.origin.mu.Lock()
		f.origin.delay = time.Minute
		f.origin.mu.Unlock()
		for _, tenant := range cold {
			f.read(tenant, "user", "a")
		}
		f.origin.takeLists()
		f.wait(11 * time.Second)
		if lists := f.takeListNames(); !slices.Contains(lists, "t/role") {
			f.Errorf("read only %v", lists)
		}
	}, withSlowLists)
}

func TestOnlyItsSizeMakesAListTooLarge(t *testing.T) {
	for want, err := range map[string]error{
		`"list is too large"`:   &cache.FaultError{Reason: "oversized", Err: errors.New("1,001 pages")},
		`"list takes too long"`: &cache.FaultError{Reason: "timeout", Err: errors.New("no answer")},
	} {
		var log strings.Builder
		cfg := withBalances()
		cfg.Preload = nil
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		testNode(t, cfg, func(f *fixture) {
			f.origin.fail(err, "balance")
			f.read("acme", "cost", "a")
			f.wait(time.Minute)
		})
		if strings.Count(log.String(), `msg="list `) != 1 || !strings.Contains(log.String(), want) {
			t.Errorf("want %s, got:\n%s", want, &log)
		}
	}
}
