package testbed

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// endpoint is the address of a managed service. A failover leads new connections to the new master.
// The old one keeps its connections and its role until the next call of Shard.
type endpoint struct {
	bus     *Bus
	address *proxy.Proxy
	master  atomic.Pointer[Server]
}

func (e *endpoint) start(ctx context.Context) (err error) {
	b := e.bus
	if err := b.addReplicated(ctx, 1); err != nil {
		return err
	}
	e.master.Store(b.servers[0])
	if e.address, err = b.newProxy(b.servers[0].front.Addr()); err == nil {
		b.addresses = []string{e.address.Addr()}
	}
	return err
}

func (e *endpoint) Shard(ctx context.Context, _ string) (*Server, []*Server, error) {
	master := e.master.Load()
	replicas := without(e.bus.servers, master)
	return master, replicas, Retry(ctx, func() error {
		return replicas[0].client.ReplicaOf(ctx, "127.0.0.1", portOf(master.front)).Err()
	})
}

func (e *endpoint) Failover(ctx context.Context, to *Server) error {
	ctx = context.WithoutCancel(ctx) // at the end of a run, a node that restarts still needs a master
	err := Retry(ctx, func() error { return to.client.ReplicaOf(ctx, "NO", "ONE").Err() })
	e.master.Store(to)
	e.address.SetFrom(nodesHost, proxy.Fault{Target: to.front.Addr()})
	return err
}

func (e *endpoint) publishAt(ctx context.Context, s *Server, channel, message string) error {
	return publishWhile(ctx, s, channel, message, func() bool { return e.master.Load() == s })
}

// publishWhile publishes at a server that is part of the bus before and afterward.
func publishWhile(ctx context.Context, s *Server, channel, message string,
	isBus func() bool) error {
	if !isBus() || s.client.Publish(ctx, channel, message).Err() != nil || !isBus() {
		return errNotTheBus
	}
	return nil
}

func without(servers []*Server, one *Server) []*Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s *Server) bool { return s == one })
}

// sentinels are three sentinels with a master and two replicas. Publishers use any server that
// calls itself a master, like clients that have not heard of a failover.
type sentinels struct {
	bus   *Bus
	admin redistest.SentinelAdmin
}

func (t *sentinels) start(ctx context.Context) error {
	b := t.bus
	if err := b.addReplicated(ctx, 2); err != nil {
		return err
	}
	t.admin.ServerClients = clientsOf(b.servers)
	if _, err := t.admin.Await(ctx); err != nil { // sentinels look for replicas only every 10 s
		return err
	}
	config := fmt.Sprintf(`sentinel monitor %s 127.0.0.1 %s 2
sentinel down-after-milliseconds %[1]s %[3]d
sentinel failover-timeout %[1]s 5000
sentinel announce-ip 127.0.0.1
sentinel announce-port FRONT
`, redistest.MasterName, portOf(b.servers[0].front), failAfter.Milliseconds())
	for i := range 3 {
		if err := b.add(ctx, &b.sentinels, config, "--sentinel"); err != nil {
			return err
		}
		b.addresses = append(b.addresses, b.sentinels[i].front.Addr())
	}
	b.options = option("mode", Sentinel) + option("master_name", redistest.MasterName)
	t.admin.SentinelClients = clientsOf(b.sentinels)
	_, err := t.admin.Await(ctx)
	return err
}

func (t *sentinels) Shard(ctx context.Context, _ string) (*Server, []*Server, error) {
	i, err := t.admin.Await(ctx)
	return t.bus.servers[i], without(t.bus.servers, t.bus.servers[i]), err
}

func (t *sentinels) Failover(ctx context.Context, _ *Server) error { return t.admin.Failover(ctx) }

func (t *sentinels) publishAt(ctx context.Context, s *Server, channel, message string) error {
	return publishWhile(ctx, s, channel, message, func() bool { return s.isMaster(ctx) })
}

// shards are a Redis Cluster. Publishers use any server that accepts the event, also a replica.
type shards struct {
	bus   *Bus
	admin redistest.ClusterAdmin
}

func (t *shards) start(ctx context.Context) error {
	const masters = 3
	b := t.bus
	for i := range 2 * masters {
		at, err := b.cluster.ports.Reserve()
		if err != nil {
			return err
		}
		_, port, _ := strings.Cut(at, ":")
		links, err := b.newProxy(at)
		if err != nil {
			return err
		}
		if err := b.add(ctx, &b.servers, serverConfig+fmt.Sprintf(`cluster-enabled yes
cluster-port %s
cluster-announce-ip 127.0.0.1
cluster-announce-port FRONT
cluster-announce-bus-port %s
cluster-node-timeout %d
cluster-replica-validity-factor 0
cluster-allow-replica-migration no
`, port, portOf(links), failAfter.Milliseconds())); err != nil {
			return err
		}
		if b.servers[i].links = links; i < masters { // the nodes find the others
			b.addresses = append(b.addresses, b.servers[i].front.Addr())
		}
	}
	b.options = option("mode", RedisCluster) + option("sharded", b.cluster.cfg.Redis == Sharded)
	t.admin = clientsOf(b.servers)
	return t.admin.Form(ctx, masters, failAfter)
}

func (t *shards) Shard(ctx context.Context, channel string) (*Server, []*Server, error) {
	if err := t.admin.Await(ctx); err != nil {
		return nil, nil, err
	}
	master, indexes, err := t.admin.Shard(ctx, tagged(channel))
	var replicas []*Server
	for _, i := range indexes {
		replicas = append(replicas, t.bus.servers[i])
	}
	if err == nil && len(replicas) == 0 {
		err = fmt.Errorf("the master of %s has no replica", channel)
	}
	return t.bus.servers[master], replicas, err
}

func (t *shards) Failover(ctx context.Context, to *Server) error {
	return to.client.ClusterFailover(ctx).Err()
}

func (t *shards) moveSlot(ctx context.Context, channel string) error {
	from, _, err := t.Shard(ctx, channel)
	if err != nil {
		return err
	}
	for i, s := range t.bus.servers {
		if s != from && s.isMaster(ctx) {
			return t.admin.MoveSlot(ctx, tagged(channel), i)
		}
	}
	return fmt.Errorf("no other master can take %s", channel)
}

func (t *shards) publishAt(ctx context.Context, s *Server, channel, message string) error {
	if t.bus.cluster.cfg.Redis == Sharded {
		return s.client.SPublish(ctx, tagged(channel), message).Err()
	}
	return s.client.Publish(ctx, channel, message).Err()
}

// tagged returns the name of a channel in sharded pub/sub.
func tagged(channel string) string {
	namespace, rest, _ := strings.Cut(channel, ":")
	tenant, topic, _ := strings.Cut(rest, ":")
	return namespace + ":{" + tenant + "}:" + topic
}
