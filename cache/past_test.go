package cache

import (
	"testing"
	"time"
)

// breakBus loses the connection, and subscribes again before the next proof.
func (f *fixture) breakBus() {
	f.bus.Doubt()
	f.tenant.BeginGeneration()
}

func TestMaxStaleCountsFromTheFirstDoubt(t *testing.T) {
	loseBus := func(f *fixture) { f.bus.Doubt() }
	doubtTenant := func(f *fixture) { f.tenant.Doubt() }
	for name, doubt := range map[string]func(*fixture){
		"an overflow": loseBus, "a gap": doubtTenant, "a break": (*fixture).breakBus,
		"many breaks": func(f *fixture) {
			for range 100 {
				f.breakBus()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCosts(t, 1, nil, func(f *fixture) {
				f.withoutLag()
				f.load()
				f.prove(10 * time.Minute)
				f.origin.fail(errOutage)
				doubt(f)
				f.prove(4 * time.Minute)
				doubt(f)
				f.want(f.cost, "0", "1 stale origin")
				f.prove(2 * time.Minute)
				f.want(f.cost, "0", "*cache.UnavailableError")
			})
		})
	}
}

func TestSecondBreakRevivesNoValue(t *testing.T) {
	withCosts(t, 1, nil, func(f *fixture) {
		f.withoutLag()
		f.bus.Doubt()
		f.load() // while the bus is down
		f.origin.fail(errOutage)
		f.tenant.BeginGeneration()
		f.prove(10 * time.Minute)
		f.bus.Doubt()
		f.want(f.cost, "0", "*cache.UnavailableError")
	})
}

func TestNoProofCoversATenantWithoutChannels(t *testing.T) {
	withCosts(t, 1, nil, func(f *fixture) {
		f.withoutLag()
		f.tenant = f.cache.NewTenant("denied", f.bus)
		f.want(f.cost, "0", "1 fresh origin")
		f.origin.fail(errOutage)
		f.prove(10 * time.Minute)
		f.want(f.cost, "0", "*cache.UnavailableError")
	})
}
