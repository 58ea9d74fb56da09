package testbed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
)

// The values of Config.Redis.
const (
	Standalone   = "standalone" // one server
	Endpoint     = "endpoint"   // an address that leads to the current one of two servers
	Sentinel     = "sentinel"   // three sentinels, a master, and two replicas
	RedisCluster = "cluster"    // three masters with a replica each
	Sharded      = "sharded"    // the same, with sharded pub/sub
	NoRedis      = "none"       // the nodes are replicas, and need [Postgres]
)

// RedisModes returns the values of Config.Redis.
func RedisModes() []string {
	return []string{Standalone, Endpoint, Sentinel, RedisCluster, Sharded, NoRedis}
}

const (
	// failAfter is the time until sentinels and clusters consider a silent server failed.
	failAfter = 2 * time.Second
	// nodesHost is the source address of the nodes. Each Redis process has its own.
	nodesHost = "127.0.0.1"
)

// Bus is a bus of several servers. Each announces the address of a proxy, so that all traffic of
// nodes, sentinels, and other servers can have faults. Publishers connect directly.
type Bus struct {
	topology

	cluster            *Cluster
	servers, sentinels []*Server
	proxies            []*proxy.Proxy
	// addresses and options are redis.addresses of the nodes, and the other keys of that section.
	addresses []string
	options   string
}

// topology is the way in which the servers of a bus work together.
type topology interface {
	// Shard waits until the bus is healthy, and returns the servers of a channel.
	Shard(ctx context.Context, channel string) (master *Server, replicas []*Server, err error)
	// Failover begins a planned failover, to the given replica if the topology offers a choice.
	Failover(ctx context.Context, to *Server) error

	start(ctx context.Context) error
	// publishAt succeeds only if the promise covers the server's acknowledgment.
	publishAt(ctx context.Context, s *Server, channel, message string) error
}

// Server is a Redis process of a [Bus].
type Server struct {
	*redisServer

	bus  *Bus
	host string // source address of its connections
	// front leads to the port for clients and replicas, links to the port of the cluster bus.
	front, links *proxy.Proxy
	// unreachable means that nodes cannot reach the server, so that publishers must not use it.
	unreachable atomic.Bool
}

func (c *Cluster) startBus(ctx context.Context) error {
	b := &Bus{cluster: c}
	switch c.Bus = b; c.cfg.Redis {
	case Endpoint:
		b.topology = &endpoint{bus: b}
	case Sentinel:
		b.topology = &sentinels{bus: b}
	default:
		b.topology = &shards{bus: b}
	}
	return b.start(ctx)
}

// newProxy starts a proxy whose callers are source addresses.
func (b *Bus) newProxy(target string) (*proxy.Proxy, error) {
	p, err := proxy.StartIdentifying(target, proxy.Identify{
		Stream: func(c net.Conn) (string, bool) {
			host, _, err := net.SplitHostPort(c.RemoteAddr().String())
			return host, err == nil
		},
	})
	if err == nil {
		b.proxies = append(b.proxies, p)
	}
	return p, err
}

func portOf(p *proxy.Proxy) string {
	_, port, _ := strings.Cut(p.Addr(), ":")
	return port
}

// serverConfig is the configuration of all masters and replicas.
const serverConfig = `save ""
repl-diskless-sync-delay 0
repl-ping-replica-period 1
replica-announce-ip 127.0.0.1
replica-announce-port FRONT
`

// add starts a process and appends it to a list. In its configuration, FRONT stands for the port
// that it must announce.
func (b *Bus) add(ctx context.Context, list *[]*Server, config string, args ...string) error {
	number := len(b.servers) + len(b.sentinels) + 1
	name := fmt.Sprint("redis-", number)
	dir, err := os.MkdirTemp(b.cluster.cfg.Dir, name+"-")
	if err != nil {
		return err
	}
	file := filepath.Join(dir, "redis.conf")
	s := &Server{bus: b, host: fmt.Sprint("127.0.1.", number)}
	if s.redisServer, err = b.cluster.newServer(name, append([]string{file}, args...)); err != nil {
		return err
	}
	*list = append(*list, s)
	if s.front, err = b.newProxy(s.at); err != nil {
		return err
	}
	s.front.Observe(b.cluster.observer(history.AnyNode)) // all nodes share this proxy
	config = fmt.Sprintf("dir %q\nbind-source-addr %s\n", dir, s.host) +
		strings.ReplaceAll(config, "FRONT", portOf(s.front))
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return err
	}
	return s.run(ctx)
}

// addReplicated starts a master and its replicas.
func (b *Bus) addReplicated(ctx context.Context, replicas int) error {
	config := serverConfig
	for range 1 + replicas {
		if err := b.add(ctx, &b.servers, config); err != nil {
			return err
		}
		config = serverConfig + "replicaof 127.0.0.1 " + portOf(b.servers[0].front) + "\n"
	}
	return nil
}

func clientsOf(servers []*Server) (clients []*redis.Client) {
	for _, s := range servers {
		clients = append(clients, s.client)
	}
	return clients
}

func (b *Bus) close() {
	for _, s := range slices.Concat(b.servers, b.sentinels) {
		s.close()
	}
	for _, p := range b.proxies {
		p.Close()
	}
}

var errNotTheBus = errors.New("no server of the bus acknowledged the event")

// publish publishes at a random one of the servers that the promise covers.
func (b *Bus) publish(ctx context.Context, channel, message string) error {
	for _, i := range rand.Perm(len(b.servers)) {
		s := b.servers[i]
		if !s.unreachable.Load() && b.publishAt(ctx, s, channel, message) == nil &&
			!s.unreachable.Load() {
			return nil
		}
	}
	return errNotTheBus
}

// subscribers returns the number of subscribers of each channel at all servers.
func (b *Bus) subscribers(ctx context.Context, channels []string) (map[string]int64, error) {
	count := (*redis.Client).PubSubNumSub
	if b.cluster.cfg.Redis == Sharded {
		count, channels = (*redis.Client).PubSubShardNumSub, slices.Clone(channels)
		for i := range channels {
			channels[i] = tagged(channels[i])
		}
	}
	sums := make(map[string]int64)
	for _, s := range b.servers {
		counts, err := count(s.client, ctx, channels...).Result()
		if err != nil {
			return nil, err
		}
		for channel, n := range counts {
			sums[channel] += n
		}
	}
	return sums, nil
}

// Sentinels returns the sentinels, if the bus has any.
func (b *Bus) Sentinels() []*Server { return b.sentinels }

// AwaitTakeover returns when one of the replicas has become a master.
func (b *Bus) AwaitTakeover(ctx context.Context, replicas []*Server) error {
	if e, ok := b.topology.(*endpoint); ok { // this process plays the provider
		return e.Failover(ctx, replicas[0])
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for !slices.ContainsFunc(replicas, func(s *Server) bool { return s.isMaster(ctx) }) {
		if !Sleep(ctx, 10*pollInterval) {
			return replicas[0].program.WithLog(errors.New("no replica took over"))
		}
	}
	return nil
}

// MoveSlot moves the slot of a channel to another master of a cluster.
func (b *Bus) MoveSlot(ctx context.Context, channel string) error {
	if s, ok := b.topology.(*shards); ok {
		return s.moveSlot(ctx, channel)
	}
	return errors.ErrUnsupported
}

func (s *Server) isMaster(ctx context.Context) bool {
	role, err := s.client.Do(ctx, "ROLE").Slice()
	return err == nil && role[0] == "master"
}

// Kill kills the server. The returned function starts it in its last role.
func (s *Server) Kill(ctx context.Context) (undo func() error) {
	s.unreachable.Store(true)
	s.program.Kill()
	return func() error {
		defer s.unreachable.Store(false)
		return s.run(ctx)
	}
}

// Freeze stops the execution of the server.
func (s *Server) Freeze(context.Context) (undo func() error) {
	s.unreachable.Store(true)
	s.program.Signal(syscall.SIGSTOP)
	return func() error {
		s.program.Signal(syscall.SIGCONT)
		s.unreachable.Store(false)
		return nil
	}
}

// Split separates the server from the other Redis processes. Nodes and publishers still reach it.
func (s *Server) Split(context.Context) (undo func() error) {
	set := func(f proxy.Fault) {
		for _, other := range slices.Concat(s.bus.servers, s.bus.sentinels) {
			s.setFrom(other.host, f)
			other.setFrom(s.host, f)
		}
	}
	set(proxy.Fault{Disconnect: true})
	return func() error { set(proxy.Fault{}); return nil }
}

// Cut separates the server from everybody. The connections of nodes remain open but silent.
func (s *Server) Cut(ctx context.Context) (undo func() error) {
	s.unreachable.Store(true)
	s.setFrom(nodesHost, proxy.Fault{FreezeUp: true, FreezeDown: true})
	join := s.Split(ctx)
	return func() error {
		s.setFrom(nodesHost, proxy.Fault{})
		s.unreachable.Store(false)
		return join()
	}
}

// Lose loses the data that the server sends for a while, and then breaks those connections. In a
// cluster they are its links to other servers, else those to the nodes.
func (s *Server) Lose(ctx context.Context, d time.Duration) {
	set := func(f proxy.Fault) {
		if s.links == nil {
			s.front.SetFrom(nodesHost, f)
			return
		}
		for _, other := range s.bus.servers {
			other.links.SetFrom(s.host, f)
		}
	}
	set(proxy.Fault{FreezeUp: true, FreezeDown: true})
	Sleep(ctx, d)
	set(proxy.Fault{Disconnect: true})
	set(proxy.Fault{})
}

func (s *Server) setFrom(host string, f proxy.Fault) {
	if s.front.SetFrom(host, f); s.links != nil {
		s.links.SetFrom(host, f)
	}
}
