package resp_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/resp"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/rpc/server"
)

// serveFollowed returns a server whose near caches follow its own node.
func serveFollowed(t *testing.T, change func(*rpc.Config)) (*harness, *rpctest.Node) {
	h := serve(t, change)
	fill(h.node)
	return h, h.node
}

// awaitFeed waits until clients may keep the entries of the tenant 123. The first read waits only
// 500 ms for that, and then its client gets an invalidation.
func (h *harness) awaitFeed(t *testing.T) { h.awaitFeedOf(t, "123") }

func (h *harness) awaitFeedOf(t *testing.T, tenant string) {
	c := h.dialTracking(t, "")
	defer c.Close()
	push := invalidate(tenant + ":role:b")
	for !t.Failed() {
		got := c.pipeline("GET " + tenant + ":role:b")
		if got == "2" {
			return
		}
		if got != push {
			t.Fatalf("got %s, want 2 or %s", got, push)
		}
		c.wantPush("2")
		c.wantPush(push)
	}
}

// wantNoCopy reads an entry, and expects its value between two invalidations.
func (c *client) wantNoCopy(name, value string) {
	c.Helper()
	c.want("GET "+name, invalidate(name))
	c.wantPush(value)
	c.wantPush(invalidate(name))
}

func invalidate(names ...string) string {
	return ">[invalidate *[" + strings.Join(names, " ") + "]]"
}

// dialTracking returns a client with a near cache.
func (h *harness) dialTracking(t *testing.T, options string) *client {
	c := h.dial(t)
	c.send("HELLO 3\r\n")
	_ = c.reply()
	c.want("CLIENT TRACKING ON"+options, "+OK")
	return c
}

func TestTracking(t *testing.T) {
	t.Run("own node", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			h := serveInBubble(t, nil)
			testTracking(t, h, h.node)
		})
	})
	t.Run("other node", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			h, owner := serveBeside(t)
			testTracking(t, h, owner)
		})
	})
}

func testTracking(t *testing.T, h *harness, owner *rpctest.Node) {
	fill(owner)
	c, other := h.dialTracking(t, ""), h.dial(t)
	c.want("GET {123}:role:b", "2")
	c.want("MGET 123:role:b 123:role:b", "*[2 2]")
	other.want("GET 123:role:b", "2")
	owner.Announce("123", "role", "other")
	c.want("PING", "+PONG")
	owner.Announce("123", "role", "b")
	c.wantPush(invalidate("{123}:role:b"))
	c.wantPush(invalidate("123:role:b"))
	owner.Announce("123", "role", "b") // the client has no copy
	<-time.After(time.Millisecond)     // only a read that begins after the change is kept
	c.want("PING", "+PONG")

	c.want("GET 123:role:b", "2")
	c.want("PING", "+PONG")
	owner.LoseEvent("123")
	c.wantPush(invalidate("123:role:b"))
	other.want("PING", "+PONG")
}

// Only FRESH values that events keep current stay in a near cache, and only for their TTL.
func TestTrackingOnlyFreshValues(t *testing.T) {
	h, node := serveFollowed(t, nil)
	h.awaitFeed(t)
	c := h.dialTracking(t, "")
	a := fresh("1")
	a.TTL = 0
	node.Set("123", "role", "unproven", a)
	c.wantNoCopy("123:role:unproven", "1")
	a.TTL = 300 * time.Millisecond
	node.Set("123", "role", "short", a)
	c.want("GET 123:role:short", "1")
	if got := c.reply(); got != invalidate("123:role:short") {
		t.Errorf("expired: got %s", got)
	}
}

// An answer that is not fresh stands between two invalidations, if the client may keep it.
func TestInvalidationsAroundAnswerThatIsNotFresh(t *testing.T) {
	const name = "123:user:x"
	push := invalidate(name)
	for _, mode := range []struct{ options, caching, push string }{
		{"", "", push},
		{" OPTIN", "YES", push},
		{" OPTIN", "", ""},
		{" OPTOUT", "", push},
		{" OPTOUT", "NO", ""},
		{" BCAST", "", push},
		{" BCAST PREFIX 123:user:", "", push},
		{" BCAST PREFIX 123:role:", "", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := serveInBubble(t, nil)
			fill(h.node)
			c := h.dialTracking(t, mode.options)
			want := func(commands string, replies ...string) {
				t.Helper()
				if mode.caching != "" {
					c.want("CLIENT CACHING "+mode.caching, "+OK")
				}
				c.send(commands + "\r\n")
				for _, reply := range replies {
					if reply != "" {
						c.wantPush(reply)
					}
				}
				c.want("PING", "+PONG")
			}
			for _, state := range []cache.State{cache.Provisional, cache.Stale} {
				for value, ttl := range map[string]string{"1": ":0", "_": ":-2"} {
					a := fresh(value)
					a.State, a.Absent = state, value == "_"
					h.node.Set("123", "user", "x", a)
					want("GET "+name, mode.push, value, mode.push)
					want("PTTL "+name, mode.push, ttl, mode.push)
					want("MGET 123:role:b "+name, mode.push, "*[2 "+value+"]", mode.push)
					want("MULTI\r\nPING\r\nGET "+name+"\r\nEXEC",
						"+OK", "+QUEUED", "+QUEUED", mode.push, "*[+PONG "+value+"]", mode.push)
				}
			}
		})
	}
}

// Once a part of a large reply has left, only the invalidation behind it is possible.
func TestNoInvalidationInsideOfLargeTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serveInBubble(t, nil)
		fill(h.node)
		large := strings.Repeat("x", 40_000)
		h.node.Set("123", "role", "x", fresh(large))
		c := h.dialTracking(t, "")
		c.want("MULTI", "+OK")
		c.want("GET 123:role:x", "+QUEUED")
		c.want("GET 123:user:stale", "+QUEUED")
		c.want("EXEC", "*["+large+" 4]")
		c.wantPush(invalidate("123:user:stale"))
	})
}

// Without proofs, the client drops its copies, and keeps no new ones.
func TestTrackingWithoutProofs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serveInBubble(t, nil)
		fill(h.node)
		c := h.dialTracking(t, "")
		c.want("GET 123:role:b", "2")
		h.node.StopProofs()
		c.wantPush(invalidate("123:role:b"))
		for range 2 {
			c.wantNoCopy("123:role:b", "2")
		}
	})
}

func TestTrackingOptions(t *testing.T) {
	h, node := serveFollowed(t, nil)
	h.awaitFeed(t)
	in, out := h.dialTracking(t, " OPTIN"), h.dialTracking(t, " OPTOUT NOLOOP")
	in.want("GET 123:role:b", "2") // not kept
	out.want("CLIENT CACHING NO", "+OK")
	out.want("GET 123:role:b", "2") // not kept
	for range 2 {                   // as rueidis does it
		in.want("CLIENT CACHING YES", "+OK")
		in.want("MULTI", "+OK")
		in.want("PTTL 123:role:b", "+QUEUED")
		in.want("GET 123:role:b", "+QUEUED")
		in.want("EXEC", "*[:3600000 2]")
		out.want("GET 123:role:b", "2")
		node.Announce("123", "role", "b")
		if got := in.reply() + out.reply(); got != invalidate("123:role:b")+invalidate("123:role:b") {
			t.Errorf("got %s", got)
		}
	}

	all := h.dialTracking(t, " BCAST PREFIX {123}:role: PREFIX 123:user:")
	all.want("GET 123:role:b", "2") // so that the changes are followed
	node.Announce("123", "config", "x")
	node.Announce("123", "role", "never read")
	if got := all.reply(); got != invalidate("{123}:role:never read") {
		t.Errorf("got %s", got)
	}
	node.LoseEvent("123")
	if got := all.reply(); got != ">[invalidate _]" {
		t.Errorf("got %s", got)
	}
	h.dial(t).want("CLIENT TRACKING ON", "-ERR CLIENT TRACKING needs RESP3; begin with HELLO 3")
}

// After a watch has failed, the client drops its copies, and keeps no new ones until the next watch
// has begun: nobody would tell it of a change between the two.
func TestTrackingAfterFailedWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serveInBubble(t, nil)
		fill(h.node)
		c := h.dialTracking(t, "")
		c.want("GET 123:role:b", "2")
		h.node.Drop("123")
		c.wantPush(invalidate("123:role:b"))
		for range 2 {
			c.wantNoCopy("123:role:b", "2")
		}
	})
}

// A message to a near cache never stands inside of a reply, also if a transaction waits.
func TestInvalidationDuringTransaction(t *testing.T) {
	h, node := serveFollowed(t, nil)
	h.awaitFeed(t)
	slow := fresh("5")
	slow.Source = cache.SourceOrigin
	node.Set("123", "role", "slow", slow)
	goOn := make(chan struct{})
	node.Wait = func(context.Context, rpctest.Entry) { <-goOn }
	c := h.dialTracking(t, "")
	c.send("GET 123:user:stale\r\nMULTI\r\nTYPE 123:role:b\r\nGET 123:role:slow\r\nEXEC\r\n")
	c.wantPush(invalidate("123:user:stale"))
	for _, want := range []string{"4", "+OK", "+QUEUED", "+QUEUED", invalidate("123:user:stale")} {
		if got := c.reply(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	close(goOn)
	if got := c.reply(); got != "*[+string 5]" {
		t.Errorf("EXEC: got %s", got)
	}
}

func (c *client) wantPush(want string) {
	c.Helper()
	if got := c.reply(); got != want {
		c.Errorf("got %s, want %s", got, want)
	}
}

// A second CLIENT TRACKING ON keeps the tracked entries, as in Redis.
func TestTrackingOnAgain(t *testing.T) {
	h, node := serveFollowed(t, nil)
	h.awaitFeed(t)
	c := h.dialTracking(t, "")
	c.want("GET 123:role:b", "2")
	c.want("CLIENT TRACKING ON", "+OK")
	c.want("CLIENT TRACKING ON BCAST", "-ERR You can't switch BCAST mode on/off before disabling "+
		"tracking for this client, and then re-enabling it with a different mode.")
	node.Announce("123", "role", "b")
	c.wantPush(invalidate("123:role:b"))
}

// With BCAST, a client hears of each change within its prefixes once, even after a read.
func TestBroadcastOnce(t *testing.T) {
	h, node := serveFollowed(t, nil)
	node.Set("123", "config", "x", fresh("1"))
	h.awaitFeed(t)
	c := h.dialTracking(t, " BCAST PREFIX 123:role:")
	c.want("MGET 123:role:b 123:config:x", "*[2 1]")
	node.Announce("123", "config", "x")
	node.Announce("123", "role", "b")
	node.Announce("123", "role", "c")
	c.wantPush(invalidate("123:role:b"))
	c.wantPush(invalidate("123:role:c"))
}

// A client cannot keep the changes of a tenant by switching to a token that outlives the first.
func TestTrackingFollowsTheToken(t *testing.T) {
	tokens := &callers{tokens: map[string][]string{"": {"123"}, "two": {"acme"}}}
	h, node := serveFollowed(t, func(c *rpc.Config) { c.Authenticate = tokens.authenticate })
	h.awaitFeed(t)
	c, other := h.dialTracking(t, " BCAST PREFIX 123:"), h.dialTracking(t, " BCAST PREFIX 123:")
	c.want("GET 123:role:b", "2")
	c.want("AUTH two", "+OK")
	c.wantPush(">[invalidate _]")
	for _, key := range []string{"b", "c"} {
		node.Announce("123", "role", key)
		other.wantPush(invalidate("123:role:" + key))
	}
	c.want("PING", "+PONG")
}

// An invalidation does not wait for the end of a long pipeline.
func TestInvalidationDuringPipeline(t *testing.T) {
	h, _ := serveFollowed(t, nil)
	h.awaitFeed(t)
	c := h.dialTracking(t, "")
	c.want("GET 123:role:b", "2")
	const pings = 8000
	c.send("GET 123:user:stale\r\n" + strings.Repeat("PING\r\n", pings))
	c.wantPush(invalidate("123:user:stale")) // ahead of the reply
	for range pings / 2 {
		if c.reply() == invalidate("123:user:stale") {
			return
		}
	}
	t.Error("no invalidation in the first half of the replies")
}

// At the limit of a node, the oldest entries go. The client that reads next keeps its own.
func TestTrackedEntriesAreLimited(t *testing.T) {
	node := rpctest.NewNode(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg := handlertest.Config(node, "n1")
	cfg.ProofTTL = time.Hour
	handler := rpc.NewHandler(cfg)
	s, limits := resp.New(l, handler.Redis(), nil), server.New(nil, nil, nil)
	limits.ScaleLimits(func() float64 { return 1.0 / 4096 }) // room for about 150 entries
	s.ShareLimits(limits)
	run(t, s)
	h := &harness{address: l.Addr().String()}
	fill(node)
	h.awaitFeed(t)
	clients := []*client{h.dialTracking(t, ""), h.dialTracking(t, "")}
	for i := range 200 {
		node.Set("123", "role", fmt.Sprint(i), fresh("1"))
		clients[i/100].want(fmt.Sprint("GET 123:role:", i), "1")
	}
	clients[0].wantPush(invalidate("123:role:0"))

	node.Set("123", "role", "wrong", cache.Answer{Absent: true, TTL: time.Hour})
	clients[1].wantNoCopy("123:role:wrong", "_") // it would push out a value
}

// An MGET that repeats a large value 1,000 times needs memory for one copy.
func TestRepeatedValueIsNotCopied(t *testing.T) {
	h, node := serveFollowed(t, nil)
	h.awaitFeed(t)
	node.Set("123", "role", "x", fresh(strings.Repeat("x", 30_000)))
	for _, c := range []*client{h.dial(t), h.dialTracking(t, "")} {
		before := usedBytes()
		c.send("MGET" + strings.Repeat(" 123:role:x", 1000) + "\r\n")
		if line, _ := c.in.ReadString('\n'); line != "*1000\r\n" {
			t.Fatal(line)
		}
		if grown := usedBytes() - before; grown > 5<<20 {
			t.Errorf("the memory has grown by %d bytes", grown)
		}
	}
}
