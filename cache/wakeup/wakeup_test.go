package wakeup

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestPokesArriveAsOne(t *testing.T) {
	c := make(chan struct{}, 1)
	Poke(c)
	Poke(c)
	if len(c) != 1 {
		t.Errorf("%d pokes are waiting", len(c))
	}
}

func TestSleepEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		start := time.Now()
		if err := Sleep(ctx, time.Second); err != nil || time.Since(start) != time.Second {
			t.Errorf("a short sleep returns %v after %v", err, time.Since(start))
		}
		err := Sleep(ctx, time.Hour)
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != 3*time.Second {
			t.Errorf("a long sleep returns %v after %v", err, time.Since(start))
		}
	})
}
