package testbed

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
)

// A real Redis confirms a subscription, and the client leaves.
func TestProxiesRecordReconnects(t *testing.T) {
	channel := origin.ChannelOf("acme", "role:changed")
	for _, c := range []struct {
		name, mode, channel string
		subscribe           func(*redis.Client, context.Context, ...string) *redis.PubSub
		isShared            bool
	}{
		{"the proxy of a node", Standalone, channel, (*redis.Client).Subscribe, false},
		{"the proxy of a server", Endpoint, channel, (*redis.Client).Subscribe, true},
		{"sharded pub/sub", Endpoint, tagged(channel), (*redis.Client).SSubscribe, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			log := history.NewLog(nil)
			log.Add(&history.Item{Tenant: "acme"})
			client := redis.NewClient(&redis.Options{Addr: busAddress(t, c.mode, log)})
			defer client.Close()
			pubsub := c.subscribe(client, t.Context(), c.channel)
			if _, err := pubsub.Receive(t.Context()); err != nil {
				t.Fatal(err)
			}
			isReconnecting := func(node uint8) bool {
				return log.MayHaveReconnected(node, "acme", history.Never, history.Never)
			}
			if isReconnecting(1) {
				t.Error("the node reconnects while it has its subscription")
			}
			pubsub.Close()

			ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
			defer cancel()
			for !isReconnecting(1) {
				if !Sleep(ctx, pollInterval) {
					t.Fatal("the history has no reconnect")
				}
			}
			if got := isReconnecting(2); got != c.isShared {
				t.Errorf("the reconnect counts for another node: %v, want %v", got, c.isShared)
			}
		})
	}
}

// Without a view of the bus, the first reconnect would never end.
func TestUnseenBusHasNoReconnects(t *testing.T) {
	for name, cfg := range map[string]Config{"direct": {Direct: true}, "TLS": {MutualTLS: true}} {
		c := &Cluster{cfg: cfg, log: history.NewLog(nil)}
		c.log.Add(&history.Item{Tenant: "acme"})
		c.expectSubscribers()
		if c.log.MayHaveReconnected(history.AnyNode, "acme", 0, history.Never) {
			t.Errorf("%s: the history has a reconnect", name)
		}
	}
}

// busAddress starts a bus, and returns the address that the first node would use.
func busAddress(t *testing.T, mode string, log *history.Log) string {
	c := &Cluster{cfg: Config{Dir: t.TempDir(), Redis: mode, RedisServer: "redis-server"}, log: log}
	c.nodes.Store(&[]*Node{})
	t.Cleanup(c.Close)
	if err := c.startRedis(t.Context()); err != nil {
		t.Fatal(err)
	}
	if c.Bus != nil {
		return c.Bus.addresses[0]
	}
	n, err := c.newNode()
	if err != nil {
		t.Fatal(err)
	}
	return n.Bus.Addr()
}
