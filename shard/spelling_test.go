package shard

import (
	"context"
	"strings"
	"testing"
	"time"
)

// A node with exact names tells a node that folds about its tenants.
func TestOnlyOwnSpellingIsActivated(t *testing.T) {
	runCluster(t, 1, Config{}, func(c *testCluster) {
		exact := c.nodes[0]
		c.wait(time.Second)
		exact.read("Acme", "cost", "a")
		exact.read("other", "cost", "a")
		lower := c.add(newPeer(2), Config{FoldTenant: strings.ToLower})
		ctx, cancel := context.WithCancel(c.Context())
		stopped := lower.start(ctx)
		defer func() {
			cancel()
			<-stopped
			lower.checkEmpty()
			c.nodes = c.nodes[:1] // runCluster waits only for its own nodes
		}()
		c.setNotReady(lower)
		c.wait(time.Second)
		lower.node.Warm(ctx, 10*time.Second)
		lower.wantState("other", Live)
		lower.wantState("Acme", Cold)

		c.setNotReady() // the other owner announces its tenants
		c.wait(time.Second)
		lower.wantState("Acme", Cold)

		c.startLeave(exact)
		c.waitFor(releaseTimeout/2, "the node has handed over", exact.node.Drained)
		lower.wantState("Acme", Cold)
	})
}
