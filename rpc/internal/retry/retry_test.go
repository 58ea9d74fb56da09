package retry

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// However many nodes answer, the caller ends with the best answer that the first outcome permits.
func TestRetriesEndWithTheBestPermittedAnswer(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		first := OfError(&tenantryv1.Knowledge{OfChange: rapid.Bool().Draw(t, "knows a change")})
		held := first
		want := Failed
		for _, n := range rapid.SliceOf(rapid.Int32Range(-1, 5)).Draw(t, "others") {
			other := OfAnswer(tenantryv1.Freshness_State(n), false, false)
			if held.YieldsTo(other) {
				held = other
			}
			if other.Grade == Fresh || !first.NeedsFresh {
				want = max(want, other.Grade)
			}
		}
		if held.Grade != want {
			t.Fatalf("got %v, want %v", held.Grade, want)
		}
	})
}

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
