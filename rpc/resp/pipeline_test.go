package resp_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// pipeline sends commands that semicolons separate at once, and returns as many replies.
func (c *client) pipeline(commands string) string {
	go fmt.Fprint(c.Conn, strings.ReplaceAll(commands, "; ", "\r\n")+"\r\n") // a pipe has no buffer
	replies := make([]string, strings.Count(commands, "; ")+1)
	for i := range replies {
		replies[i] = c.reply()
	}
	return strings.Join(replies, "; ")
}

func cold(value string) cache.Answer {
	a := fresh(value)
	a.Source = cache.SourceOrigin
	return a
}

func serveTwoCallers(t *testing.T) (*harness, *rpctest.Node) {
	tokens := &callers{tokens: map[string][]string{"": {"123"}, "one": {"123"}, "two": {"acme"}}}
	return serveFollowed(t, func(c *rpc.Config) { c.Authenticate = tokens.authenticate })
}

func TestNoAnswerOutlivesItsCaller(t *testing.T) {
	h, _ := serveTwoCallers(t)
	for _, change := range []string{
		"RESET; AUTH two; READ", "AUTH two; READ", "HELLO 3 AUTH default two; READ",
		"RESET; HELLO 2 AUTH default two; READ", "MULTI; AUTH two; READ; EXEC",
		"MULTI; READ; RESET; AUTH two; READ", "MULTI; READ; DISCARD; AUTH two; READ",
	} {
		for _, read := range []string{
			"GET 123:user:x", "STRLEN 123:role:b", "MGET 123:role:b", "TENANTRY.GET 123:role:b",
			"TENANTRY.CHECK 123 leads.create u1", "TENANTRY.AUTHORIZE 123 leads.create u1",
		} {
			commands := strings.ReplaceAll("AUTH one; GET 123:user:miss; READ; "+change, "READ", read)
			if got := h.dial(t).pipeline(commands); !strings.Contains(got, "-NOPERM") {
				t.Errorf("%s\ngot %s", commands, got)
			}
		}
	}
	// Neither does a refusal. A HELLO that fails changes nothing.
	got := h.dial(t).pipeline("GET 123:user:miss; GET acme:role:a; AUTH two; " +
		"HELLO 3 AUTH default one FOO; GET acme:role:a")
	if !strings.HasSuffix(got, "; 3") {
		t.Error(got)
	}
}

func TestNoPushOutlivesItsCaller(t *testing.T) {
	h, node := serveTwoCallers(t)
	for _, change := range []string{"RESET", "HELLO 2", "AUTH two"} {
		c := h.dialTracking(t, "")
		c.want("GET 123:user:stale\r\n"+change, invalidate("123:user:stale")) // ahead of both replies
		if got := c.reply() + c.reply() + c.pipeline("PING"); strings.Contains(got, "123") {
			t.Errorf("%s: %s", change, got)
		}
	}
	c := h.dialTracking(t, " BCAST PREFIX 123:")
	c.want("AUTH two", "+OK")
	c.want("AUTH one", "+OK")
	node.Announce("123", "role", "b")
	c.wantPush(invalidate("123:role:b"))
}

// Each read finds a newer value. A reply must not have an older one than the reply before it.
func TestPipelineNeverGoesBack(t *testing.T) {
	for _, between := range []string{"MGET 1:user:a", "TENANTRY.GET 1:user:a MAXAGE 0"} {
		h := serve(t, nil)
		var version atomic.Int64
		h.node.Wait = func(_ context.Context, e rpctest.Entry) {
			if e.Key == "a" {
				h.node.Set("1", "user", "a", cold(fmt.Sprint("v", version.Add(1))))
			}
		}
		got := h.dial(t).pipeline("GET 1:user:miss; GET 1:user:a; " + between + "; GET 1:user:a")
		if !strings.HasPrefix(got, "$-1; v1; ") || !strings.HasSuffix(got, "; v3") {
			t.Errorf("%s: %s", between, got)
		}
	}
}

func TestColdDecisionsRunSideBySide(t *testing.T) {
	for _, format := range []string{
		"TENANTRY.AUTHORIZE 123 leads.create u#", "TENANTRY.CHECK 123 leads.create u# MAXAGE 9000",
		"GET 123:user:u#; MULTI; TENANTRY.CHECK 123 leads.create u#; EXEC",
	} {
		inBubble(t, nil, func(t *testing.T, n *rpctest.Node, p *pipes) {
			fill(n)
			n.Wait = func(context.Context, rpctest.Entry) { time.Sleep(100 * time.Millisecond) }
			var commands []string
			for i := range 64 {
				n.Set("123", "credit-balance", fmt.Sprint("u", i),
					cold(fmt.Sprintf(`{"availableCredits":%d}`, i)))
				commands = append(commands, strings.ReplaceAll(format, "#", fmt.Sprint(i)))
			}
			c, start := p.dial(t), time.Now()
			defer c.Close()
			rest := c.pipeline(strings.Join(commands, "; "))
			for i := range 64 {
				var ok bool
				if _, rest, ok = strings.Cut(rest, fmt.Sprintf("available_credits %d ", i)); !ok {
					t.Fatalf("%s: reply %d is missing or out of order", format, i)
				}
			}
			if took := time.Since(start); took > 450*time.Millisecond {
				t.Errorf("%s: took %v", format, took)
			}
		})
	}
}

// A pipeline through another node mixes answers from the owner's memory, from its origin, and
// errors. The replies are those of single commands.
func TestForwardedPipeline(t *testing.T) { synctest.Test(t, testForwardedPipeline) }

func testForwardedPipeline(t *testing.T) {
	owner, beside := startOwner(t)
	_, p, _ := servePipes(t, beside)
	fill(owner)
	var commands []string
	for i := range 30 {
		answer := [...]func(string) cache.Answer{fresh, fresh, cold}[i%3]
		owner.Set("123", "user", fmt.Sprint("p", i), answer(fmt.Sprint(i)))
		owner.Set("123", "credit-balance", fmt.Sprint("p", i),
			answer(fmt.Sprintf(`{"availableCredits":%d}`, i)))
		commands = append(commands, fmt.Sprint("GET 123:user:p", i), fmt.Sprint("GET 123:user:no", i),
			fmt.Sprint("TENANTRY.CHECK 123 leads.create p", i), fmt.Sprint("TENANTRY.CHECK 123 no", i))
	}
	c := p.dial(t)
	defer c.Close()
	var single []string
	for _, command := range commands {
		single = append(single, c.pipeline(command))
	}
	got, want := c.pipeline(strings.Join(commands, "; ")), strings.Join(single, "; ")
	if got != want || !strings.Contains(got, "available_credits 29 ") {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestDecisionOptions(t *testing.T) { synctest.Test(t, testDecisionOptions) }

func testDecisionOptions(t *testing.T) {
	h, owner := serveBeside(t)
	fill(owner)
	c := h.dial(t)
	for command, want := range map[string]string{
		"AUTHORIZE 123 leads.view u1":              "allowed :0",
		"AUTHORIZE 123 leads.view u1 skipcredits":  "allowed :1",
		"AUTHORIZE 123 other u1 SKIPCREDITS":       "allowed :0",
		"AUTHORIZE 123 leads.view u1 x":            "-ERR options",
		"AUTHORIZE 123 leads.view u1 MAXAGE":       "-ERR options",
		"AUTHORIZE 123 leads.view u1 MAXAGE -1":    "-ERR options",
		"AUTHORIZE 123 leads.view u1 MINVERSION 1": "-ERR options",
		`AUTHORIZE 123 leads.view "" SKIPCREDITS`:  "-ERR user: missing",
		`CHECK 123 leads.create ""`:                "-ERR user: missing",
		`CHECK 123 leads.create "" MAXAGE 1`:       "-ERR user: missing",
		"CHECK 123 leads.create u1 x":              "-ERR options",
		"CHECK 123 leads.create u1 x y":            "-ERR options",
		"CHECK 123 leads.create u1 SKIPCREDITS":    "-ERR options",
		"CHECK 123 leads.create MAXAGE":            `credit-balance "MAXAGE"`,
		"CHECK 123 none u1":                        "-ERR Operation not configured",
		"GET 123:role:b SKIPCREDITS":               "-ERR options",
	} {
		words := strings.Fields("TENANTRY." + command)
		c.send(fmt.Sprintf("*%d\r\n", len(words)))
		for _, word := range words {
			word = strings.Trim(word, `"`)
			c.send(fmt.Sprintf("$%d\r\n%s\r\n", len(word), word))
		}
		if got, typed := c.reply(), c.pipeline("TENANTRY."+command); !strings.Contains(got, want) ||
			!strings.Contains(typed, want) {
			t.Errorf("%s: got %s and %s, want %s", command, got, typed, want)
		}
	}
	for _, command := range []string{
		"CHECK 123 leads.create MAXAGE 7000", "CHECK 123 leads.create u1 maxage 7000",
		"AUTHORIZE 123 leads.create u1 MAXAGE 7000 SKIPCREDITS",
	} {
		owner.CachedReads()
		c.pipeline("TENANTRY." + command)
		if reads := owner.CachedReads(); len(reads) == 0 || reads[0].Options.MaxAge != 7*time.Second {
			t.Errorf("%s: the owner has read %+v", command, reads)
		}
	}
}

// A pipeline may ask for more than the response budget, because its replies leave one by one.
func TestPipelineBeyondTheBudget(t *testing.T) {
	h := serve(t, func(c *rpc.Config) { c.Limits.ResponseBytes = func() int64 { return 1 << 20 } })
	value := strings.Repeat("x", 100_000)
	var keys []string
	for i := range 30 {
		h.node.Set("1", "user", fmt.Sprint(i), cold(value))
		keys = append(keys, fmt.Sprint("1:user:", i))
	}
	c, gets := h.dial(t), "GET "+strings.Join(keys, "; GET ")
	for _, commands := range []string{gets, "MULTI; " + gets + "; EXEC"} {
		if got := strings.Count(c.pipeline(commands), value); got != len(keys) {
			t.Errorf("%.20s: %d values", commands, got)
		}
	}
	c.want("MGET "+strings.Join(keys, " "),
		"-ERR limit exceeded: 512 KiB in one response; split the batch, or raise limits.response_bytes")
}

func TestInvalidationFollowsAnError(t *testing.T) {
	h, node := serveTwoCallers(t)
	h.awaitFeed(t)
	c := h.dialTracking(t, "")
	for _, command := range []string{
		"GET 123:user:down", "GET acme:role:a", "GET x", "MGET 123:role:b 123:user:down",
		"EXISTS 123:rule:x", "HGETALL 123:role:b",
	} {
		if got := c.pipeline(command); got[0] != '-' {
			t.Errorf("%s: %s", command, got)
		}
		c.wantPush(invalidate(strings.Fields(command)[1:]...))
	}
	c.pipeline("TENANTRY.GET 123:role:b")
	node.Announce("123", "role", "b")
	c.wantPush(invalidate("123:role:b"))
}

func TestBroadcastKeepsTheSpelling(t *testing.T) {
	h, node := serveFollowed(t, func(c *rpc.Config) { c.Names.FoldTenant = strings.ToLower })
	node.Set("acme", "role", "b", fresh("2"))
	c := h.dialTracking(t, " BCAST PREFIX {ACME}:role:")
	h.awaitFeedOf(t, "acme")
	node.Announce("acme", "role", "a")
	c.wantPush(invalidate("{ACME}:role:a"))
}

// EXEC does not depend on the news of a change. It fails if it cannot tell.
func TestWatchWithoutNews(t *testing.T) {
	h, node := serveTwoCallers(t)
	c := h.dial(t)
	c.want("WATCH acme:role:a", "-NOPERM tenant:  has no permission for acme")
	for i, change := range []func(){
		func() { node.Set("123", "role", "b", fresh("other")) },
		func() { node.Fail("123", "role", "b", cache.ErrTooOld) },
		func() { c.want("AUTH two", "+OK") },
	} {
		fill(node)
		c.want("WATCH 123:role:b", "+OK")
		change()
		if got := c.pipeline("MULTI; PING; EXEC"); got != "+OK; +QUEUED; *-1" {
			t.Errorf("change %d: %s", i, got)
		}
	}
}

func TestScanWaitsForTheList(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *rpctest.Node, p *pipes) {
		fill(n)
		n.SlowOrigin(1900 * time.Millisecond)
		c := p.dial(t)
		defer c.Close()
		c.want("SCAN 0 MATCH acme:role:*",
			"-TRYAGAIN no owner of the tenant has the current list of role yet; retry in 1s")
		c.want("SCAN 0 MATCH acme:role:*", "*[0 *[acme:role:a]]")
		c.want("DBSIZE", ":0")
	})
}

func TestPipelineRepeatsNoPush(t *testing.T) {
	h, node := serveTwoCallers(t)
	node.Fail("123", "user", "down", cache.ErrTooOld)
	c := h.dialTracking(t, "")
	const commands = 200
	c.send(strings.Repeat("MGET 123:user:down\r\n", commands) + "QUIT\r\n")
	all, err := io.ReadAll(c.in)
	if pushes := strings.Count(string(all), "invalidate"); err != nil || pushes != commands {
		t.Errorf("got %d pushes for %d errors: %v", pushes, commands, err)
	}
}

// A node that starts, or that is at its limit of activations, has the list later.
func TestScanOfInactiveTenant(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *rpctest.Node, p *pipes) {
		fill(n)
		n.Fail("nobody", "role", "a", cache.ErrAbsent)
		n.SetDescription(shard.Description{
			Summary: shard.Summary{Name: "nobody"},
			Load:    shard.LoadDescription{LastError: "absent", RetryScheduled: true},
		})
		c := p.dial(t)
		defer c.Close()
		c.want("SCAN 0 MATCH nobody:role:*",
			"-ERR kind: no owner of the tenant has all items of role in memory, so nobody can list them")
		n.SlowOrigin(1900 * time.Millisecond)
		c.want("SCAN 0 MATCH acme:role:*",
			"-TRYAGAIN no owner of the tenant has the current list of role yet; retry in 1s")
		c.want("SCAN 0 MATCH acme:role:*", "*[0 *[acme:role:a]]")
	})
}
