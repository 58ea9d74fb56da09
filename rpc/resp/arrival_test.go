package resp_test

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

// A pipe returns one write for each read, as TLS returns one record.
func TestRecordsBehindASlowAnswerArriveTogether(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *rpctest.Node, p *pipes) {
		n.Set("1", "user", "a", cold("1"))
		n.Wait = func(context.Context, rpctest.Entry) { time.Sleep(20 * time.Millisecond) }
		c := p.dial(t)
		defer c.Close()
		go func() {
			for range 20 {
				io.WriteString(c, "TENANTRY.GET 1:user:a CURRENT\r\nGET 1:user:a\r\n")
			}
		}()
		for range 40 {
			c.reply()
		}
		arrivals := make(map[int64]bool)
		for _, r := range n.Reads() {
			if !r.Options.Current.IsZero() {
				arrivals[r.Options.Current.UnixNano()] = true
			}
		}
		if len(arrivals) != 2 {
			t.Errorf("got %d arrivals, want one for the first record and one for the rest", len(arrivals))
		}

		time.Sleep(time.Hour) // no deadline is left
		c.send("GET 1:user:a\r\nGET")
		c.reply()
		c.wantEnd() // half a command still has one
	})
}

// peekingNode has an outbox without changes, and each tenant is active.
type peekingNode struct {
	rpc.Node

	peeks *atomic.Int64
}

func (peekingNode) Holds(string) bool { return true }

func (n peekingNode) RowsUnchanged(context.Context, string, []string) bool {
	n.peeks.Add(1)
	<-time.After(10 * time.Millisecond)
	return true
}

func TestOnlyTheFirstNoesOfAPipelinePeek(t *testing.T) {
	var peeks atomic.Int64
	inBubble(t, func(c *rpc.Config) {
		c.Node = peekingNode{c.Node, &peeks}
		handlertest.ConfirmNo(c, func() bool { return true })
	}, func(t *testing.T, n *rpctest.Node, p *pipes) {
		fill(n)
		c := p.dial(t)
		defer c.Close()
		got := c.pipeline(strings.Repeat("TENANTRY.AUTHORIZE 123 other u1; GET 123:role:b; ", 9) + "PING")
		if strings.Count(got, "allowed :0") != 9 || peeks.Load() != 1 {
			t.Errorf("got %s after %d peeks", got, peeks.Load())
		}
	})
}

func TestInvalidationFollowsAPipelineWithCurrentReads(t *testing.T) {
	h, node := serveTwoCallers(t)
	h.awaitFeed(t)
	c := h.dialTracking(t, "")
	const current = "TENANTRY.GET 123:role:b CURRENT"
	want := c.pipeline(current)
	if got := c.pipeline(current + "; GET 123:role:b; " + current); got != want+"; 2; "+want {
		t.Error(got)
	}
	node.Announce("123", "role", "b")
	c.wantPush(invalidate("123:role:b"))
}
