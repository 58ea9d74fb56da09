package realtime

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache/realtime/realtimetest"
)

func TestOnlyAJumpAheadIsSleep(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct{ jump, step, slept time.Duration }{
		"no jump":            {},
		"an interrupted Now": {jump: minStep - 1},
		"a short sleep":      {time.Second, time.Second, time.Second},
		"a night":            {8 * time.Hour, 8 * time.Hour, 8 * time.Hour},
		"a clock set back":   {-time.Hour, -time.Hour, 0},
	} {
		from := realtimetest.BeforeSleep(now.Add(-time.Second), c.jump)
		if step, slept := Step(from, now), Slept(from, now); step != c.step || slept != c.slept {
			t.Errorf("%s: got a step of %v and a sleep of %v", name, step, slept)
		}
		if got := Since(from); got < c.slept {
			t.Errorf("%s: only %v have passed", name, got)
		}
	}
}

func TestZeroTimeIsLongAgo(t *testing.T) {
	if got := Since(time.Time{}); got != time.Since(time.Time{}) {
		t.Errorf("got %v", got)
	}
}

func TestFakeTimePassesExactly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		time.Sleep(time.Hour)
		if got := Since(start); got != time.Hour {
			t.Errorf("got %v", got)
		}
	})
}
