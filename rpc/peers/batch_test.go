package peers

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// batchSizes returns the number of reads in each call.
func batchSizes(calls []getCall) (sizes []int) {
	for _, call := range calls {
		sizes = append(sizes, len(call.GetReads()))
	}
	return sizes
}

// A node refuses a request above 2 MiB, with the reads of all tenants in it.
func TestLargeReadsShareNoOversizedCall(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		var g Group
		var reads []*Read
		for range 50 {
			read := &tenantryv1.PeerRead{Tenant: "t", After: make([]byte, 100<<10)}
			reads = append(reads, c.Add(&g, c.owners, read))
		}
		g.Send(t.Context())
		for _, r := range reads {
			if _, err := r.Await(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if got := batchSizes(c.nodes[0].takeCalls()); slices.Max(got) != 10 {
			t.Errorf("calls with %v reads of 100 KiB", got)
		}
	})
}

func TestConcurrentReadsShareCalls(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		const callTime = 50 * time.Millisecond
		var slow atomic.Bool
		slow.Store(true)
		c.nodes[0].answerWith(func(
			ctx context.Context, req *tenantryv1.PeerServiceGetRequest,
		) *tenantryv1.PeerResult {
			if len(req.GetReads()) == 1 && slow.Load() {
				sleep(ctx, callTime)
			}
			return valueResult("o1")
		})
		var reads sync.WaitGroup
		start := time.Now()
		read := func(n int, within time.Duration) {
			for range n {
				reads.Go(func() {
					if got := c.get(t.Context()); got != "o1" || time.Since(start) > within {
						t.Errorf("got %q after %v", got, time.Since(start))
					}
				})
			}
			synctest.Wait()
		}
		for i := range maxConcurrentCalls {
			// The first read finds an idle node, and the others find only slow calls.
			read(1, time.Duration(i)*minSlowCall+callTime+transit)
			time.Sleep(minSlowCall)
		}
		read(2500, callTime+3*minSlowCall+3*transit)
		reads.Wait()
		got := batchSizes(c.nodes[0].takeCalls())
		slices.Sort(got[4:])
		if !slices.Equal(got, []int{1, 1, 1, 1, 500, 1000, 1000}) {
			t.Errorf("calls with %v reads", got)
		}

		slow.Store(false)
		start = time.Now()
		read(1, transit)
		reads.Wait()
		synctest.Wait()
		b := &c.peer(&c.owners[0]).reads
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.inFlight != 0 || b.queue != nil {
			t.Errorf("%d calls in flight, %d reads in the queue", b.inFlight, len(b.queue))
		}
	})
}

func TestSlowCallDelaysOtherReadsOnlyBriefly(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.warmUp()
		var hung atomic.Bool
		c.nodes[0].answerWith(func(
			ctx context.Context, _ *tenantryv1.PeerServiceGetRequest,
		) *tenantryv1.PeerResult {
			if hung.CompareAndSwap(false, true) {
				sleep(ctx, minPatience/2)
			}
			return valueResult("o1")
		})
		var first sync.WaitGroup
		first.Go(func() { c.wantAnswer("o1", minPatience/2+transit) })
		synctest.Wait()
		start := time.Now()
		c.wantAnswer("o1", minSlowCall+transit)
		if took := time.Since(start); took != minSlowCall+transit {
			t.Errorf("took %v, want %v: the first call was not slow yet", took, minSlowCall+transit)
		}
		time.Sleep(minSlowCall)
		for range 10 {
			c.wantAnswer("o1", transit)
			time.Sleep(minSlowCall)
		}
		first.Wait()
	})
}

func TestQueueOfNodeIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(*Config) {})
		c.peer(&c.owners[0]).reads.maxCalls = 1
		defer c.stop()
		c.nodes[0].Freeze()
		to := c.peer(&c.owners[0])
		outcomes := make(chan readOutcome, maxQueuedReads+1)
		read := pendingRead{read: &Read{outcomes: outcomes}, request: newRead()}
		to.getCached(read)
		synctest.Wait() // the call is in flight
		for range maxQueuedReads {
			to.getCached(read)
		}
		synctest.Wait()
		if len(outcomes) != 0 {
			t.Fatalf("%d reads were refused", len(outcomes))
		}
		c.wantAnswer("o2", transit)
		c.nodes[0].Work(0)
		for range maxQueuedReads + 1 {
			if got := <-outcomes; got.err != nil {
				t.Fatal(got.err)
			}
		}
		c.wantAnswer("o1", 2*transit)
	})
}

func TestEachReadGetsItsOwnAnswer(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		c.nodes[0].handler = echoNode{c.nodes[0]}.newHandler()
		var reads sync.WaitGroup
		for i := range 3000 {
			reads.Go(func() {
				read := newRead()
				read.Key = fmt.Sprint(i)
				if got := answerText(c.Get(t.Context(), c.owners, read)); got != read.GetKey() {
					t.Errorf("%q got %q", read.GetKey(), got)
				}
			})
		}
		reads.Wait()
	})
}

// echoNode answers each read with its key.
type echoNode struct{ *fakeNode }

func (e echoNode) newHandler() http.Handler {
	_, h := tenantryv1connect.NewPeerServiceHandler(e)
	return h
}

func (e echoNode) Get(_ context.Context,
	req *tenantryv1.PeerServiceGetRequest) (*tenantryv1.PeerServiceGetResponse, error) {
	res := &tenantryv1.PeerServiceGetResponse{Rules: decision.Rules}
	for _, r := range req.GetReads() {
		res.Results = append(res.Results, valueResult(r.GetKey()))
	}
	return res, nil
}
