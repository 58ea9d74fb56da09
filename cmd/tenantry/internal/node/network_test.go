package node_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// startProxy leads each new connection to the current target, and returns its own address.
func startProxy(t *testing.T, target func() string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); wg.Wait() })
	pipe := func(to, from net.Conn) { _, _ = io.Copy(to, from); _ = to.Close() }
	wg.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			server, err := net.Dial("tcp", target())
			if err != nil {
				_ = client.Close()
				continue
			}
			context.AfterFunc(t.Context(), func() { _ = client.Close() })
			wg.Go(func() { pipe(client, server) })
			wg.Go(func() { pipe(server, client) })
		}
	})
	return l.Addr().String()
}

// The old deployment stays up with its old data, and keeps the node's connections. If those only
// retired by age, it would win after max_lag, and its value would last until the TTL.
func TestBlueGreenOrigin(t *testing.T) {
	t.Parallel()
	const key = `"operationCode":"crm.leads.create"`
	for name, data := range map[string]string{
		"an event with a value":    key + `,"changedFields":["credit_cost"],"newValue":3.10`,
		"an event with only a key": key,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// Green has the change. The test publishes its event.
			changed := samplewrapper.New(samplewrapper.Config{Tenants: 3})
			changed.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(),
				http.MethodPut, creditURI, strings.NewReader(`{"creditCost":3.10}`)))
			green := httptest.NewServer(changed)
			t.Cleanup(green.Close)

			var target atomic.Value
			s := newStack(t, redistest.Start(t), patient, node.WithoutAudits, func(c *config.Config) {
				target.Store(strings.TrimPrefix(string(c.Origin.URL), "http://"))
				c.Origin.URL = config.URL("http://" + startProxy(t, func() string {
					addr, _ := target.Load().(string)
					return addr
				}))
			})
			s.activate("123")
			s.expectCost("2.5", "fresh")

			target.Store(green.Listener.Addr().String())
			s.publishEvent("crm:123:credit-configs",
				`{"eventType":"credit-config-changed","data":{`+data+`}}`)
			s.until("the node reads the new deployment", func() bool {
				cost, freshness := s.cost()
				return cost == "3.10" && freshness == "fresh"
			})
		})
	}
}

// Each node has its own address of the origin, and of one of two Redis servers.
func TestNodesBehindDifferentProxies(t *testing.T) {
	t.Parallel()
	ours, theirs := redistest.Start(t), redistest.Start(t)
	seed := config.Address("127.0.0.1:" + redistest.FreePort(t))
	start := func(name string, redis *redistest.Server) *stack {
		return newStack(t, redis, patient, func(c *config.Config) {
			c.Node.Name, c.Cluster.Join, c.Cluster.DrainTimeout = name, []config.Address{seed}, 0
			c.Redis.Addresses = []config.RedisAddress{config.RedisAddress(startProxy(t, redis.Addr))}
			if name == "first" {
				c.Listen.Gossip = seed
			}
		})
	}
	first, second, other := start("first", ours), start("second", ours), start("other", theirs)
	const ready = `tenantry_members{state="ready"}`
	first.until("two nodes form a cluster, and the third its own", func() bool {
		members := fmt.Sprint(first.metric(ready), second.metric(ready), other.metric(ready))
		return members == "221" && strings.Contains(other.logs.String(), "reason=foreign")
	})
}
