package flood

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// Limits is the configuration of a node that the floods exceed, as an operator would set it.
const Limits = "limits: {memory: 512MiB, tenant_bytes: 4MiB, tenant_requests_per_second: 250}\n"

// Files is the number of files that such a node may open.
const Files = 1024

// Target is the server that a flood attacks.
type Target struct {
	// Addr is the host and port of a server.
	Addr string
	// Redis gets events on the channels of a namespace.
	Redis     *redis.Client
	Namespace string
}

// Flood is a kind of misuse.
type Flood struct {
	Name string
	// Run returns when ctx has ended.
	Run func(ctx context.Context, t Target)
}

// All returns all kinds of misuse, first by a tenant, then by a client.
func All() []Flood { return slices.Concat(tenants(), []Flood{smallOrigin()}, clients()) }

// Names returns the names of all kinds of misuse.
func Names() (names []string) {
	for _, f := range All() {
		names = append(names, f.Name)
	}
	return names
}

// tenants returns the floods of one tenant.
func tenants() []Flood {
	tenant := origin.Greedy(0)
	all := []Flood{
		{"requests", func(ctx context.Context, t Target) {
			t.send(ctx, 25, 5000, same(get(tenant, "100-0")))
		}},
		{"scan", func(ctx context.Context, t Target) {
			t.send(ctx, 10, 250, numbered(func(n int64) string {
				return get(tenant, fmt.Sprintf("20000-%d", n))
			}))
		}},
		{"events", func(ctx context.Context, t Target) { t.publish(ctx, tenant, 2500) }},
		{"origin-hangs", func(ctx context.Context, t Target) {
			t.send(ctx, 100, 25, numbered(func(n int64) string {
				return get(tenant, fmt.Sprintf("hang-%d", n))
			}))
		}},
		{"unknown-keys", func(ctx context.Context, t Target) {
			t.send(ctx, 5, 12.5, numbered(func(n int64) string { return batch(tenant, n) }))
		}},
		{"unread-responses", func(ctx context.Context, t Target) {
			t.hold(ctx, 100, func(int) string {
				return "GET /v1/tenants/" + tenant + "/entries/user/1000000-0 HTTP/1.1\r\nHost: x\r\n\r\n"
			})
		}},
	}
	return append(all, Flood{"all-at-once", func(ctx context.Context, t Target) {
		var running sync.WaitGroup
		for _, f := range all {
			running.Go(func() { f.Run(ctx, t) })
		}
		running.Wait()
	}})
}

// SmallOrigin names the flood that asks for more than the few workers of an origin can do.
const SmallOrigin = "small-origin"

// WorkKey returns the key of a user that takes one of those workers; see [origin.Greedy].
func WorkKey(n int64) string { return fmt.Sprintf("work-%d", n) }

func smallOrigin() Flood {
	return Flood{SmallOrigin, func(ctx context.Context, t Target) {
		t.send(ctx, 100, 100, numbered(func(n int64) string { return get(origin.Greedy(0), WorkKey(n)) }))
	}}
}

// clients returns the floods of one client.
func clients() []Flood {
	return []Flood{
		{"open-streams", func(ctx context.Context, t Target) {
			var s streams
			text := string(s.open(1000, false))
			t.hold(ctx, 52, func(int) string { return text })
		}},
		{"slow-requests", func(ctx context.Context, t Target) {
			t.hold(ctx, 600, func(int) string { return post("Get", 100) + "{" })
		}},
		{"slow-receivers", func(ctx context.Context, t Target) {
			t.hold(ctx, 120, func(n int) string {
				return "GET /api/history/2000000-0 HTTP/1.1\r\nHost: x\r\nX-Tenant-Id: " +
					origin.Greedy(n%10) + "\r\n\r\n"
			})
		}},
		{"connections", func(ctx context.Context, t Target) {
			t.hold(ctx, 3000, func(int) string { return "" })
		}},
		{"resets", func(ctx context.Context, t Target) {
			t.send(ctx, 10, 100, func() func() []byte {
				var s streams
				return func() []byte { return s.open(50, true) }
			})
		}},
	}
}

// same returns a source of one text for [Target.send].
func same(text string) func() func() []byte {
	return func() func() []byte { return func() []byte { return []byte(text) } }
}

// numbered returns a source of different texts for [Target.send].
func numbered(text func(n int64) string) func() func() []byte {
	var n atomic.Int64
	return func() func() []byte { return func() []byte { return []byte(text(n.Add(1))) } }
}

// post returns the head of a call of CacheService with a body of n bytes.
func post(method string, n int) string {
	return fmt.Sprintf("POST /%s/%s HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"+
		"Content-Length: %d\r\n\r\n", tenantryv1connect.CacheServiceName, method, n)
}

func get(tenant, key string) string {
	body := fmt.Sprintf(`{"tenant":%q,"kind":"user","key":%q}`, tenant, key)
	return post("Get", len(body)) + body
}

// batch returns a call for 1,000 items that do not exist.
func batch(tenant string, n int64) string {
	var items strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&items, `,{"kind":"user","key":"none-%d-%d"}`, n, i)
	}
	body := fmt.Sprintf(`{"tenant":%q,"items":[%s]}`, tenant, items.String()[1:])
	return post("BatchGet", len(body)) + body
}

// dial connects from an address of its own, so that a server can tell a flood from other clients.
func (t Target) dial(ctx context.Context) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	return d.DialContext(ctx, "tcp", t.Addr)
}

// Reach returns an error if no flood can connect, such as without a loopback network.
func (t Target) Reach(ctx context.Context) error {
	c, err := t.dial(ctx)
	if err == nil {
		err = c.Close()
	}
	return err
}

// send writes texts on some connections, perSecond on all of them together, and discards what it
// receives. It replaces connections that the server closes. Source returns the function that
// returns the next text of a connection.
func (t Target) send(ctx context.Context, conns int, perSecond float64,
	source func() func() []byte) {
	var running sync.WaitGroup
	interval := time.Duration(float64(time.Second) * float64(conns) / perSecond)
	for i := range conns {
		running.Go(func() {
			ticker := time.NewTicker(interval/time.Duration(conns)*time.Duration(i) + 1) // spread
			defer ticker.Stop()
			for wait(ctx, ticker) {
				ticker.Reset(interval)
				if c, err := t.dial(ctx); err == nil {
					write(ctx, c, ticker, source())
				}
			}
		})
	}
	running.Wait()
}

// write writes a text at each tick until ctx ends or the connection is closed.
func write(ctx context.Context, c net.Conn, ticker *time.Ticker, next func() []byte) {
	defer func() { _ = c.Close() }()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })() // ends a write that waits
	go func() {
		_, _ = io.Copy(io.Discard, c)
		_ = c.Close()
	}()
	for wait(ctx, ticker) {
		if _, err := c.Write(next()); err != nil {
			return
		}
	}
}

func wait(ctx context.Context, ticker *time.Ticker) bool {
	select {
	case <-ticker.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// hold opens connections during the first half of its time, writes a text on each, and reads
// nothing until ctx ends.
func (t Target) hold(ctx context.Context, conns int, text func(i int) string) {
	end, _ := ctx.Deadline()
	ticker := time.NewTicker(time.Until(end)/2/time.Duration(conns) + 1)
	defer ticker.Stop()
	for i := 0; i < conns && wait(ctx, ticker); i++ {
		c, err := t.dial(ctx)
		if err != nil {
			continue
		}
		defer func() { _ = c.Close() }()
		_ = c.(*net.TCPConn).SetReadBuffer(4 << 10) //nolint:forcetypeassert // dial returns it
		_, _ = io.WriteString(c, text(i))
	}
	<-ctx.Done()
}

// publish publishes events that set values of a tenant.
func (t Target) publish(ctx context.Context, tenant string, perSecond int) {
	const ticks = 100 // per second
	ticker := time.NewTicker(time.Second / ticks)
	defer ticker.Stop()
	for n := 0; wait(ctx, ticker); {
		p := t.Redis.Pipeline()
		for range perSecond / ticks {
			n++
			p.Publish(ctx, t.Namespace+":"+tenant+":credit-configs", fmt.Sprintf(
				`{"eventId":"%d","tenantId":%q,"data":{"operationCode":"op-%d","newValue":%d}}`, n, tenant,
				n%100, n))
		}
		_, _ = p.Exec(ctx)
	}
}
