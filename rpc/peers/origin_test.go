package peers

import (
	"context"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// originTimeout is the time after which a node gives up on an unresponsive origin.
const originTimeout = 2 * time.Second

// originUnreachable defers reads from memory. Other reads fail after originTimeout.
func originUnreachable(
	ctx context.Context, req *tenantryv1.PeerServiceGetRequest,
) *tenantryv1.PeerResult {
	if req.GetNoWait() {
		return deferredResult()
	}
	sleep(ctx, originTimeout)
	return errorResult(connect.CodeUnavailable)
}

// originCalls counts the calls since the last time that needed the origin.
func (n *fakeNode) originCalls() (count int) {
	for _, call := range n.takeCalls() {
		if !call.GetNoWait() {
			count++
		}
	}
	return count
}

func TestGetAsksNextOwnerIfOriginIsUnreachable(t *testing.T) {
	for name, test := range map[string]struct {
		second func(*fakeNode)
		want   string
		within time.Duration
	}{
		"second has it in memory": {
			func(n *fakeNode) { n.alwaysAnswer(valueResult("o2")) }, "o2", maxOriginHedge + 2*transit,
		},
		"second reads the origin": {
			func(n *fakeNode) { n.answerWith(originValue("o2", 100*time.Millisecond)) }, "o2",
			maxOriginHedge + 100*time.Millisecond + 3*transit,
		},
		"second knows that it does not exist": {
			func(n *fakeNode) { n.alwaysAnswer(errorResult(connect.CodeNotFound)) }, "not_found from o2",
			maxOriginHedge + 2*transit,
		},
		"second is down": {
			func(n *fakeNode) { n.Kill() }, "o3", maxOriginHedge + 2*transit,
		},
		"second is unavailable": {
			func(n *fakeNode) { n.alwaysAnswer(errorResult(connect.CodeUnavailable)) }, "o3",
			maxOriginHedge + 3*transit,
		},
		"second cannot reach the origin": {
			func(n *fakeNode) { n.answerWith(originUnreachable) }, "o3", 2*maxOriginHedge + 3*transit,
		},
		"second is frozen": {
			func(n *fakeNode) { n.Freeze() }, "o3", maxOriginHedge + minPatience + 2*transit,
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(_ *testing.T, c *cluster) {
				c.warmUp()
				c.nodes[0].answerWith(originUnreachable)
				test.second(c.nodes[1])
				c.wantAnswer(test.want, test.within)
			})
		})
	}
}

func TestGetWaitsForSlowOriginIfNextOwnerFails(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.warmUp()
		c.nodes[0].answerWith(originValue("o1", time.Second))
		c.nodes[1].alwaysAnswer(errorResult(connect.CodeUnavailable))
		c.wantAnswer("o1", time.Second+2*transit)
		if n := len(c.nodes[1].takeCalls()); n != 1 {
			t.Errorf("%d calls to the second owner", n)
		}
	})
}

func TestGetFailsIfNoOwnerReachesOrigin(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.warmUp()
		c.nodes[0].answerWith(originUnreachable)
		c.nodes[1].answerWith(originUnreachable)
		start := time.Now()
		c.wantAnswer("unavailable from o1", originTimeout+maxOriginHedge+4*transit)
		if took := time.Since(start); took < originTimeout+minOriginHedge {
			t.Errorf("gave up after %v, before the second owner could answer", took)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if got := c.get(ctx); got != context.DeadlineExceeded.Error() {
			t.Error(got)
		}
		if n := c.nodes[1].originCalls(); n != 2 {
			t.Errorf("%d calls to the second owner needed the origin", n)
		}
	})
}

// With an empty budget, the second owner gets the read when the budget allows it or when the
// first owner gives up.
func TestHedgeBudgetLimitsOriginReads(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.nodes[0].answerWith(originUnreachable)
		c.wantAnswer("o2", originTimeout+3*transit)
		start := time.Now()
		time.AfterFunc(time.Second, func() { c.budget.saved.Store(hedgeCost) })
		c.wantAnswer("o2", time.Second+minOriginHedge+2*transit)
		if took := time.Since(start); took < time.Second {
			t.Errorf("hedged after %v, with an empty budget", took)
		}
		c.nodes[1].takeCalls()
		c.nodes[1].answerWith(originValue("o2", 10*time.Millisecond))
		const reads, saved = 300, 2
		c.budget.saved.Store(saved * hedgeCost)
		var reading sync.WaitGroup
		start = time.Now()
		for range reads {
			reading.Go(func() { c.wantAnswer("o2", originTimeout+20*time.Millisecond) })
		}
		time.Sleep(originTimeout - 100*time.Millisecond)
		if n := c.nodes[1].originCalls(); n != saved+reads/hedgeCost {
			t.Errorf("%d hedges of %d reads after %v", n, reads, time.Since(start))
		}
		reading.Wait()
	})
}
