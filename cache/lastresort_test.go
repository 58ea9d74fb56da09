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
