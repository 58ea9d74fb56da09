package cache

import (
	"testing"
	"time"
)

// The first caller has started a check that is long overdue, and the origin is slow.
func TestDebitDuringALateCheckCountsAtOnce(t *testing.T) {
	for _, firstCall := range []time.Duration{4 * time.Second, time.Minute} {
		t.Run("first caller after "+firstCall.String(), func(t *testing.T) {
			withBalance(t, func(f *fixture) {
				f.origin.put("user", "u", doc("100", 0))
				f.setBalance("100", 0)
				f.prove(firstCall)
				f.origin.delay(3 * time.Second)
				go func() { _, _ = f.read(f.user, "u", onBothSides) }()
				f.prove(100 * time.Millisecond)
				f.setBalance("0", 0)
				f.prove(time.Second)
				f.wantPeek(f.user, "u", "0 provisional event")
				f.prove(time.Minute)
			})
		})
	}
}

// The top-up was rolled back. Only the check that the lower event has caused would show that.
func TestBalanceWithADeferredRecheckLapses(t *testing.T) {
	withBalance(t, func(f *fixture) {
		f.cache.SetGrace(time.Hour)
		f.want(f.user, "u", "0 fresh origin")
		f.setBalance("100", 8)
		f.prove(time.Minute)
		f.setBalance("0", 7)
		f.prove(time.Minute)
		f.origin.fail(errOutage)
		f.wantNoBalance()
	})
}
