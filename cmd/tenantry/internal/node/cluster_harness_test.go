package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cluster/clustertest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/shard/ring"
)

// The addresses in a simulated network. Node number i is at 10.0.0.i.
const (
	outsideIP  = "10.0.1.1"
	busAddr    = outsideIP + ":6379"
	originAddr = outsideIP + ":9000"
)

const simulatedKinds = "testdata/simulated-kinds.yaml"

var defaults = config.Default()

// testCluster is a cluster of whole nodes in a synctest bubble. They have the default settings,
// except for their addresses and kinds. The network, the bus, and the origin are in memory.
type testCluster struct {
	*testing.T

	seed      uint64
	options   []Option
	network   *network
	outside   *host           // has the bus, the origin, and the clients
	transport *http.Transport // of the clients
	bus       *fakeBus
	origin    *fakeOrigin
	rings     *ring.Shared
	cleanups  []func()
	hasPaused atomic.Bool

	mu    sync.Mutex
	nodes []*testNode // in the order of their start, including stopped ones
}

// Option changes a default setting for a test. The external tests use options too.
type Option = func(*config.Config)

// WithoutAudits is for tests that count the reads of the origin, or that an audit would pass.
func WithoutAudits(cfg *config.Config) { cfg.Telemetry.AuditPerSecond = 0 }

// testNode is a node of a testCluster.
type testNode struct {
	*Node

	shard  *shard.Node
	host   *host
	client *client.Client
	logs   *LogBuffer
	stop   context.CancelFunc // acts as SIGTERM
	ended  chan struct{}
	// refusesAudit makes the calls of AuditService fail.
	refusesAudit atomic.Bool
	mustHandOver atomic.Bool
	peerDelay    atomic.Int64 // see delayPeers
	feedDelay    atomic.Int64 // see delayFeeds
	// delaysNextFeed gives the feeds that begin from now on a delay of their own.
	delaysNextFeed atomic.Bool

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

var seedFlag = flag.Uint64("seed", 0, "seed of the simulated clusters; 0: a new one for each")

// newSeed returns the seed of a simulation, and prints it if the test fails.
func newSeed(t *testing.T) uint64 {
	seed := cmp.Or(*seedFlag, rand.Uint64())
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		flags := fmt.Sprintf("-run '^%s$' -seed %d", strings.ReplaceAll(t.Name(), "/", "$/^"), seed)
		if small() {
			flags += " -short"
		}
		t.Logf("seed %d does not fix the order of goroutines, maps, and gossip, so repeat the test:\n"+
			"go test ./cmd/tenantry/internal/node -count 20 %s", seed, flags)
	})
	return seed
}

// random returns the random numbers of one node or client. The others do not affect them.
func (c *testCluster) random(name string) *rand.Rand {
	hash := fnv.New64()
	hash.Write([]byte(name))
	return rand.New(&lockedSource{source: rand.NewPCG(c.seed, hash.Sum64())})
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // saves a fifth of the CPU time
	postgrestest.Share(m).Run()
}

// small reports whether tests use their small sizes: with -short, and under the race detector.
func small() bool { return testing.Short() || raceEnabled }

// rounds returns how often a test repeats a step, or how long it lets time pass. Under the race
// detector that is a fifth: it costs eight times as much, and more of the same shows no new race.
func rounds[T int | time.Duration](n T) T {
	if raceEnabled {
		return n / 5
	}
	return n
}

// inBubble runs a test with a cluster of size nodes, in parallel with other tests. It begins when
// all nodes are in the ring.
func inBubble(t *testing.T, size int, test func(c *testCluster), options ...Option) {
	t.Helper()
	t.Parallel()
	simulate(t, newSeed(t), size, test, options...)
}

func simulate(t *testing.T, seed uint64, size int, test func(c *testCluster), options ...Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{
			T: t, seed: seed, options: options, network: &network{Network: clustertest.NewNetwork()},
			bus:    &fakeBus{conns: make(map[*busConn]bool), refused: make(map[string]bool)},
			origin: &fakeOrigin{replaced: make(map[string][]time.Time)},
		}
		var err error
		c.rings, err = ring.NewShared(RingSettings(c.config("", "")))
		if err != nil {
			t.Fatal(err)
		}
		c.outside = c.network.newHost(outsideIP)
		c.transport = &http.Transport{
			DialContext: c.outside.dial, MaxIdleConnsPerHost: 16, DisableCompression: true,
		}
		go c.bus.serve(c.outside.listen(busAddr))
		go http.Serve(c.outside.listen(originAddr), c.origin)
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
		c.crash(n)
	}
	c.outside.crash()
	for _, n := range c.nodes {
		<-n.ended
		if c.Failed() && len(c.nodes) < 6 {
			c.Logf("log of %s:\n%s", n.name, n.logs)
		}
	}
	time.Sleep(time.Second) // the bus and the origin finish their replies
}

// start starts the node with this number. The first and the third node are seeds.
func (c *testCluster) start(number int) *testNode {
	return c.startNamed(fmt.Sprint("n", number), number)
}

func (c *testCluster) config(name, ip string) *config.Config {
	cfg := config.Default()
	cfg.Node.Name = name
	at := config.Address(ip)
	cfg.Listen = config.Listen{RPC: at + ":7070", Admin: at + ":7071", Gossip: at + ":7946"}
	cfg.Cluster.Join = []config.Address{"10.0.0.1:7946", "10.0.0.3:7946"}
	cfg.Redis.Addresses = []config.RedisAddress{busAddr}
	cfg.Origin.URL = "http://" + originAddr
	cfg.Kinds.File = simulatedKinds
	for _, option := range c.options {
		option(cfg)
	}
	return cfg
}

// startNamed starts a node with the addresses of a number and any name.
func (c *testCluster) startNamed(name string, number int) *testNode {
	n := &testNode{
		host: c.network.newHost(fmt.Sprint("10.0.0.", number)), logs: new(LogBuffer),
		ended: make(chan struct{}), serving: true,
	}
	env := n.host.environment()
	env.Dial = c.bus.withLookup(env.Dial)
	env.Rings = c.rings
	env.Random = c.random(fmt.Sprint("node ", len(c.started())))
	var err error
	n.Node, err = New(c.config(name, n.host.ip), "test", n.logs.Logger(), env)
	if err != nil {
		c.Fatal(err)
	}
	n.shard = n.member.shard
	n.client = c.newClient(n, "")
	n.rpc.Wrap(n.hideAuditService)
	n.rpc.Wrap(n.delayPeers)
	n.rpc.Wrap(n.delayFeeds)
	n.host.onClose = func(address string) {
		if address == n.RPC() {
			c.exit(n)
		}
	}
	c.run(n)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes = append(c.nodes, n)
	return n
}

// newClient returns a client of one node. The token may be empty.
func (c *testCluster) newClient(n *testNode, token string) *client.Client {
	cfg := client.Config{Nodes: []string{"http://" + n.RPC()}, Transport: c.transport}
	if token != "" {
		cfg.Token = client.StaticToken(token)
	}
	to, err := client.New(cfg)
	if err != nil {
		c.Fatal(err)
	}
	return to
}

// run runs a node until it stops or crashes. In the end, it must have freed all tenants.
func (c *testCluster) run(n *testNode) {
	ctx, stop := context.WithCancel(c.Context())
	n.stop = stop
	go func() {
		defer close(n.ended)
		defer n.host.crash() // the process ends
		if err := n.Run(ctx); err != nil && !errors.Is(err, syscall.ENETDOWN) {
			c.Errorf("%s: %v", n.name, err)
		}
		if active := n.shard.Active(); active > 0 {
			c.Errorf("%s ends with %d active tenants", n.name, active)
		}
	}()
}

// exit is called before a node closes its rpc port.
func (c *testCluster) exit(n *testNode) {
	n.setServing(false)
	if !n.mustHandOver.Load() {
		return
	}
	if !n.shard.Drained() {
		c.Errorf("%s has left with %d tenants", n.name, n.shard.Active())
	}
	for _, other := range c.ready() {
		if r, _, _ := other.shard.Ring(); r != nil && slices.Contains(memberNames(r), n.name) {
			c.Errorf("%s has left, and is still in the ring of %s", n.name, other.name)
		}
	}
}

// leave stops a node as SIGTERM does. When its port closes, it must have no tenants, and no other
// node may forward reads to it.
func (c *testCluster) leave(n *testNode) {
	n.mustHandOver.Store(true)
	n.stop()
	<-n.ended
}

// crash stops a node without any message to the others.
func (c *testCluster) crash(n *testNode) {
	n.setServing(false)
	n.host.crash()
}

// pause makes a node look frozen to the others for some time. A bubble cannot stop its timers, so
// its own calls go on. Otherwise it would count their timeouts as failures of the origin.
func (c *testCluster) pause(n *testNode, d time.Duration) {
	c.hasPaused.Store(true)
	gossip := n.member.self().GossipAddress.String()
	c.network.Stall(gossip)
	c.network.Stall(n.RPC())
	time.Sleep(d)
	c.network.Resume(gossip)
	c.network.Resume(n.RPC())
}

// addresses returns all addresses of the nodes.
func addresses(nodes ...*testNode) (all []string) {
	for _, n := range nodes {
		for _, port := range n.host.ports {
			all = append(all, port.Addr())
		}
	}
	return all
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
				c.Logf("%s sees %v, ring %x of %d", n.name, n.member.cluster.Members(), n.shard.Epoch(),
					n.RingMembers())
			}
			c.Fatalf("not within %v: %s", timeout, condition)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return time.Since(began)
}
