package peers

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"pgregory.net/rapid"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/shard"
)

func TestFrozenOwnerIsSkipped(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.warmUp()
		c.nodes[0].Freeze()
		start := time.Now()
		c.wantAnswer("o2", 10*transit) // by a hedge
		for time.Since(start) < minPatience {
			c.wantAnswer("o2", minPatience+transit) // the hedge budget may be empty
		}
		c.nodes[0].Requests()
		for range 100 {
			c.wantAnswer("o2", transit) // the first owner is known to be late
		}
		if requests := c.nodes[0].Requests(); len(requests) > 1 { // a ping
			t.Error(requests)
		}
		c.nodes[0].Work(transit)
		time.Sleep(pingInterval + transit)
		c.wantAnswer("o1", transit)
	})
}

func TestFrozenOwnerDelaysOneReadWithoutHedgeBudget(t *testing.T) {
	inBubble(t, 2, func(_ *testing.T, c *cluster) {
		c.nodes[0].Freeze()
		c.wantAnswer("o2", minPatience+transit)
		c.wantAnswer("o2", transit)
	})
}

func TestBusyOwnerStaysUp(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.warmUp()
		for _, took := range []time.Duration{550 * time.Millisecond, 1100 * time.Millisecond} {
			c.nodes[0].Work(took)
			c.wantAnswer("o1", took)
		}
	})
}

// The link gets slower step by step, so the owner is never silent for long.
func TestOwnerBehindSlowLinkIsDownUntilItIsQuickAgain(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.warmUp()
		var reads sync.WaitGroup
		for took := minPatience; took <= maxPatience; took += 10 * time.Millisecond {
			c.nodes[0].Work(took)
			reads.Go(func() { _, _ = c.Get(t.Context(), c.owners, newRead()) })
			time.Sleep(maxHedge)
		}
		reads.Wait()
		for range 50 {
			c.wantAnswer(ErrNoOwner.Error(), 0)
			time.Sleep(maxHedge)
		}
		c.nodes[0].Work(transit)
		time.Sleep(maxPatience + 2*pingInterval)
		for range 10 {
			c.wantAnswer("o1", transit)
		}
	})
}

func TestStarvedNodeWaitsLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) {
			cfg.CPUWait = func() time.Duration { return 90 * time.Millisecond }
		})
		defer c.stop()
		c.warmUp()
		c.nodes[0].Work(2 * time.Second)
		c.wantAnswer("o1", 2*time.Second)
		c.nodes[0].Freeze()
		c.wantAnswer(ErrNoOwner.Error(), callTimeout)
		c.wantAnswer(ErrNoOwner.Error(), 0)
	})
}

func TestSlowCallCancelsNoOthers(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		var calls sync.WaitGroup
		defer calls.Wait()
		c.nodes[0].answerWith(originValue("origin", 2*callTimeout))
		calls.Go(func() { c.wantAnswer("origin", 2*callTimeout+2*transit) })
		time.Sleep(10 * transit)
		c.nodes[0].answerWith(slowValue(time.Hour))
		calls.Go(func() { c.wantAnswer(ErrNoOwner.Error(), callTimeout) })
		time.Sleep(10 * transit)
		c.nodes[0].alwaysAnswer(valueResult("o1"))
		for range 50 {
			c.wantAnswer("o1", maxHedge)
			time.Sleep(callTimeout / 30)
		}
	})
}

// slowValue answers each read after the given time.
func slowValue(took time.Duration) answerFunc {
	return func(ctx context.Context, _ *tenantryv1.PeerServiceGetRequest) *tenantryv1.PeerResult {
		sleep(ctx, took)
		return valueResult("slow")
	}
}

// All owners become slow at once, as in a peak. They answer each read, and get hardly more of them.
func TestSlowOwnersGetNoMoreReads(t *testing.T) {
	// One owner answers just before the reads of the other check whether to leave it.
	if err := readFromSlowOwners(t, minPatience+maxHedge, time.Millisecond); err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, func(rt *rapid.T) {
		took := time.Duration(rapid.IntRange(1, 590).Draw(rt, "milliseconds")) * time.Millisecond
		pause := time.Duration(rapid.IntRange(1, 20).Draw(rt, "pause")) * time.Millisecond
		if err := readFromSlowOwners(t, took, pause); err != nil {
			rt.Error(err)
		}
	})
}

func readFromSlowOwners(t *testing.T, took, pause time.Duration) error {
	t.Helper()
	const sent = 200
	var lost atomic.Int64
	var received int
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.warmUp()
		for _, node := range c.nodes {
			node.takeCalls()
			node.Work(took)
		}
		var reads sync.WaitGroup
		for i := range sent {
			owners := []shard.Peer{c.owners[i%2], c.owners[1-i%2]}
			reads.Go(func() {
				if _, err := c.Get(t.Context(), owners, newRead()); err != nil {
					lost.Add(1)
				}
			})
			time.Sleep(pause)
		}
		reads.Wait()
		time.Sleep(callTimeout)
		for _, call := range append(c.nodes[0].takeCalls(), c.nodes[1].takeCalls()...) {
			received += len(call.GetReads())
		}
	})
	if lost.Load() > 0 || received > sent*5/4 {
		return fmt.Errorf("of %d reads, %d were lost, and the owners got %d", sent, lost.Load(), received)
	}
	return nil
}

func TestUnusedNodesThatAreDownGetNoPings(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.nodes[0].Freeze()
		c.nodes[1].Kill()
		c.wantAnswer(ErrNoOwner.Error(), downFactor*minPatience)
		for range 100 {
			c.wantAnswer(ErrNoOwner.Error(), 0)
		}
		time.Sleep(time.Hour) // the peers are removed after peerIdleTimeout
		for _, node := range c.nodes {
			node.Requests()
		}
		time.Sleep(time.Hour)
		for _, node := range c.nodes {
			if n := len(node.Requests()); n != 0 {
				t.Errorf("%s got %d pings", node.peer.Name, n)
			}
			node.Work(transit)
		}
		c.wantAnswer("o1", transit)
	})
}

func TestPingsEndWithTheLastCall(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.warmUp()
		c.nodes[0].answerWith(originValue("slow", 2*time.Second))
		c.wantAnswer("slow", 3*time.Second)
		time.Sleep(time.Second)
		c.nodes[0].Requests()
		time.Sleep(time.Hour)
		if requests := c.nodes[0].Requests(); requests != nil {
			t.Error(requests)
		}
	})
}

func TestGetAsksNextOwnerIfOneFailsDuringOriginRead(t *testing.T) {
	for name, test := range map[string]struct {
		fail   func(*fakeNode)
		within time.Duration
	}{
		"dies":    {func(n *fakeNode) { n.Kill() }, 2 * transit},
		"freezes": {func(n *fakeNode) { n.Freeze() }, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 2, func(t *testing.T, c *cluster) {
				c.warmUp()
				c.nodes[0].answerWith(originValue("never", time.Hour))
				c.nodes[1].answerWith(originValue("o2", time.Second))
				start := time.Now()
				time.AfterFunc(3*time.Second, func() { test.fail(c.nodes[0]) })
				got := c.get(t.Context())
				took := time.Since(start) - 3*time.Second
				if got != "o2" || took > time.Second+test.within {
					t.Errorf("got %q %v after the failure", got, took)
				}
			})
		})
	}
}

func TestNodeStaysDownUntilItAnswersReads(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.warmUp()
		// The node responds to Activity, but not to Get.
		c.nodes[0].answerWith(func(
			ctx context.Context, _ *tenantryv1.PeerServiceGetRequest,
		) *tenantryv1.PeerResult {
			sleep(ctx, time.Hour)
			return valueResult("late")
		})
		c.budget.saved.Store(0)
		c.wantAnswer("o2", minPatience+2*transit)
		for range 1000 {
			c.wantAnswer("o2", transit)
			time.Sleep(9 * time.Millisecond)
		}
		c.nodes[0].alwaysAnswer(valueResult("o1"))
		time.Sleep(pingInterval + callTimeout + transit)
		c.wantAnswer("o1", transit)
		c.nodes[0].Requests()
		time.Sleep(time.Minute)
		if requests := c.nodes[0].Requests(); requests != nil {
			t.Errorf("the node still gets pings: %v", requests)
		}
	})
}

func TestQueuedReadsFailWhenNodeGoesDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(*Config) {})
		c.peer(&c.owners[0]).reads.maxCalls = 1
		defer c.stop()
		c.nodes[0].Freeze()
		start := time.Now()
		var reads sync.WaitGroup
		for range 10 {
			reads.Go(func() { _ = c.get(t.Context()) })
		}
		reads.Wait()
		if took := time.Since(start); took != downFactor*minPatience {
			t.Errorf("took %v, want one timeout for all reads", took)
		}
	})
}

func TestOnlyRepliesShowThatNodeIsUp(t *testing.T) {
	for code, want := range map[connect.Code]bool{
		connect.CodeUnauthenticated:   true,
		connect.CodeInvalidArgument:   true,
		connect.CodeResourceExhausted: true,
		connect.CodeUnavailable:       false,
		connect.CodeDeadlineExceeded:  false,
		connect.CodeInternal:          false,
	} {
		if isReply(connect.NewError(code, nil)) != want {
			t.Error(code)
		}
	}
	if isReply(errInvalidResponse) {
		t.Error("an invalid response counts as a reply")
	}
}

func TestHedgeDelayFollowsLatency(t *testing.T) {
	h := newHealth(newTasks(), nil, nil, nil, nil)
	if h.hedgeDelay() != maxHedge {
		t.Error("without samples", h.hedgeDelay())
	}
	for range 100 {
		h.recordCached(time.Microsecond)
	}
	if h.hedgeDelay() != minHedge {
		t.Error("fast node", h.hedgeDelay())
	}
	for i := range 100 {
		h.recordCached(20*time.Millisecond + time.Duration(i%2)*time.Millisecond)
	}
	if d := h.hedgeDelay(); d < 21*time.Millisecond || d > 25*time.Millisecond {
		t.Error("slow node", d)
	}
	h.recordCached(5 * maxHedge)
	if h.hedgeDelay() != maxHedge {
		t.Error("after a very slow answer", h.hedgeDelay())
	}

	if h.originHedgeDelay() != maxOriginHedge {
		t.Error("origin without samples", h.originHedgeDelay())
	}
	for range 100 {
		h.recordOrigin(300 * time.Millisecond)
	}
	if d := h.originHedgeDelay(); d < 300*time.Millisecond || d > 310*time.Millisecond {
		t.Error("slow origin", d)
	}
	for range 100 {
		h.recordOrigin(50 * time.Millisecond)
	}
	if h.originHedgeDelay() != minOriginHedge {
		t.Error("typical origin", h.originHedgeDelay())
	}
}

func TestCallsAreSlowOnlyBeyondTheirVariation(t *testing.T) {
	distant := newHealth(newTasks(), nil, nil, nil, nil)
	busy := newHealth(newTasks(), nil, nil, nil, nil)
	for i := range 100 {
		distant.recordCached(10 * time.Millisecond)
		busy.recordCached(time.Duration(1+i%2*18) * time.Millisecond)
	}
	if distant.slowCall() != minSlowCall || busy.slowCall() < 19*time.Millisecond {
		t.Errorf("%v for a distant node, %v for a busy one", distant.slowCall(), busy.slowCall())
	}
}

func TestUnusedPeersAreRemoved(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		peers := func() int {
			c.mu.Lock()
			defer c.mu.Unlock()
			return len(c.byID)
		}
		for range 200 {
			if got := answerText(c.Get(t.Context(), c.owners[:2], newRead())); got != "o1" {
				t.Fatal(got)
			}
			if err := c.Activity(t.Context(), c.owners[2], nil); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if n := peers(); n != 3 {
			t.Errorf("%d peers while all are in use", n)
		}
		for range 121 {
			_ = c.Activity(t.Context(), c.owners[2], nil)
			time.Sleep(time.Second)
		}
		if n := peers(); n != 1 {
			t.Errorf("%d peers while one is in use", n)
		}
		restarted := shard.Peer{ID: "new-id", Name: "o3", URL: "http://o3"}
		if got := answerText(c.Get(t.Context(), []shard.Peer{restarted}, newRead())); got != "o3" {
			t.Error(got)
		}
	})
}

func TestRunEndsAllCalls(t *testing.T) {
	inBubble(t, 2, func(t *testing.T, c *cluster) {
		c.nodes[0].answerWith(originValue("never", time.Hour))
		var reads sync.WaitGroup
		for range 10 {
			reads.Go(func() {
				if got := c.get(t.Context()); got != ErrNoOwner.Error() {
					t.Error(got)
				}
			})
		}
		c.nodes[1].Freeze()
		for range 10 {
			reads.Go(func() { _, _ = c.Get(t.Context(), c.owners[1:], newRead()) })
		}
		time.Sleep(100 * time.Millisecond)
		start := time.Now()
		c.stop()
		reads.Wait()
		for range 100 {
			c.wantAnswer(ErrNoOwner.Error(), 0)
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("took %v", took)
		}
	})
}

func TestEveryReadIsAnsweredWhileNodesFail(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		var n atomic.Int64
		for _, node := range c.nodes {
			node.answerWith(func(
				_ context.Context, req *tenantryv1.PeerServiceGetRequest,
			) *tenantryv1.PeerResult {
				if n.Add(1)%3 == 0 && req.GetNoWait() {
					return deferredResult()
				}
				return valueResult(node.peer.Name)
			})
		}
		var done atomic.Bool
		var failures, reads sync.WaitGroup
		failures.Go(func() {
			for i := 0; !done.Load(); i++ {
				node := c.nodes[i%2]
				switch i / 2 % 3 {
				case 0:
					node.Kill()
				case 1:
					node.Freeze()
				}
				time.Sleep(time.Duration(37*(i%11)) * time.Millisecond)
				node.Work(transit)
				time.Sleep(50 * time.Millisecond)
			}
		})
		var answers [4]atomic.Int64 // by the number of the node
		for range 50 {
			reads.Go(func() {
				for range 60 {
					a, err := c.Get(t.Context(), c.owners, newRead())
					got := answerText(a, err)
					if err != nil || got != a.Node || got == "" {
						t.Errorf("got %q from %q", got, a.Node)
						return
					}
					answers[got[1]-'0'].Add(1)
					time.Sleep(20 * time.Millisecond)
				}
			})
		}
		reads.Wait()
		done.Store(true)
		failures.Wait()
		if answers[1].Load() == 0 || answers[2].Load() == 0 || answers[3].Load() == 0 {
			t.Errorf("%d, %d, and %d answers", answers[1].Load(), answers[2].Load(), answers[3].Load())
		}
	})
}
