package cache

import (
	"testing"
	"testing/synctest"
	"time"
)

// withRelayedCosts runs a test with costs from an outbox. The node has just read the cost "0", and
// the absence of "none".
func withRelayedCosts(t *testing.T, class Class, test func(f *fixture)) {
	t.Helper()
	relay := func(c *Config) {
		c.Kinds[0].Class = class
		c.Kinds[0].Listed = class == Critical
		c.Kinds[0].Relayed = true
		c.Kinds[0].NoLag = true
	}
	withCosts(t, 1, relay, func(f *fixture) {
		f.wantItem(f.cost, "0", "1 fresh origin")
		f.wantItem(f.cost, "none", "absent fresh origin")
		test(f)
	})
}

func (f *fixture) changeCosts() { f.tenant.KindsChanged([]*Kind{f.cost}) }

func TestValueThatTheOutboxDeclaredOldIsNeverServed(t *testing.T) {
	changes := map[string]func(f *fixture){
		"two rows": func(f *fixture) {
			f.invalidate(f.cost, "0", 0)
			f.invalidate(f.cost, "none", 0)
		},
		"many rows": (*fixture).changeCosts,
	}
	reads := map[string]func(f *fixture){
		"a slow origin": func(f *fixture) {
			f.origin.delay(time.Second)
			f.want(f.cost, "0", "2 fresh origin")
			f.want(f.cost, "0", "2 fresh memory")
		},
		"a failed origin": func(f *fixture) {
			f.origin.fail(errOutage)
			for range 2 { // within the bound, and after it
				f.want(f.cost, "0", noSubstitute)
				f.want(f.cost, "none", noSubstitute)
				f.wantWith(f.cost, "0", deciding, noSubstitute)
				time.Sleep(10 * time.Second)
			}
		},
		"a handoff": func(f *fixture) {
			f.origin.fail(errOutage)
			joined := f.join()
			joined.takeOver(f)
			joined.want(f.cost, "0", noSubstitute)
			joined.want(f.cost, "none", noSubstitute)
		},
		"a new value, and then a doubt": func(f *fixture) {
			f.want(f.cost, "0", "2 fresh origin")
			f.tenant.DoubtKinds([]*Kind{f.cost})
			f.origin.fail(errOutage)
			f.want(f.cost, "0", "2 fresh memory")
			time.Sleep(10 * time.Second)
			f.want(f.cost, "0", "2 stale origin")
		},
	}
	for className, class := range map[string]Class{"critical": Critical, "reference": Reference} {
		for changeName, change := range changes {
			for readName, read := range reads {
				t.Run(className+"/"+changeName+"/"+readName, func(t *testing.T) {
					withRelayedCosts(t, class, func(f *fixture) {
						f.origin.put("cost", "0", doc("2", 0))
						change(f)
						read(f)
					})
				})
			}
		}
	}
}

func TestReadJoinsNoFlightFromBeforeAChangeOfItsKind(t *testing.T) {
	withRelayedCosts(t, Reference, func(f *fixture) {
		f.origin.put("cost", "new", doc("1", 0))
		f.origin.delay(time.Second)
		go func() { _, _ = f.read(f.cost, "new", ReadOptions{}) }()
		synctest.Wait()
		f.origin.put("cost", "new", doc("2", 0))
		f.changeCosts()
		f.want(f.cost, "new", "2 fresh origin")
	})
}

func TestChangedKindListsNoOldKeys(t *testing.T) {
	withRelayedCosts(t, Critical, func(f *fixture) {
		f.load()
		if _, _, ok := f.tenant.Keys(f.cost, 0, 10); !ok {
			f.Fatal("got no keys before the change")
		}
		f.changeCosts()
		if keys, _, ok := f.tenant.Keys(f.cost, 0, 10); ok {
			f.Errorf("got the keys %q", keys)
		}
	})
}

func TestUnverifiedImportOfARelayedKindIsNotStale(t *testing.T) {
	for _, before := range []func(*Tenant, []*Kind){(*Tenant).DoubtKinds, (*Tenant).KindsChanged} {
		withRelayedCosts(t, Reference, func(f *fixture) {
			f.origin.fail(errOutage)
			before(f.tenant, []*Kind{f.cost})
			time.Sleep(10 * time.Second)
			joined := f.join()
			joined.takeOver(f)
			joined.want(f.cost, "0", noSubstitute)
		})
	}
}

func TestStaleAnswerOfAnotherNode(t *testing.T) {
	withRelayedCosts(t, Reference, func(f *fixture) {
		wantOld := func(k *Kind, key string, age time.Duration, want bool) {
			f.Helper()
			if got := f.tenant.IsKnownOld(k, key, Answer{State: Stale, Age: age}); got != want {
				f.Errorf("%s %s from %v ago is old: %v, want %v", k.Name, key, age, got, want)
			}
		}
		f.tenant.DoubtKinds([]*Kind{f.cost})
		wantOld(f.cost, "0", time.Minute, false)
		wantOld(f.cost, "unread", time.Minute, false)

		f.invalidate(f.cost, "0", 0)
		f.invalidate(f.cost, "unread", 0)
		wantOld(f.cost, "0", time.Minute, true)
		wantOld(f.cost, "unread", time.Minute, true)

		f.changeCosts()
		time.Sleep(10 * time.Second)
		wantOld(f.cost, "other", time.Minute, true)
		wantOld(f.cost, "unread", time.Second, false)

		f.want(f.user, "ann", "absent fresh origin")
		f.invalidate(f.user, "ann", 0)
		wantOld(f.user, "ann", time.Minute, false) // it has no outbox
	})
}
