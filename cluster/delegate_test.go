package cluster

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenantry/tenantry/cluster/clustertest"
)

func TestOtherAlgorithmIsRejected(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 3, Config{})
		other := start(t, net, 4, Config{Algorithm: "ring/2", Join: addresses(1, 3)})
		throughout(t, time.Minute, "the clusters stay separate", func() bool {
			return allPresent(nodes, 3) && allPresent([]*node{other}, 1)
		})
		first := nodes[0]
		lines := first.countLines("WARN", "peer rejected", "peer=n4", "reason=algorithm", "ring/2",
			"ring/1")
		if lines != 1 {
			t.Errorf("%d log lines, want 1:\n%s", lines, first.logs)
		}
		if n := other.countLines("WARN", "peer rejected", "reason=algorithm"); n < 1 || n > 3 {
			t.Errorf("other node: %d log lines, want one per peer", n)
		}
		if first.rejections(reasonAlgorithm) == 0 {
			t.Error("the rejection was not counted")
		}
	})
}

// A member that restarts with another algorithm at the same address answers memberlist's probes,
// but must not pass for the former member.
func TestRestartWithOtherAlgorithmIsDeath(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 3, Config{})
		nodes[2].crash()
		other := start(t, net, 3, Config{Algorithm: "ring/2", Join: addresses(1, 1)})
		took := within(t, 5*time.Second, "n3 is dead", func() bool {
			return allSee(nodes[:2], "n3", Dead)
		})
		t.Logf("detected in %v", took)
		throughout(t, time.Minute, "n3 stays dead", func() bool {
			return allSee(nodes[:2], "n3", Dead) && allAlive([]*node{other}, 1)
		})
		other.crash()
		nodes[2] = start(t, net, 3, Config{})
		within(t, 10*time.Second, "n3 is back with the right algorithm", func() bool {
			return allAlive(nodes, 3)
		})
	})
}

// startMemberlist starts a memberlist node named foreign at address(4). It has the given metadata
// instead of a [Cluster].
func startMemberlist(t *testing.T, network *clustertest.Network, label string, keys [][]byte,
	meta []byte) *memberlist.Memberlist {
	t.Helper()
	cfg := gossipConfig()
	cfg.Transport = network.NewTransport(address(4))
	cfg.Name, cfg.Label, cfg.BindPort = "foreign", label, 7946
	cfg.Delegate = fixedMeta{meta: meta}
	cfg.LogOutput = new(logBuffer)
	if len(keys) > 0 {
		cfg.Keyring, _ = memberlist.NewKeyring(keys, keys[0])
	}
	list, err := memberlist.Create(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = list.Shutdown()
		time.Sleep(10 * time.Second) // Shutdown does not wait for memberlist's goroutines
	})
	return list
}

// fixedMeta is a delegate with constant metadata.
type fixedMeta struct {
	delegate
	meta []byte
}

func (f fixedMeta) NodeMeta(int) []byte { return f.meta }

func TestInvalidMetadataIsRejected(t *testing.T) {
	valid := (&Meta{ID: newID(), Address: "a:1", Algorithm: "ring/1"}).encode()
	tests := map[string][]byte{
		"none":              nil,
		"garbage":           []byte("\xff\xfe garbage"),
		"truncated":         valid[:len(valid)-1],
		"largest":           bytes.Repeat([]byte{1}, memberlist.MetaMaxSize),
		"fake log line":     appendField(slices.Clone(valid), tagZone, []byte("z\nlevel=ERROR")),
		"address too large": appendField(slices.Clone(valid), tagAddress, bytes.Repeat([]byte("a"), 161)),
	}
	for name, meta := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, net *clustertest.Network) {
				nodes := startCluster(t, net, 2, Config{})
				list := startMemberlist(t, net, "tenantry", nil, meta)
				for range 3 {
					_, _ = list.Join(addresses(1, 2))
					time.Sleep(3 * time.Second)
				}
				if !allAlive(nodes, 2) || nodes[0].member("foreign").Name != "" {
					t.Errorf("members %v", nodes[0].Members())
				}
				for _, n := range nodes {
					if got := n.countLines("WARN", "peer rejected", "reason=metadata"); got != 1 {
						t.Errorf("%d log lines, want 1:\n%s", got, n.logs)
					}
				}
			})
		})
	}
}

// These peers cannot be simulated with memberlist, because it would not send such messages.
func TestInvalidPeersAreRejected(t *testing.T) {
	c, err := New(complete(Config{Name: "a", Address: "a:1"}))
	if err != nil {
		t.Fatal(err)
	}
	d := delegate{c}
	addr := net.IPv4(10, 0, 0, 1)
	valid := (&Meta{ID: newID(), Address: "a:1"}).encode()
	for _, tt := range []struct {
		node *memberlist.Node
		want string // part of the error; empty if valid
	}{
		{&memberlist.Node{Name: "b", Meta: valid, Addr: addr, Port: 1}, ""},
		{&memberlist.Node{Name: "b", Meta: make([]byte, 60_000), Addr: addr, Port: 1}, "60000 bytes"},
		{&memberlist.Node{Name: strings.Repeat("b", 10_000), Addr: addr, Port: 1}, "name"},
		{&memberlist.Node{Name: "b", Meta: valid, Port: 1}, "invalid gossip address"},
		{&memberlist.Node{Name: "b", Meta: valid, Addr: []byte{1, 2, 3}, Port: 1},
			"invalid gossip address"},
		{&memberlist.Node{Name: "b", Meta: valid, Addr: net.IPv6zero, Port: 1}, "invalid gossip address"},
		{&memberlist.Node{Name: "b", Meta: valid, Addr: addr}, "invalid gossip address"},
	} {
		for call, err := range map[string]error{
			"NotifyAlive": d.NotifyAlive(tt.node),
			"NotifyMerge": d.NotifyMerge([]*memberlist.Node{tt.node}),
		} {
			switch {
			case tt.want == "" && err != nil:
				t.Errorf("%s: valid peer: %v", call, err)
			case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
				t.Errorf("%s: error %v, want %q", call, err, tt.want)
			case err != nil && len(err.Error()) > 300:
				t.Errorf("%s: error of %d bytes", call, len(err.Error()))
			}
		}
	}
}

func TestMetadataOfLaterVersionIsAccepted(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 2, Config{})
		m := Meta{ID: newID(), Address: "a:1", Algorithm: "ring/1", State: Ready, Version: "7"}
		meta := appendField(m.encode(), 200, []byte("a new field"))
		meta = appendField(meta, tagFlags, []byte{0xff, 0xff})
		list := startMemberlist(t, net, "tenantry", nil, meta)
		if _, err := list.Join(addresses(1, 1)); err != nil {
			t.Fatal(err)
		}
		within(t, time.Second, "all see the node", func() bool { return allAlive(nodes, 3) })
		if m := nodes[1].member("foreign"); m.State != Ready || m.Version != "7" || !m.BusLive {
			t.Errorf("%+v", m)
		}
		throughout(t, 10*time.Second, "it stays, although its answers to probes have no ID",
			func() bool { return allPresent(nodes, 3) })
	})
}

func TestOtherLabelsAndKeysAreRejected(t *testing.T) {
	key := func(b byte) [][]byte { return [][]byte{bytes.Repeat([]byte{b}, 32)} }
	for _, tt := range []struct {
		name    string
		ownKeys [][]byte
		label   string
		keys    [][]byte
		reason  string
	}{
		{"other label", nil, "other", nil, reasonLabel},
		{"no label", nil, "", nil, reasonLabel},
		{"other key", key(1), "tenantry", key(2), reasonKey},
		{"no key", key(1), "tenantry", nil, reasonKey},
		{"unexpected key", nil, "tenantry", key(2), reasonKey},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, net *clustertest.Network) {
				nodes := startCluster(t, net, 2, Config{
					Keys: tt.ownKeys, Join: []string{address(1), address(4)},
				})
				meta := (&Meta{ID: newID(), Address: "a:1", Algorithm: "ring/1"}).encode()
				list := startMemberlist(t, net, tt.label, tt.keys, meta)
				for range 5 {
					if _, err := list.Join(addresses(1, 2)); err == nil {
						t.Error("joined")
					}
					time.Sleep(5 * time.Second)
				}
				if !allAlive(nodes, 2) || list.NumMembers() != 1 {
					t.Errorf("members %v, foreign node sees %d", nodes[0].Members(), list.NumMembers())
				}
				lines := nodes[0].countLines("WARN", "peer rejected", "reason="+tt.reason, "peer=10.0.0.4")
				if lines != 1 {
					t.Errorf("%d log lines, want 1:\n%s", lines, nodes[0].logs)
				}
				if n := nodes[0].rejections(tt.reason); n < 5 {
					t.Errorf("%v rejections counted, want at least 5", n)
				}
			})
		})
	}
}

// The attacker sends garbage in packets and streams, and opens more streams than the limit.
func TestHostileNetwork(t *testing.T) {
	for _, keys := range [][][]byte{nil, {bytes.Repeat([]byte{1}, 16)}} {
		inBubble(t, func(t *testing.T, network *clustertest.Network) {
			nodes := startCluster(t, network, 3, Config{Keys: keys})
			attacker := network.NewTransport(address(66))
			rnd := rand.New(rand.NewPCG(1, 2))
			for range 3000 {
				_, _ = attacker.WriteTo(garbage(rnd), address(1))
				if rnd.IntN(100) == 0 {
					time.Sleep(10 * time.Millisecond)
				}
			}
			var open []net.Conn
			for i := range 1000 {
				conn, err := attacker.DialTimeout(address(1), time.Second)
				if err != nil {
					t.Fatal(err)
				}
				if i%2 == 0 {
					_, _ = conn.Write(garbage(rnd))
				}
				open = append(open, conn)
				synctest.Wait()
			}
			if testutil.ToFloat64(nodes[0].metrics.dropped) < 100 {
				t.Error("too many streams were accepted")
			}
			throughout(t, 10*time.Second, "the cluster is intact", func() bool {
				return allPresent(nodes, 3)
			})
			for _, conn := range open {
				_ = conn.Close()
			}
			nodes = append(nodes, start(t, network, 4, Config{Keys: keys}))
			within(t, 10*time.Second, "a new node can join", func() bool { return allAlive(nodes, 4) })
			if n := nodes[0].countLines("WARN"); n > 40 {
				t.Errorf("%d warnings", n)
			}
		})
	}
}

// garbage returns random bytes. Half of the time they start with a valid label and message type.
func garbage(rnd *rand.Rand) []byte {
	b := make([]byte, rnd.IntN(1400))
	for i := range b {
		b[i] = byte(rnd.Uint32())
	}
	if rnd.IntN(2) == 0 {
		b = append(append([]byte{244, 8}, "tenantry"...), append([]byte{byte(rnd.IntN(16))}, b...)...)
	}
	return b
}

func TestRejectLogIsBounded(t *testing.T) {
	m, err := newMetrics(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	logs := new(logBuffer)
	countLines := func() int { return strings.Count(logs.String(), "peer rejected") }
	l := newRejectLog(m, slog.New(slog.NewTextHandler(logs, nil)))
	for range 10 * maxPendingRejects {
		l.add(rejection{peer: "a", reason: reasonLabel})
	}
	counted := testutil.ToFloat64(m.refused.WithLabelValues(reasonLabel))
	if len(l.pending) != maxPendingRejects || counted != 10*maxPendingRejects {
		t.Errorf("%d pending, %v counted", len(l.pending), counted)
	}
	now, detail := time.Now(), strings.Repeat("x", 10_000)
	for i := range 100_000 {
		l.report(rejection{peer: fmt.Sprint("peer", i), reason: reasonKey, detail: detail}, now)
	}
	if countLines() != maxRejectedPeers || len(l.lastLogged) != maxRejectedPeers ||
		len(logs.String()) > maxRejectedPeers*400 {
		t.Errorf("%d lines, %d bytes, %d peers remembered", countLines(), len(logs.String()),
			len(l.lastLogged))
	}
	l.report(rejection{peer: "peer1", reason: reasonKey}, now.Add(rejectLogInterval-1))
	l.report(rejection{peer: "peer1", reason: reasonKey}, now.Add(rejectLogInterval))
	l.report(rejection{peer: "peer1", reason: reasonLabel}, now.Add(rejectLogInterval))
	if got := countLines() - maxRejectedPeers; got != 2 {
		t.Errorf("%d more lines after %v, want 2", got, rejectLogInterval)
	}
}

func TestGossipLog(t *testing.T) {
	logs := new(logBuffer)
	var events []string
	l := newGossipLog(slog.New(slog.NewTextHandler(logs, nil)),
		func(name string) { events = append(events, "suspect "+name) },
		func(r rejection) { events = append(events, r.reason+" "+r.peer) })
	lines := slog.NewLogLogger(slogHandler{l}, slog.LevelDebug)
	for _, line := range []string{
		`[INFO] memberlist: Suspect n1 has failed, no acks received`,
		`[ERR] memberlist: discarding packet with unacceptable label "x from=y": from=10.0.0.1:99`,
		`[ERR] memberlist: discarding stream with unacceptable label "": from=[::1]:7`,
		`[ERR] memberlist: Decrypt packet failed: no installed keys could decrypt the message ` +
			`from=10.0.0.2:7946`,
		// These two quote a name that looks like another event.
		`[WARN] memberlist: Got ping for unexpected node 'Suspect n9 has failed, no acks received' ` +
			`from=10.0.0.1:7946`,
		"[WARN] memberlist: Got ping for unexpected node '\n" +
			`[INFO] memberlist: Suspect n9 has failed, no acks received`,
		`[DEBUG] memberlist: anything`,
		`[ERR] memberlist: an unknown error`,
		`a line without a level`,
	} {
		lines.Print(line)
	}
	want := []string{"suspect n1", "label 10.0.0.1", "label ::1", "key 10.0.0.2"}
	if diff := cmp.Diff(want, events); diff != "" {
		t.Error(diff)
	}
	text := logs.String()
	if strings.Count(text, "\n") != 2 || strings.Count(text, "level=WARN msg=gossip") != 2 ||
		!strings.Contains(text, "an unknown error") || !strings.Contains(text, "without a level") {
		t.Errorf("log:\n%s", text)
	}
	for range 1000 {
		lines.Print("[ERR] memberlist: an unknown error")
	}
	if n := strings.Count(logs.String(), "\n"); n > 12 {
		t.Errorf("%d lines, want at most 12", n)
	}
	l.closed.Store(true)
	lines.Print("[INFO] memberlist: Suspect n2 has failed, no acks received")
	if len(events) != len(want) {
		t.Error("an event after the end")
	}
}
