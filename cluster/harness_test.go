package cluster

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenantry/tenantry/cluster/clustertest"
)

// node is a node under test.
type node struct {
	*Cluster

	endpoint *clustertest.Transport
	logs     *logBuffer
	registry *prometheus.Registry
	cancel   context.CancelFunc // ends Run
	done     chan struct{}      // closed when Run has returned
}

// logBuffer stores a log that several goroutines write to.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// inBubble runs test in virtual time, with a network of its own.
func inBubble(t *testing.T, test func(*testing.T, *clustertest.Network)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, clustertest.NewNetwork()) })
}

func address(i int) string { return fmt.Sprintf("10.0.0.%d:7946", i) }

func addresses(from, to int) (all []string) {
	for i := from; i <= to; i++ {
		all = append(all, address(i))
	}
	return all
}

func addrPort(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 7946)
}

// start starts a node at address(i). Unless cfg says otherwise, its name is n and the number, and
// its seed is address(1).
func start(t *testing.T, net *clustertest.Network, i int, cfg Config) *node {
	t.Helper()
	endpoint := net.NewTransport(address(i))
	cfg.Transport = endpoint
	return startOn(t, endpoint, i, cfg)
}

// complete fills in the required fields that a test leaves out, as a node without a file has them.
func complete(cfg Config) Config {
	cfg.RejoinInterval = cmp.Or(cfg.RejoinInterval, 30*time.Second)
	cfg.Expect = cmp.Or(cfg.Expect, 1)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return cfg
}

// setVersion changes the metadata to one that differs for each number.
func (n *node) setVersion(v uint64) { n.setMeta(func(m *Meta) { m.Version = fmt.Sprint(v) }) }

// startOn is start for a cfg.Transport that wraps the endpoint.
func startOn(t *testing.T, endpoint *clustertest.Transport, i int, cfg Config) *node {
	t.Helper()
	n := &node{endpoint: endpoint, logs: new(logBuffer), registry: prometheus.NewRegistry()}
	cfg.Registerer = n.registry
	cfg.Logger = slog.New(slog.NewTextHandler(n.logs, &slog.HandlerOptions{Level: slog.LevelDebug}))
	cfg.Name = cmp.Or(cfg.Name, fmt.Sprintf("n%d", i))
	cfg.Address = cmp.Or(cfg.Address, fmt.Sprintf("10.0.0.%d:7070", i))
	cfg.Algorithm = cmp.Or(cfg.Algorithm, "ring/1")
	if cfg.Join == nil {
		cfg.Join = []string{address(1)}
	}
	var err error
	n.Cluster, err = New(complete(cfg))
	if err != nil {
		t.Fatal(err)
	}
	n.run(t)
	return n
}

// run runs the node until stop is called or the test ends.
func (n *node) run(t *testing.T) {
	t.Helper()
	var ctx context.Context
	ctx, n.cancel = context.WithCancel(t.Context())
	n.done = make(chan struct{})
	go func() {
		defer close(n.done)
		if err := n.Run(ctx); err != nil {
			t.Errorf("%s: Run: %v", n.cfg.Name, err)
		}
	}()
	t.Cleanup(func() {
		n.stop()
		if t.Failed() {
			t.Logf("log of %s at %s:\n%s", n.cfg.Name, n.GossipAddress(), n.logs)
		}
	})
}

// stop lets the node leave.
func (n *node) stop() {
	n.cancel()
	<-n.done
}

// crash stops the node without notice.
func (n *node) crash() {
	n.endpoint.Crash()
	n.stop()
}

// startCluster starts nodes 1 to size and waits until they see each other.
func startCluster(t *testing.T, net *clustertest.Network, size int, cfg Config) []*node {
	t.Helper()
	var nodes []*node
	for i := 1; i <= size; i++ {
		nodes = append(nodes, start(t, net, i, cfg))
	}
	synctest.Wait()
	within(t, 5*time.Second, "all nodes see each other", func() bool { return allAlive(nodes, size) })
	return nodes
}

// allAlive reports whether each node sees exactly size members as Alive.
func allAlive(nodes []*node, size int) bool {
	return !slices.ContainsFunc(nodes, func(n *node) bool { return len(n.withStatus(Alive)) != size })
}

// allPresent reports whether each node sees exactly size members that are Alive or Suspect.
func allPresent(nodes []*node, size int) bool {
	return !slices.ContainsFunc(nodes, func(n *node) bool { return n.members.countAlive() != size })
}

// allSee reports whether each node sees the member with this status.
func allSee(nodes []*node, name string, s Status) bool {
	return !slices.ContainsFunc(nodes, func(n *node) bool { return !n.sees(name, s) })
}

func (n *node) sees(name string, s Status) bool {
	m := n.member(name)
	return m.Name == name && m.Status == s
}

// withStatus returns the names of all members with this status.
func (n *node) withStatus(s Status) (names []string) {
	for _, m := range n.Members() {
		if m.Status == s {
			names = append(names, m.Name)
		}
	}
	return names
}

func (n *node) member(name string) Member {
	for _, m := range n.Members() {
		if m.Name == name {
			return m
		}
	}
	return Member{}
}

// within waits until ok returns true, at most for limit. It returns the time that it waited.
func within(t *testing.T, limit time.Duration, state string, ok func() bool) time.Duration {
	t.Helper()
	started := time.Now()
	for !ok() {
		if time.Since(started) > limit {
			t.Fatalf("not within %v: %s", limit, state)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(started)
}

// throughout checks that ok returns true for the whole duration.
func throughout(t *testing.T, d time.Duration, state string, ok func() bool) {
	t.Helper()
	for started := time.Now(); time.Since(started) < d; time.Sleep(50 * time.Millisecond) {
		if !ok() {
			t.Fatalf("not true after %v: %s", time.Since(started), state)
		}
	}
}

// countLines returns the number of log lines that contain all texts.
func (n *node) countLines(texts ...string) (count int) {
	for line := range strings.Lines(n.logs.String()) {
		if !slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(line, s) }) {
			count++
		}
	}
	return count
}

// rejections returns the metric for a reason.
func (n *node) rejections(reason string) float64 {
	return testutil.ToFloat64(n.metrics.refused.WithLabelValues(reason))
}
