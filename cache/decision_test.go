package cache

import (
	"testing"
	"time"
)

var deciding = ReadOptions{Decision: true}

func TestDecisionWaitsForSlowOrigin(t *testing.T) {
	inBubble(t, func(c *Config) { c.SoftTimeout = 200 * time.Millisecond }, func(f *fixture) {
		f.withoutLag()
		f.origin.put("user", "u", doc("100", 0))
		f.want(f.user, "u", "100 fresh origin")
		f.origin.put("user", "u", doc("0", 0))
		f.origin.delay(time.Second)
		f.prove(6 * time.Minute)
		f.want(f.user, "u", "100 stale origin")
		f.wantWith(f.user, "u", deciding, "0 fresh origin")
	})
}

func TestDecisionWhileOriginIsDown(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.withoutLag()
		for _, key := range []string{"spent", "idle"} {
			f.origin.put("user", key, doc("100", 0))
			f.want(f.user, key, "100 fresh origin")
		}
		f.origin.fail(errDown)
		f.invalidate(f.user, "spent", 0)
		f.want(f.user, "spent", "100 stale origin")
		f.wantWith(f.user, "spent", deciding, "*cache.UnavailableError")

		f.prove(f.user.TTL + time.Minute)
		f.wantWith(f.user, "idle", deciding, "100 stale origin")
		f.prove(f.cost.MaxStale)
		f.wantWith(f.user, "idle", deciding, "*cache.UnavailableError")
		f.want(f.user, "idle", "100 stale origin")

		f.origin.fail(&FaultError{Reason: "open", Err: errDown}) // nobody waits
		f.want(f.user, "idle", "100 stale memory")
	})
}
