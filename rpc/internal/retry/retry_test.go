package retry

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestBudgetCountsOnlyWaste(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget()
		for range 10 * burst {
			b.Allows()
		}
		wasteAll := func() (n int) {
			for ; b.Allows(); n++ {
				b.Waste()
			}
			return n
		}
		if got := wasteAll(); got != burst {
			t.Errorf("%d retries at once, want %d", got, burst)
		}
		time.Sleep(time.Second)
		if got := wasteAll(); got != perSecond {
			t.Errorf("%d retries after a second, want %d", got, perSecond)
		}
	})
}

func TestRetryEndsBeforeTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got := Within(t.Context(), time.Second); got != time.Second {
			t.Errorf("without a deadline: %v", got)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if got := Within(ctx, time.Second); got != 75*time.Millisecond {
			t.Errorf("with 100 ms left: %v", got)
		}
	})
}
