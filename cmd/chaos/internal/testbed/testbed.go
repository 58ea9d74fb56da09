package testbed

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/chaos/internal/proxy"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
)

// Defaults of the nodes.
const (
	DefaultMaxLag  = 10 * time.Second
	DefaultAudits  = 10
	DefaultResyncs = 500
	// DefaultReplicas is ring.replicas.
	DefaultReplicas = 2
)

// Config describes the nodes of a cluster.
type Config struct {
	// Binary is the path of the node's binary. Dir is the folder for configurations and logs.
	Binary, Dir string
	// Nodes is the number of nodes. A single node has no gossip.
	Nodes int
	// Zones is the number of zones, which get the nodes in turn; 0 means none.
	Zones int
	// Crowded is for far more nodes than cores. Each uses one core, and five start in a second.
	Crowded bool
	// Heartbeat is redis.heartbeat. ProofTTL and Bound are keys of coherence.
	Heartbeat, ProofTTL, Bound time.Duration
	// Resyncs is coherence.resync_per_second; 0 means the default.
	Resyncs int
	// Concurrency is origin.concurrency, and the limit of each tenant; 0 means the defaults.
	Concurrency int
	// Handover is cluster.warm_timeout and drain_timeout; 0 means the defaults.
	Handover time.Duration
	// Linger is cluster.drain_linger; 0 means the default.
	Linger time.Duration
	// MaxLag is origin.max_lag, and Audits is telemetry.audit_per_second. Configurations leave out
	// [DefaultMaxLag] and [DefaultAudits].
	MaxLag time.Duration
	Audits int
	// MaxOutage is origin.max_outage, and Grace is coherence.grace; 0 means the default.
	MaxOutage, Grace time.Duration
	// Preset is kinds.preset; empty means a file with the kinds of the history.
	Preset string
	// Redis is one of [RedisModes]. MutualTLS and Direct need [Standalone].
	Redis string
	// RedisServer is the name or path of the server's binary.
	RedisServer string
	// OriginType is [HTTP] or [Postgres]; empty means HTTP.
	OriginType string
	// PostgresBin is the folder with the programs of PostgreSQL; empty means the installed ones.
	PostgresBin string
	// PgBouncer is the binary of a pooler between the nodes and PostgreSQL; empty means none.
	PgBouncer string
	// Replica is redis.replica; empty means the default.
	Replica string
	// Direct connects the nodes to Redis, the origin, and each other without proxies, which take
	// processor time.
	Direct bool
	// Options is a text to append to the configuration of each node.
	Options string
	// Environment has additional variables of the nodes, such as NAME=VALUE.
	Environment []string
	// Files is the number of files that each node may open; 0 means as many as this process.
	Files int
	// Quota is the CPU time of each node, in cores; 0 means no limit. See [Cgroup].
	Quota float64
	// RESP opens a port for the Redis protocol on each node.
	RESP bool
	// Gateway gives each node the routes /current and /plain. ConfirmNo is decisions.confirm_no.
	Gateway, ConfirmNo bool
	// Ends gives the tables of [Postgres] a time at which a row ends.
	Ends bool
	// NullTenants lets some of their rows concern all tenants.
	NullTenants bool
	// Topics lets the kinds of decisions follow events too.
	Topics bool
	// View lets the nodes read a table through a view, and gives the entries of the kinds a stamp.
	View bool
	// Poll is origin.postgres.poll; 0 means the default.
	Poll time.Duration
	// RelaxedProofs is origin.postgres.relaxed_proofs.
	RelaxedProofs bool
	// Plaintext turns off what docs/security.md recommends: tokens, TLS for clients and between nodes,
	// and the encryption of the gossip.
	Plaintext bool
	// MutualTLS also requires certificates of clients, and encrypts the connections to Redis.
	MutualTLS bool
	// PlaintextCalls leaves out cluster.tls, until [Secrets.EncryptCalls] is set.
	PlaintextCalls bool
}

// HasRing reports whether the nodes know of each other.
func (c *Config) HasRing() bool { return c.Nodes > 1 && c.Redis != NoRedis }

// Cluster is a running cluster with its Redis and its origin.
type Cluster struct {
	// Redis is a client of the nodes' server that does not use a proxy. It needs [Standalone].
	// Several servers are a Bus.
	Redis *redis.Client
	Bus   *Bus
	// Database is nil unless the origin is [Postgres].
	Database *Database
	// Secrets is the zero value with Config.Plaintext.
	Secrets Secrets
	// StartTime is the time from the start of the processes to their common ring.
	StartTime time.Duration

	cfg        Config
	service    *Service // nil unless Kubernetes runs the nodes
	log        *history.Log
	definition history.Definitions // for the next configuration of a node
	ports      nodetest.Ports
	label      string // keeps clusters apart that reuse each other's ports
	nodes      atomic.Pointer[[]*Node]
	redis      *redisServer
	sockets    sockets
	publishers atomic.Pointer[redisServer] // the server that publishers use
	// These count the calls of StartWrongServer and DemoteRedis.
	wrongServers, demotions int
	originAt                string
	prometheus              *Prometheus      // nil unless it was started
	balancer                *proxy.Proxy     // nil unless the nodes are replicas
	bare                    nodetest.Program // see StartBare
	admin                   http.Client
	server                  *http.Server
	stopped                 chan struct{} // closed when server has ended
}

// New starts a cluster. Call [Cluster.Close] even after an error.
func New(ctx context.Context, cfg Config, log *history.Log, o *origin.Origin) (*Cluster, error) {
	c := &Cluster{cfg: cfg, log: log, label: fmt.Sprintf("chaos-%x", rand.Uint64())}
	c.definition = history.Plain
	c.nodes.Store(&[]*Node{})
	if cfg.HasRing() && !cfg.Direct {
		if err := checkCallers(); err != nil {
			return c, fmt.Errorf("the proxies cannot tell the nodes apart: %w", err)
		}
	}
	if !cfg.Plaintext {
		if err := c.createSecrets(); err != nil {
			return c, err
		}
	}
	c.admin = *c.NewClient(&http.Transport{DisableCompression: true}) // saves the nodes' CPU time
	if err := c.startRedis(ctx); err != nil {
		return c, fmt.Errorf("redis-server: %w", err)
	}
	if err := c.startOrigin(ctx, o); err != nil {
		return c, err
	}
	if err := c.startNodes(ctx); err != nil || cfg.Redis != NoRedis {
		return c, err
	}
	return c, c.startBalancer()
}

func (c *Cluster) startOrigin(ctx context.Context, o *origin.Origin) error {
	if c.cfg.OriginType == Postgres {
		return c.startDatabase(ctx, o)
	}
	return c.serveOrigin("127.0.0.1:0", o)
}

func (c *Cluster) serveOrigin(address string, o *origin.Origin) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	c.originAt = l.Addr().String()
	c.server = &http.Server{Handler: o, ReadHeaderTimeout: time.Minute}
	c.stopped = make(chan struct{})
	go func() {
		defer close(c.stopped)
		_ = c.server.Serve(l)
	}()
	return nil
}

// kindsFile returns the kinds of the nodes, without stamps.
func (c *Cluster) kindsFile() string {
	kinds := origin.KindsFile(c.log.Kinds)
	if c.Database != nil {
		kinds = origin.TableKindsFile(c.log.Kinds, c.cfg.Ends)
	}
	if c.cfg.NullTenants {
		kinds = origin.WithNullTenants(kinds)
	}
	if c.cfg.Topics {
		kinds = origin.WithTopics(kinds)
	}
	if c.cfg.View {
		kinds = origin.WithView(kinds)
	}
	return kinds
}

// startNodes starts all nodes at once, because they wait for each other.
func (c *Cluster) startNodes(ctx context.Context) error {
	if err := c.write("kinds.yaml", c.kindsFile()); err != nil {
		return err
	}
	for range c.cfg.Nodes {
		if _, err := c.newNode(); err != nil {
			return err
		}
	}
	g, starting := errgroup.WithContext(ctx)
	for _, n := range c.Nodes() {
		if err := n.configure(); err != nil {
			return err
		}
	}
	if c.cfg.View {
		if _, err := c.Database.command(ctx, "tables", "--write"); err != nil {
			return err
		}
	}
	if c.Database != nil {
		if err := c.Database.Migrate(ctx); err != nil {
			return err
		}
	}
	defer func(begin time.Time) { c.StartTime = time.Since(begin) }(time.Now())
	for _, n := range c.Nodes() {
		g.Go(func() error { return n.Start(starting) })
		if c.cfg.Crowded {
			Sleep(starting, 200*time.Millisecond)
		}
	}
	if err := g.Wait(); err != nil || !c.cfg.HasRing() {
		return err
	}
	return c.AwaitWholeRing(ctx)
}

// write writes a file at once, because nodes may read it at any time.
func (c *Cluster) write(name, text string) error {
	path := filepath.Join(c.cfg.Dir, name)
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Nodes returns all nodes, running or not.
func (c *Cluster) Nodes() []*Node { return *c.nodes.Load() }

// Running returns the nodes that are neither down nor draining.
func (c *Cluster) Running() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *Node) bool { return n.down.Load() })
}

// AddNode starts another node and returns it when it is ready.
func (c *Cluster) AddNode(ctx context.Context) (*Node, error) {
	n, err := c.newNode()
	if err != nil {
		return nil, err
	}
	if err := n.configure(); err != nil {
		return nil, err
	}
	return n, n.Start(ctx)
}

// AddTemporary starts a node beyond the configured number. It reuses one that has ended.
func (c *Cluster) AddTemporary(ctx context.Context) (*Node, error) {
	for _, n := range c.Nodes()[c.cfg.Nodes:] {
		if n.PID() == 0 {
			return n, n.Start(ctx)
		}
	}
	return c.AddNode(ctx)
}

// AwaitRing returns when all running nodes have the same ring.
func (c *Cluster) AwaitRing(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	isSame := func() bool { return SameRing(ctx, c.Running()) }
	if c.cfg.HasRing() && !nodetest.Await(ctx, 10*pollInterval, isSame) {
		return fmt.Errorf("the nodes have no common ring after %v", readyTimeout)
	}
	return nil
}

// SameRing reports whether all of the nodes have the same ring.
func SameRing(ctx context.Context, nodes []*Node) bool {
	epoch := 0.0
	for _, n := range nodes {
		m, err := n.Metrics(ctx)
		mine := m["tenantry_ring_epoch"]
		if err != nil || mine == 0 || epoch != 0 && mine != epoch {
			return false
		}
		epoch = mine
	}
	return epoch != 0
}

// Direction is a direction between some nodes and the others.
type Direction int

// The directions.
const (
	To Direction = iota
	From
	Both
)

// SetGossip sets a fault of the gossip between some nodes and the others.
func (c *Cluster) SetGossip(some []*Node, d Direction, f proxy.Fault) {
	c.between(some, d, func(from, to *Node) { to.gossipProxy.SetFrom(from.Name, f) })
}

// SetCalls sets a fault of the calls between some nodes and the others. The direction
// applies to requests; answers take the same connection.
func (c *Cluster) SetCalls(some []*Node, d Direction, f proxy.Fault) {
	c.between(some, d, func(from, to *Node) { to.rpcProxy.SetFrom(from.Name, f) })
}

// Reconnect breaks the connections for calls between nodes. New ones work. It has no effect with
// Config.Direct.
func (c *Cluster) Reconnect() {
	for _, n := range c.Nodes() {
		c.SetCalls([]*Node{n}, To, proxy.Fault{Disconnect: true})
		c.SetCalls([]*Node{n}, To, proxy.Fault{})
	}
}

// Split cuts the links between some nodes and the others. All still reach Redis and the origin.
func (c *Cluster) Split(some []*Node) { c.setLinks(some, proxy.Fault{Disconnect: true}) }

// Heal restores the links that [Cluster.Split] cut.
func (c *Cluster) Heal(some []*Node) { c.setLinks(some, proxy.Fault{}) }

func (c *Cluster) setLinks(some []*Node, f proxy.Fault) {
	c.SetGossip(some, Both, f)
	c.SetCalls(some, Both, f)
}

func (c *Cluster) between(some []*Node, d Direction, set func(from, to *Node)) {
	for _, one := range some {
		for _, other := range c.Nodes() {
			if slices.Contains(some, other) {
				continue
			}
			if d != From {
				set(other, one)
			}
			if d != To {
				set(one, other)
			}
		}
	}
}

// Close ends all processes and waits for them.
func (c *Cluster) Close() {
	c.admin.CloseIdleConnections()
	if c.prometheus != nil {
		c.prometheus.program.Kill()
	}
	c.bare.Kill()
	if c.balancer != nil {
		c.balancer.Close()
	}
	for _, n := range c.Nodes() {
		n.close()
	}
	if c.redis != nil {
		c.redis.close()
	}
	if c.Bus != nil {
		c.Bus.close()
	}
	if c.Database != nil {
		c.Database.close()
	}
	c.ports.Release()
	if c.server != nil {
		_ = c.server.Close()
		<-c.stopped
	}
}
