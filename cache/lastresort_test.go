package cache

import (
	"errors"
	"testing"
	"time"
)

func TestLastResortSaysWhatTheNodeHasHeard(t *testing.T) {
	withGrace(t, func(f *fixture) {
		decision := ReadOptions{Decision: true}
		a, err := f.tenant.LastResort(f.cost, "0", decision)
		if err != nil || a.State != Provisional || !a.StandsIn || a.Silence != 10*time.Second {
			f.Errorf("10 s after the last proof: %+v, %v", a, err)
		}

		f.origin.fail(&FaultError{Reason: "connect", Err: errors.New("no")})
		f.invalidate(f.cost, "0", 0)
		for _, want := range []time.Duration{0, 5 * time.Minute} {
			time.Sleep(want)
			_, err = f.tenant.LastResort(f.cost, "0", decision)
			e, ok := errors.AsType[*UnavailableError](err)
			if !ok || !e.KnowsChange || e.ChangeAge != want {
				f.Errorf("%v after an event: %#v", want, err)
			}
		}
	})
}

// A node that joins during an outage must not end the grace of the other owner.
func TestUnverifiedImportIsNoChange(t *testing.T) {
	withRelayedCosts(t, Critical, func(f *fixture) {
		f.origin.fail(errOutage)
		f.tenant.DoubtKinds([]*Kind{f.cost})
		time.Sleep(10 * time.Second)
		joined := f.join()
		joined.takeOver(f)
		_, err := joined.tenant.LastResort(f.cost, "0", ReadOptions{Decision: true})
		if e, ok := errors.AsType[*UnavailableError](err); !ok || e.KnowsChange {
			f.Errorf("got %#v", err)
		}
	})
}
