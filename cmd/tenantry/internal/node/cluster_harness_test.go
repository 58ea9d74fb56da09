package node

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cluster"
	"github.com/tenantry/tenantry/cluster/clustertest"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/shard/ring"
)

// testCluster is a cluster in a synctest bubble. Gossip, rings, forwarding, and caches are real.
// The network, the bus, and the origin are in memory.
type testCluster struct {
	*testing.T

	gossip   *clustertest.Network
	hosts    *rpctest.Network
	links    *rpctest.Links
	bus      *fakeBus
	origin   *fakeOrigin
	rings    *ring.Shared
	cleanups []func()
	// auditRate applies to the nodes that start next. With 0, they have no auditor.
	auditRate int
	// users serves the kind user to the nodes that start next. Nil: origin does.
	users cache.Origin
	// configureCache applies to the nodes that start next. It may be nil.
	configureCache func(*cache.Config)
	hasPaused      atomic.Bool

	mu    sync.Mutex
	nodes []*testNode // in the order of their start, including stopped ones
}

// testNode is a node without listeners of its own: the cluster's network serves its handler.
type testNode struct {
	*member

	name, gossipAddr, rpcAddr string

	cache     *cache.Cache
	auditor   *shard.Auditor
	bus       *fakeConn
	transport *clustertest.Transport
	handler   *rpc.Handler
	host      *rpctest.Host
	client    *client.Client
	logs      *LogBuffer
	stop      context.CancelFunc
	ended     chan struct{}

	mu       sync.Mutex
	serving  bool
	switches int // how often serving has changed
}

// LogBuffer is a log that many goroutines write to. The external tests use it too.
type LogBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *LogBuffer) Write(text []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(text)
}

// Logger returns a logger that writes to b.
func (b *LogBuffer) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(b, nil)) }

func (b *LogBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// testRing is small, so that building it is fast.
var testRing = ring.Settings{Partitions: 271, VirtualNodes: 20, Load: 1.25, Replicas: 2}

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // saves a fifth of the CPU time
	m.Run()
}

// small reports whether tests use their small sizes: with -short, and under the race detector.
func small() bool { return testing.Short() || raceEnabled }

// inBubble runs a test with a cluster of size nodes, in parallel with other tests. It begins when
// all nodes are in the ring.
func inBubble(t *testing.T, size int, test func(c *testCluster)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{
			T: t, gossip: clustertest.NewNetwork(), hosts: &rpctest.Network{},
			bus:    &fakeBus{conns: make(map[*fakeConn]bool)},
			origin: &fakeOrigin{replaced: make(map[string][]time.Time)},
		}
		c.links = &rpctest.Links{Network: c.hosts}
		var err error
		if c.rings, err = ring.NewShared(testRing); err != nil {
			t.Fatal(err)
		}
		defer c.stopAll()
		for i := range size {
			c.start(i + 1)
		}
		if size > 0 {
			c.awaitRing(10 * time.Second)
		}
		test(c)
	})
}

// forEachSize runs a test with clusters of several sizes. A small run has only the smallest.
func forEachSize(t *testing.T, test func(c *testCluster, size int)) {
	t.Helper()
	t.Parallel()
	sizes := []int{3, 5, 9}
	if small() {
		sizes = sizes[:1]
	}
	for _, size := range sizes {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			inBubble(t, size, func(c *testCluster) { test(c, size) })
		})
	}
}

func (c *testCluster) stopAll() {
	for _, cleanup := range c.cleanups {
		cleanup()
	}
	for _, n := range c.nodes {
		n.stop()
		<-n.ended
		if c.Failed() && len(c.nodes) < 6 {
			c.Logf("log of %s:\n%s", n.name, n.logs)
		}
	}
}

// start starts the node with this number. The first and the third node are seeds.
func (c *testCluster) start(number int) *testNode {
	return c.startNamed(fmt.Sprint("n", number), number)
}

// startNamed starts a node with the addresses of a number and any name.
func (c *testCluster) startNamed(name string, number int) *testNode {
	n := &testNode{
		name: name, gossipAddr: fmt.Sprintf("10.0.0.%d:7946", number),
		rpcAddr: fmt.Sprintf("10.0.0.%d:7070", number), bus: newFakeConn(name), logs: new(LogBuffer),
		ended: make(chan struct{}), serving: true,
	}
	log := slog.New(slog.NewTextHandler(n.logs, nil))
	kinds := testKinds()
	var source cache.Origin = c.origin
	if c.users != nil {
		source = withUsers{c.origin, c.users}
	}
	cfg := cache.Config{Kinds: kinds, Origin: source, Bound: bound}
	if c.configureCache != nil {
		c.configureCache(&cfg)
	}
	n.cache = cache.New(cfg)
	n.member = &member{
		shard: shard.New(shard.Config{
			Kinds: kinds, Cache: n.cache, IdleTimeout: 5 * time.Minute, Logger: log,
		}),
		timeouts: timeouts{warm: 10 * time.Second, drain: 20 * time.Second}, log: log,
	}
	n.shard.SetBus(n.bus)
	n.bus.handler = n.shard
	n.transport = c.gossip.NewTransport(n.gossipAddr)
	if err := n.join(cluster.Config{
		Name: name, Address: n.rpcAddr, Algorithm: testRing.Algorithm(), Transport: n.transport,
		Join: []string{"10.0.0.1:7946", "10.0.0.3:7946"}, Logger: log,
	}, peers.Config{Transport: c.links.From(n.rpcAddr), Logger: log}, c.rings); err != nil {
		c.Fatal(err)
	}
	if c.auditRate > 0 {
		n.auditor = shard.NewAuditor(n.shard, shard.AuditConfig{
			PerSecond: c.auditRate, MaxLag: 10 * time.Second, Invalidate: n.peers.Invalidate,
			HasRoom: func(string, *cache.Kind) bool { return true },
		})
	}
	n.handler = rpc.NewHandler(rpc.Config{
		Node: n.shard, Readiness: n.shard, Authenticate: tenantAdmin, Name: name,
		Epoch: n.shard.Epoch, Peers: n.peers, Secrets: []string{n.token()}, Members: n.list,
		Logger: log, Auditor: n.auditor, TenantOriginConcurrency: func(string) int { return 8 },
	})
	n.host = c.hosts.Serve(n.rpcAddr, n.handler)
	var err error
	n.client, err = client.New(client.Config{
		Nodes: []string{"http://" + n.rpcAddr}, Transport: c.links.From("client"),
	})
	if err != nil {
		c.Fatal(err)
	}
	c.bus.add(n.bus)
	c.run(n)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes = append(c.nodes, n)
	return n
}

// withUsers is an origin that reads users from another one.
type withUsers struct {
	cache.Origin

	users cache.Origin
}

func (o withUsers) Get(ctx context.Context, tenant string, kind *cache.Kind, key,
	etag string) (cache.Document, error) {
	if kind.Name == "user" {
		return o.users.Get(ctx, tenant, kind, key, etag)
	}
	return o.Origin.Get(ctx, tenant, kind, key, etag)
}

func testKinds() []*cache.Kind {
	kind := func(id int, name string, class cache.Class) *cache.Kind {
		return &cache.Kind{
			ID: id, Name: name, Class: class, TTL: time.Hour, NegativeTTL: time.Minute,
			MaxStale: time.Minute, ConfirmAfter: 200 * time.Millisecond, Listed: class == cache.Critical,
		}
	}
	return []*cache.Kind{kind(0, "cost", cache.Critical), kind(1, "user", cache.Reference)}
}

// run runs a node until it is stopped. In the end, the node must have unfollowed all tenants.
func (c *testCluster) run(n *testNode) {
	ctx, stop := context.WithCancel(c.Context())
	n.stop = stop
	g, ctx := errgroup.WithContext(ctx)
	for _, run := range append(n.tasks(), n.bus.run, n.cache.Run) {
		g.Go(func() error { return run(ctx) })
	}
	if n.auditor != nil {
		g.Go(func() error { return n.auditor.Run(ctx) })
	}
	go func() {
		defer close(n.ended)
		if err := g.Wait(); err != nil {
			c.Errorf("%s: %v", n.name, err)
		}
		if left := n.bus.tenants(); len(left) > 0 || n.shard.Active() > 0 {
			c.Errorf("%s still follows %v at the end, with %d active tenants", n.name, left,
				n.shard.Active())
		}
		c.bus.remove(n.bus)
	}()
}

// leave stops a node as SIGTERM does. Once it has left, no other node may call it.
func (c *testCluster) leave(n *testNode) {
	c.Helper()
	n.leave(c.Context())
	if !n.shard.Drained() {
		c.Errorf("%s has left with %d tenants", n.name, n.shard.Active())
	}
	n.setServing(false)
	time.Sleep(100 * time.Millisecond) // finish the calls in flight
	n.host.Requests()
	time.Sleep(300 * time.Millisecond)
	for _, path := range n.host.Requests() {
		if path == tenantryv1connect.PeerServiceGetProcedure {
			c.Errorf("%s has left and still gets reads", n.name)
		}
	}
	n.kill()
}

// crash stops a node without any message to the others.
func (c *testCluster) crash(n *testNode) {
	n.setServing(false)
	n.transport.Crash()
	c.bus.remove(n.bus)
	n.kill()
}

// kill closes the connections of a node and stops it.
func (n *testNode) kill() {
	n.host.Kill()
	n.stop()
	<-n.ended
}

// pause freezes the process of a node for some time.
func (c *testCluster) pause(n *testNode, d time.Duration) {
	c.hasPaused.Store(true)
	c.gossip.Stall(n.gossipAddr)
	n.host.Freeze()
	time.Sleep(d)
	c.gossip.Resume(n.gossipAddr)
	n.host.Work(0)
}

// setServing decides whether clients send requests to the node.
func (n *testNode) setServing(serving bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.serving = serving
	n.switches++
}

func (n *testNode) isServing() (serving bool, switches int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.serving, n.switches
}

// serving returns the nodes to which clients send requests.
func (c *testCluster) serving() []*testNode {
	return slices.DeleteFunc(c.started(), func(n *testNode) bool {
		serving, _ := n.isServing()
		return !serving
	})
}

func (c *testCluster) started() []*testNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.nodes)
}

// awaitRing waits until the nodes have the same ring, with themselves as the only members. The
// default is all serving nodes.
func (c *testCluster) awaitRing(timeout time.Duration, nodes ...*testNode) {
	c.Helper()
	if nodes == nil {
		nodes = c.serving()
	}
	var want []string
	for _, n := range nodes {
		want = append(want, n.name)
	}
	slices.Sort(want)
	took := c.await(timeout, fmt.Sprint("one ring of ", want), func() bool {
		epoch := nodes[0].shard.Epoch()
		return !slices.ContainsFunc(nodes, func(n *testNode) bool {
			r, _, _ := n.shard.Ring()
			return r == nil || r.Epoch() != epoch || !slices.Equal(want, memberNames(r))
		})
	})
	c.Logf("one ring of %v after %v", want, took)
}

func memberNames(r *ring.Ring) []string {
	indexes := make([]uint32, len(r.Members()))
	for i := range indexes {
		indexes[i] = uint32(i)
	}
	return r.Names(indexes)
}

// await waits for a condition and returns how long that took.
func (c *testCluster) await(timeout time.Duration, condition string, ok func() bool) time.Duration {
	c.Helper()
	began := time.Now()
	for synctest.Wait(); !ok(); synctest.Wait() {
		if time.Since(began) > timeout {
			for _, n := range c.serving() {
				c.Logf("%s sees %v, ring %x of %d", n.name, n.cluster.Members(), n.shard.Epoch(),
					n.ringSize())
			}
			c.Fatalf("not within %v: %s", timeout, condition)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return time.Since(began)
}
