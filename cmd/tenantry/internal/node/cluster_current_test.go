package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/client"
)

func withCredits(cfg *config.Config) { cfg.Kinds.File = "testdata/credits-kinds.yaml" }

func confirmingNoes(cfg *config.Config) { cfg.Decisions.ConfirmNo = true }

// withPayer runs a test once all owners have the tenant "t", and the origin is idle.
func withPayer(t *testing.T, size int, test func(c *testCluster), options ...Option) {
	t.Helper()
	inBubble(t, size, func(c *testCluster) {
		c.readAll("warming", c.serving(), []string{"t"}, "credit-config", "credit-balance")
		c.awaitSecondReads()
		c.bus.delay.Store(int64(30 * time.Millisecond)) // so that a request overtakes an event
		time.Sleep(10 * time.Millisecond)
		test(c)
		c.bus.delay.Store(0)
	}, append([]Option{withCredits, WithoutAudits}, options...)...)
}

// pay adds a credit, publishes that, and returns the balance. Payments take turns, because an event
// that comes out of order causes reads of the origin.
func (c *testCluster) pay() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	balance := c.origin.change("t")
	c.bus.announce("t", balance)
	return balance
}

// wantCredits asks whether the user can afford some credits, and returns how long that took.
func (c *testCluster) wantCredits(from *client.Client, credits uint64, want bool) time.Duration {
	c.Helper()
	began := time.Now()
	a, err := from.WithQuantity(fmt.Sprint(credits)).CheckCredits(c.Context(), "t", "a", "a")
	if err != nil || a.CanAfford != want {
		c.Errorf("%d credits: got %+v, %v, want %t", credits, a, err, want)
	}
	return time.Since(began)
}

// wantNoExtraReads runs a part of a test that may read the origin only once for each payment.
func (c *testCluster) wantNoExtraReads(part func()) {
	c.Helper()
	extraReads := func() int {
		c.origin.mu.Lock()
		defer c.origin.mu.Unlock()
		return c.origin.reads - len(c.origin.replaced["t"])
	}
	before := extraReads()
	part()
	if reads := extraReads() - before; reads > 0 {
		c.Errorf("%d more reads of the origin than payments", reads)
	}
}

func TestCurrentShowsTheLastEvent(t *testing.T) {
	withPayer(t, 3, func(c *testCluster) {
		c.wantNoExtraReads(func() {
			for _, n := range c.serving() {
				c.wantCredits(n.client, c.pay(), false)
				c.wantCredits(n.client.WithCurrent(), c.pay(), true)
			}
		})
	})
}

func TestCurrentWithoutAProof(t *testing.T) {
	withPayer(t, 3, func(c *testCluster) {
		for _, n := range c.serving() { // the kind has no events
			want := c.pay()
			e, err := n.client.WithCurrent().Get(c.Context(), "t", "silent", "a")
			if err != nil || e.Freshness.GetVersion() != want {
				c.Errorf("got %+v, %v, want version %d", e, err, want)
			}
		}
		time.Sleep(time.Second)
		c.bus.delay.Store(int64(900 * time.Millisecond))
		time.Sleep(100 * time.Millisecond)
		for _, n := range c.serving() {
			c.wantCredits(n.client.WithCurrent(), c.pay(), true)
		}
		for _, n := range c.serving() { // the other owner may still hold an older value
			c.bus.refuse(n)
			c.wantCredits(n.client.WithCurrent(), c.pay(), true)
		}
	})
}

func TestCurrentReadsShareProofs(t *testing.T) {
	withPayer(t, 1, func(c *testCluster) {
		c.bus.delay.Store(0)
		before, end := c.bus.pings.Load(), time.Now().Add(2*time.Second)
		c.wantNoExtraReads(func() {
			var callers sync.WaitGroup
			for range 8 {
				callers.Go(func() {
					for time.Now().Before(end) {
						c.wantCredits(c.serving()[0].client.WithCurrent(), c.pay(), true)
					}
				})
			}
			callers.Wait()
		})
		if proofs := c.bus.pings.Load() - before; proofs > 2*25+10+5 {
			c.Errorf("%d proofs in 2 s, want 25 a second, a burst of 10, and the heartbeats", proofs)
		}
	})
}

// A request waits once, however many entries it reads.
func TestCurrentBatchWaitsOnce(t *testing.T) {
	withPayer(t, 1, func(c *testCluster) {
		c.bus.delay.Store(int64(600 * time.Millisecond))
		items, began := make([]client.Item, 200), time.Now()
		for i := range items {
			items[i] = client.Item{Kind: "credit-balance", Key: fmt.Sprint(i)}
		}
		_, err := c.serving()[0].client.WithCurrent().BatchGet(c.Context(), "t", items...)
		if took := time.Since(began); err != nil || took > 1200*time.Millisecond {
			c.Errorf("took %v: %v", took, err)
		}
	})
}

func TestPaymentsWorkBehindSlowFences(t *testing.T) {
	withPayer(t, 1, func(c *testCluster) {
		c.bus.delay.Store(int64(150 * time.Millisecond))
		var callers sync.WaitGroup
		for range 100 {
			time.Sleep(20 * time.Millisecond)
			callers.Go(func() { c.wantCredits(c.serving()[0].client, c.pay(), true) })
		}
		callers.Wait()
	}, confirmingNoes)
}

func TestPaymentWorksAtOnce(t *testing.T) {
	withPayer(t, 3, func(c *testCluster) {
		c.wantNoExtraReads(func() {
			for _, n := range c.serving() {
				c.wantCredits(n.client, c.pay(), true)
				c.wantCredits(n.client, 1000, false)
				if took := c.wantCredits(n.client, 1, true); took > 20*time.Millisecond {
					c.Errorf("a yes took %v", took)
				}
			}
		})
	}, confirmingNoes)
}

func TestFirstNoStandsWithoutAProof(t *testing.T) {
	withPayer(t, 1, func(c *testCluster) {
		from := c.serving()[0].client
		c.bus.delay.Store(int64(900 * time.Millisecond))
		time.Sleep(100 * time.Millisecond)
		c.wantNoExtraReads(func() {
			c.wantCredits(from, 1000, false)
			ctx, cancel := context.WithTimeout(c.Context(), 50*time.Millisecond)
			defer cancel()
			if a, err := from.WithQuantity("1000").CheckCredits(ctx, "t", "a", "a"); err != nil {
				c.Errorf("with a short deadline: got %+v, %v", a, err)
			}
		})

		c.bus.refuse(c.serving()[0])
		time.Sleep(5 * time.Second)
		c.wantCredits(from, 1000, false)
		time.Sleep(time.Second)
		c.wantNoExtraReads(func() { c.wantCredits(from, 1000, false) })
	}, confirmingNoes)
}

func TestFirstNoStandsWithoutTheOrigin(t *testing.T) {
	withPayer(t, 1, func(c *testCluster) {
		c.origin.setDown(true)
		c.bus.publish("t", "prices", `{"data":{"key":"a"}}`)
		c.wantCredits(c.serving()[0].client, 1000, false)
	}, confirmingNoes)
}

func TestNoFromADisputeIsNotTriedAgain(t *testing.T) {
	withPayer(t, 1, func(c *testCluster) {
		c.bus.publish("t", "changes", `{"data":{"key":"a","value":7}}`)
		limit := defaults.Origin.Timeout + 100*time.Millisecond // one wait for agreement
		time.Sleep(time.Second)
		if took := c.wantCredits(c.serving()[0].client, 5, false); took > limit {
			c.Errorf("the no took %v", took)
		}
	}, confirmingNoes)
}
