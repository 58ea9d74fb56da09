package shard

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/subscriber"
)

// In a cluster, an event can overtake one that another server acknowledged earlier.
func TestCurrentReadTakesAnUnconfirmedEventOnlyInOrder(t *testing.T) {
	for unordered, want := range map[bool]cache.State{false: cache.Provisional, true: cache.Fresh} {
		testNode(t, Config{}, func(f *fixture) {
			f.bus.setStatus(subscriber.ConnStatus{Live: true, Since: time.Now(), Unordered: unordered})
			f.readLists("t")
			f.waitProven(20)
			f.origin.setValue("2")
			f.event("t", "role", "a", "2")
			a, err := f.node.Read(f.Context(), "t", "role", "a", cache.ReadOptions{Current: time.Now()})
			if err != nil || string(a.Value) != "2" || a.State != want {
				f.Errorf("unordered %v: got %s %s, %v, want %s", unordered, a.Value, a.State, err, want)
			}
		})
	}
}
