package resp_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

func fill(n *rpctest.Node) {
	n.Set("123", "role", "sales:1", fresh(`{"a":1}`))
	n.Set("123", "role", "b", fresh(`2`))
	n.Set("acme", "role", "a", fresh(`3`))
	n.Set("123", "role", "large", fresh(`"`+strings.Repeat("x", 5000)+`"`))
	stale := fresh("4")
	stale.State = cache.Stale
	n.Set("123", "role", "stale", stale)
	n.Set("123", "user", "stale", stale)
	fail(n)
	n.Set("123", "user-status", "u1", fresh(`{"status":"active","roles":["r1"]}`))
	n.Set("123", "role", "r1", fresh(`{"permissions":["leads.*"]}`))
	n.Set("123", "credit-config", "leads.create", fresh(`{"cost":2.50}`))
	n.Set("123", "credit-balance", "u1", fresh(`{"availableCredits":100}`))
}

func fail(n *rpctest.Node) {
	n.Fail("123", "user", "down", &cache.UnavailableError{
		RetryAfter: 2 * time.Second, Err: errors.New("secret"),
	})
}

// TestReads asks an owner, and a node that owns no tenant.
func TestReads(t *testing.T) {
	t.Run("owner", func(t *testing.T) {
		h := serve(t, nil)
		testReads(t, h, h.node)
	})
	t.Run("other", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			h, owner := serveBeside(t)
			fail(h.node) // it tries what no owner can answer
			testReads(t, h, owner)
		})
	})
}

func testReads(t *testing.T, h *harness, owner *rpctest.Node) {
	fill(owner)
	owner.Activate("123")
	c := h.dial(t)
	c.play("reads.txt")
	for command, most := range map[string]int{"PTTL": 3_600_000, "TTL": 3600} {
		c.send(command + " 123:role:b\r\n")
		var ttl int
		if _, err := fmt.Sscanf(c.reply(), ":%d", &ttl); err != nil || ttl > most || ttl < most*9/10 {
			t.Errorf("%s is %d, want about %d", command, ttl, most)
		}
	}
}

func TestTenantryCommands(t *testing.T) {
	h := serve(t, nil)
	fill(h.node)
	c := h.dial(t)
	c.want("TENANTRY.GET 123:role:b",
		"*[value 2 freshness fresh source memory age_ms :1500 version :7]")
	c.send("HELLO 3\r\n")
	_ = c.reply()
	c.play("tenantry.txt")
	reads := h.node.Reads()
	if o := reads[1].Options; o.MaxAge != 5*time.Second || o.MinVersion != 3 {
		t.Errorf("the options are %+v", o)
	}
}

// Redis 7 has the same texts.
func TestConnectionCommands(t *testing.T) {
	h := serve(t, nil)
	fill(h.node)
	c := h.dial(t)
	c.play("connection.txt")
	for command, want := range map[string]string{
		"INFO": "loading:0", "CLIENT LIST": "id=1 addr=127.0.0.1:", "COMMAND COUNT": ":",
		"COMMAND": "*[get :2 ", "COMMAND LIST": "tenantry.get",
	} {
		c.send(command + "\r\n")
		if got := c.reply(); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", command, got, want)
		}
	}
	c.want("QUIT", "+OK")
	c.wantEnd()
}

func TestTransactions(t *testing.T) {
	h := serve(t, nil)
	fill(h.node)
	c := h.dial(t)
	c.play("transactions.txt")
	// The transaction never ends. A command may also have many arguments without any bytes.
	for range 2000 {
		c.want("PING", "+QUEUED")
	}
	c.want("PING", "-ERR limit exceeded: 2000 commands or 1048576 bytes after MULTI")
	c.want("RESET", "+RESET")
	c.want("MULTI", "+OK")
	c.send("*50000\r\n$4\r\nMGET\r\n" + strings.Repeat("$0\r\n\r\n", 49_999))
	if got := c.reply(); !strings.HasPrefix(got, "-ERR limit exceeded") {
		t.Error(got)
	}
	c.want("EXEC", "-EXECABORT Transaction discarded because of previous errors.")
}

func TestTooManyKeys(t *testing.T) {
	h := serve(t, nil)
	c := h.dial(t)
	c.want("MGET"+strings.Repeat(" 1:role:a", 1001), "-ERR keys: more than 1000")
	c.want("MGET"+strings.Repeat(" 1:role:a", 1000), "*[$-1"+strings.Repeat(" $-1", 999)+"]")
}

// The requests of a tenant over its limit fail, also those that are read ahead.
func TestRequestRate(t *testing.T) { synctest.Test(t, testRequestRate) }

func testRequestRate(t *testing.T) {
	h := serveInBubble(t, func(c *rpc.Config) {
		c.Limits.TenantRate = func(tenant string) (perSecond, burst int) { return 1, 3 }
	})
	fill(h.node)
	c := h.dial(t)
	c.want("MGET 123:role:b 123:role:b", "*[2 2]")
	c.send(strings.Repeat("GET 123:role:b\r\n", 2))
	const refused = "-THROTTLED limit exceeded: 1 requests per second of tenant 123; retry in "
	if first, second := c.reply(), c.reply(); first != "2" || !strings.HasPrefix(second, refused) {
		t.Errorf("got %s, %s", first, second)
	}
	c.want("GET acme:role:a", "3")
	c.send(strings.Repeat("GET other:role:none\r\n", 4)) // one read of the origin
	got := c.reply() + c.reply() + c.reply() + c.reply()
	if !strings.HasPrefix(got, "$-1$-1$-1-THROTTLED") {
		t.Error(got)
	}
}
