package demo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

	"github.com/alicebob/miniredis/v2"
	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/load"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/shard/ring"
	"github.com/tenantry/tenantry/subscriber"
)

// Ports of the demo, as offsets from the base port.
const (
	adminPort = iota + 1
	redisPort
	wrapperPort
	gossipPort

	// PortStep is the offset from one node's ports to the next node's.
	PortStep = 10
	// RESPPort is the offset of the highest port of a node: 7379 by default.
	RESPPort = 309
)

// Config describes a cluster. It has no defaults.
type Config struct {
	// BasePort is the rpc port of the first node.
	BasePort int
	// Nodes is the number of nodes.
	Nodes int
	// Tenants is the number of tenants besides 123.
	Tenants int
	// Latency is the time that the origin adds to each read.
	Latency time.Duration
	// Version and Release describe the binary in the list of members.
	Version, Release string
	// Report gets the reads and the number of changes every five seconds. If it is nil, the traffic
	// is a tenth as high.
	Report func(reads *load.Result, changes int64)
	// Logger gets the logs of the nodes and of the origin.
	Logger *slog.Logger
}

// Cluster is a cluster with its Redis and origin.
type Cluster struct {
	cfg     Config
	redis   *miniredis.Miniredis
	wrapper net.Listener
	nodes   []*node.Node
}

// Listen binds all ports and creates the nodes. The caller must run the cluster.
func Listen(cfg Config) (_ *Cluster, err error) {
	c := &Cluster{cfg: cfg, redis: miniredis.NewMiniRedis()}
	if err := c.redis.StartAddr(c.address(redisPort)); err != nil {
		return nil, fmt.Errorf("embedded Redis: %w", err)
	}
	if c.wrapper, err = net.Listen("tcp", c.address(wrapperPort)); err != nil {
		c.redis.Close()
		return nil, fmt.Errorf("sample origin: %w", err)
	}
	if err := c.createNodes(); err != nil {
		c.redis.Close()
		return nil, errors.Join(err, c.wrapper.Close())
	}
	return c, nil
}

// Nodes returns the nodes, in the order of their names.
func (c *Cluster) Nodes() []*node.Node { return c.nodes }

// Redis returns the host and port of the embedded Redis.
func (c *Cluster) Redis() string { return c.redis.Addr() }

// Origin returns the host and port of the sample origin.
func (c *Cluster) Origin() string { return c.wrapper.Addr().String() }

// Run runs the cluster until ctx ends. Once all nodes are ready, it calls ready and then starts the
// traffic.
func (c *Cluster) Run(ctx context.Context, ready func()) error {
	defer c.redis.Close()
	// The origin ends last. Otherwise, the nodes report it as down while they stop.
	originCtx, stopOrigin := context.WithCancel(context.WithoutCancel(ctx))
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return ServeOrigin(originCtx, c.wrapper, samplewrapper.Config{
			Tenants: c.cfg.Tenants, Latency: c.cfg.Latency, Logger: c.cfg.Logger,
		}, subscriber.Config{Addresses: []string{c.Redis()}})
	})
	g.Go(func() error {
		defer stopOrigin()
		return c.runNodes(ctx, ready)
	})
	return g.Wait()
}

func (c *Cluster) runNodes(ctx context.Context, ready func()) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, n := range c.nodes {
		g.Go(func() error { return n.Run(ctx) })
	}
	g.Go(func() error {
		if !c.awaitReady(ctx) {
			return nil
		}
		ready()
		return c.runTraffic(ctx)
	})
	return g.Wait()
}

func (c *Cluster) address(offset int) string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(c.cfg.BasePort+offset))
}

func (c *Cluster) createNodes() error {
	rings, err := ring.NewShared(node.RingSettings(config.Default()))
	if err != nil {
		return err
	}
	for i := range c.cfg.Nodes {
		env := node.Environment{Release: c.cfg.Release, Rings: rings}
		n, err := node.New(c.config(i), c.cfg.Version, c.cfg.Logger, env)
		if err != nil {
			return err
		}
		n.WrapAdmin(c.serveChanges)
		c.nodes = append(c.nodes, n)
	}
	return nil
}

// config returns the configuration of a node. The nodes wait for each other, so that no tenant
// moves while they start.
func (c *Cluster) config(i int) *config.Config {
	at := func(offset int) config.Address { return config.Address(c.address(i*PortStep + offset)) }
	cfg := config.Default()
	cfg.Node.Name = "demo-" + strconv.Itoa(i+1)
	cfg.Listen = config.Listen{
		RPC: at(0), Admin: at(adminPort), Gossip: at(gossipPort), RESP: at(RESPPort),
	}
	if cfg.Cluster.Expect = c.cfg.Nodes; i > 0 {
		cfg.Cluster.Join = []config.Address{config.Address(c.address(gossipPort))}
	}
	cfg.Redis.Addresses = []config.RedisAddress{config.RedisAddress(c.Redis())}
	cfg.Origin.URL = config.URL("http://" + c.Origin())
	cfg.Origin.MaxOutage = time.Hour
	cfg.Kinds.Preset = "crm-live"
	cfg.Tenants.Preload = []string{"123"}
	return cfg
}

// awaitReady returns true once every node is ready and has the complete ring, or false if ctx
// ends first.
func (c *Cluster) awaitReady(ctx context.Context) bool {
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for !c.ready() {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (c *Cluster) ready() bool {
	for _, n := range c.nodes {
		if ready, _, _ := n.Readiness(); !ready || n.RingMembers() < c.cfg.Nodes {
			return false
		}
	}
	return true
}
