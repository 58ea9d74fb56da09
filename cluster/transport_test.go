package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/tenantry/tenantry/cluster/clustertest"
)

func TestShutdownEndsStreamsAndDials(t *testing.T) {
	inBubble(t, func(t *testing.T, network *clustertest.Network) {
		m, _ := newMetrics(nil, nil)
		peer := network.NewTransport(address(2))
		tr := newTransport(network.NewTransport(address(1)), "", addrPort(1), m)
		close(tr.ready)
		tr.start()
		outbound, err := tr.DialTimeout(address(2), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		remote, err := peer.DialTimeout(address(1), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		inbound := <-tr.StreamCh()
		network.Cut(addresses(1, 1), addresses(3, 3))
		network.NewTransport(address(3))
		results := make(chan error, 4)
		for _, conn := range []io.Reader{outbound, inbound, remote} {
			go func() { _, err := conn.Read(make([]byte, 1)); results <- err }()
		}
		go func() { _, err := tr.DialTimeout(address(3), time.Hour); results <- err }()
		synctest.Wait()
		started := time.Now()
		if err := tr.Shutdown(); err != nil {
			t.Error(err)
		}
		for range cap(results) {
			if err := <-results; err == nil {
				t.Error("a read or dial ended without an error")
			}
		}
		if took := time.Since(started); took != 0 {
			t.Errorf("took %v", took)
		}
		if _, err := tr.DialTimeout(address(2), time.Second); err == nil {
			t.Error("a dial after Shutdown succeeded")
		}
		if len(tr.open) != 0 || len(tr.inbound) != 0 {
			t.Errorf("%d streams are still tracked", len(tr.open))
		}
	})
}

// listen returns a node that listens on a free port of the loopback interface.
func listen(t *testing.T, name string, cfg Config) *node {
	t.Helper()
	n := &node{logs: new(logBuffer)}
	cfg.Name, cfg.Address, cfg.Logger = name, name+":7070", slog.New(slog.NewTextHandler(n.logs, nil))
	cfg.Bind = cmp.Or(cfg.Bind, "127.0.0.1:0")
	var err error
	n.Cluster, err = New(complete(cfg))
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Listen(); err != nil {
		t.Fatal(err)
	}
	return n
}

// withinReal is [within] for real time. Its limit is long, because a busy machine can be very slow.
// Tests in bubbles check the times.
func withinReal(t *testing.T, n *node, state string, ok func() bool) {
	t.Helper()
	const limit = time.Minute
	started, changes := time.Now(), n.Changes()
	for !ok() {
		select {
		case <-changes:
		case <-time.After(20 * time.Millisecond):
			if time.Since(started) > limit {
				t.Fatalf("not within %v: %s\n%s", limit, state, n.logs)
			}
		}
	}
	t.Logf("%v: %s", time.Since(started), state)
}

func TestSockets(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	t.Run("nodes", func(t *testing.T) { // its cleanup must run before goleak
		keys := [][]byte{[]byte("0123456789abcdef")}
		first := listen(t, "n1", Config{Keys: keys})
		seeds := []string{fmt.Sprintf("localhost:%d", first.GossipAddress().Port())}
		nodes := []*node{first}
		for i := 2; i <= 4; i++ {
			cfg := Config{Keys: keys, Join: seeds, Expect: 4}
			nodes = append(nodes, listen(t, fmt.Sprintf("n%d", i), cfg))
		}
		for _, n := range nodes {
			n.run(t)
		}
		withinReal(t, first, "all nodes see each other", func() bool {
			return allAlive(nodes, 4)
		})
		<-nodes[3].Formed()
		nodes[1].SetState(Ready)
		withinReal(t, first, "n2 is ready", func() bool {
			return first.member("n2").State == Ready
		})
		sendGarbage(t, first.GossipAddress())
		// A node that stalls for 2 s counts as dead until it refutes that.
		withinReal(t, first, "the cluster outlasts garbage", func() bool { return allAlive(nodes, 4) })
		nodes[1].stop()
		withinReal(t, first, "n2 left", func() bool { return first.sees("n2", Left) })
		_ = nodes[2].transport.NodeAwareTransport.Shutdown() // simulates a crash
		withinReal(t, first, "n3 is dead", func() bool { return first.sees("n3", Dead) })
	})
}

// sendGarbage sends garbage to a gossip port, by UDP and TCP.
func sendGarbage(t *testing.T, to netip.AddrPort) {
	t.Helper()
	rnd := rand.New(rand.NewPCG(1, 2))
	for i := range 200 {
		for _, network := range []string{"udp", "tcp"} {
			conn, err := net.Dial(network, to.String())
			if err != nil {
				t.Fatal(err)
			}
			_, _ = conn.Write(garbage(rnd))
			if i%2 == 0 {
				defer func() { _ = conn.Close() }()
			} else {
				_ = conn.Close()
			}
		}
	}
}

func TestPortInUse(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	c, err := New(complete(Config{Name: "a", Address: "a:1", Bind: l.Addr().String()}))
	if err != nil {
		t.Fatal(err)
	}
	err = c.Run(t.Context())
	if !errors.Is(err, errAddressInUse) || !strings.Contains(err.Error(), l.Addr().String()) {
		t.Errorf("error %v", err)
	}
	if err := c.Run(t.Context()); !errors.Is(err, errRunTwice) {
		t.Errorf("second Run: error %v", err)
	}
}

// After Listen, a caller that cannot continue frees the port by calling Run with a canceled
// context.
func TestCanceledRunFreesPort(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	n := listen(t, "a", Config{})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Run(ctx); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", n.GossipAddress().String())
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
}

func TestAdvertise(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	resolve := func(context.Context, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("127.0.0.7")}, nil
	}
	tests := []struct{ bind, advertise, want string }{
		{"127.0.0.1:0", "", "127.0.0.1:PORT"},
		{"localhost:0", "", "127.0.0.7:PORT"},
		{"127.0.0.1:0", "192.0.2.7:7946", "192.0.2.7:7946"},
		{"127.0.0.1:0", "192.0.2.7:0", "192.0.2.7:PORT"},
		{":0", "somewhere:0", "127.0.0.7:PORT"},
		{"[::]:0", "[2001:db8::1]:9", "[2001:db8::1]:9"},
		{"127.0.0.1:0", "0.0.0.0:9", "error"},
		{"127.0.0.1:0", "invalid", "error"},
	}
	for _, tt := range tests {
		c, err := New(complete(Config{
			Name: "a", Address: "a:1", Bind: tt.bind, Advertise: tt.advertise, Resolve: resolve,
		}))
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Listen(); err != nil {
			if tt.want != "error" || !errors.Is(err, ErrNoAdvertise) {
				t.Errorf("%+v: %v", tt, err)
			}
			continue
		}
		got := c.GossipAddress()
		want := strings.ReplaceAll(tt.want, "PORT", fmt.Sprint(got.Port()))
		if got.String() != want || got.Port() == 0 {
			t.Errorf("%+v: got %v", tt, got)
		}
		other := netip.MustParseAddrPort("192.0.2.8:7946")
		if !c.transport.isSelf(got) || c.transport.isSelf(other) {
			t.Errorf("%+v: isSelf is wrong", tt)
		}
		if err := shutdownUnused(c.transport.NodeAwareTransport); err != nil {
			t.Error(err)
		}
	}
}
