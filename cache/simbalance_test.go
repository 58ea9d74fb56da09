package cache

import (
	"context"
	"fmt"
	"time"

	"pgregory.net/rapid"
)

// neglectBalance ends a history with events of a balance that nobody asks for. They cost no read.
// The last one is a replay, which must grant nothing, even in an outage.
func (n *simNode) neglectBalance() {
	h := n.items[2]
	if !h.kind.Debited || !h.kind.IsInput || n.distant.isCached {
		return
	}
	before := n.origin.count(h.kind.Name, h.key)
	for range rapid.IntRange(1, 3).Draw(n.r, "unused commits") {
		n.commitTo(h)
	}
	time.Sleep(45 * time.Second) // sleep: until the latest event has arrived

	const replayed = "1000000" // above each commit
	replay := Change{Kind: h.kind, Key: h.key, Effect: Set, Value: []byte(replayed)}
	n.publish(h, len(h.commits)-1, replay, make([]time.Duration, len(n.nodes())))
	pauses := []time.Duration{4300 * time.Millisecond, 8 * time.Second, time.Minute}
	time.Sleep(rapid.SampledFrom(pauses).Draw(n.r, "first caller")) // sleep: beyond the limit
	if reads := n.origin.count(h.kind.Name, h.key) - before; reads > 0 {
		n.r.Fatalf("an unused balance cost %d reads", reads)
	}

	n.origin.fail(errOpenBreaker)
	for _, node := range n.nodes() {
		node.cache.SetGrace(time.Hour)
		for range 3 {
			a, err := node.tenant.Read(context.Background(), node.inUse(h.kind), h.key, onBothSides)
			if err == nil && fmt.Sprint(amountOf(&a)) == replayed {
				n.r.Fatalf("a replayed balance counts: %+v", a)
			}
		}
	}
}
