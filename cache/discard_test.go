package cache

import (
	"testing"
	"time"
)

func TestDiscardKind(t *testing.T) {
	inBubble(t, nil, func(f *fixture) {
		f.origin.put("cost", "a", doc("1", 5))
		f.origin.put("user", "u", doc("1", 5))
		f.load()
		f.want(f.user, "u", "1 fresh origin")
		_, at, _, _ := f.tenant.Changes(Position{}, 0)
		f.origin.put("cost", "a", doc("2", 3))
		f.origin.put("cost", "b", doc("3", 1))

		f.origin.delay(time.Second)
		f.tenant.DiscardKind(f.cost)
		f.wantPeek(f.cost, "a", "nothing")
		f.wantPeek(f.cost, "b", "nothing")
		f.wantPeek(f.user, "u", "1 fresh memory")
		if _, _, loss, _ := f.tenant.Changes(at, 10); loss == LossNone {
			f.Error("watches get no reset")
		}
		f.pass(2 * time.Second)
		f.want(f.cost, "a", "2 fresh memory")
		f.want(f.cost, "b", "3 fresh memory")
		f.want(f.cost, "c", "absent fresh memory")
	})
}

func TestDiscardKeepsTheClaimOfAnEvent(t *testing.T) {
	inBubble(t, func(c *Config) { c.MaxLag = 10 * time.Second }, func(f *fixture) {
		f.origin.put("cost", "a", doc("1", 5))
		f.load()
		f.set("a", "2", 6)
		f.tenant.Discard(f.cost, "a")
		f.want(f.cost, "a", "1 stale origin")
	})
}
