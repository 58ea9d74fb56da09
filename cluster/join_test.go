package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenantry/tenantry/cluster/clustertest"
)

func TestPartitionHeals(t *testing.T) {
	tests := []struct {
		name         string
		size, cutOff int
		seeds        []string // address(1) if nil
		duration     time.Duration
	}{
		{"two halves", 6, 3, nil, time.Minute},
		{"one of three nodes", 3, 1, nil, time.Minute},
		{"the only seed alone", 3, 2, nil, time.Minute},
		{"both seeds on one side", 5, 2, addresses(1, 2), time.Minute},
		{"15 minutes", 4, 2, nil, 15 * time.Minute},
		{"10 seconds", 4, 2, nil, 10 * time.Second},
		{"two nodes", 2, 1, nil, time.Minute},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, net *clustertest.Network) {
				nodes := startCluster(t, net, tt.size, Config{Join: tt.seeds})
				a, b := nodes[:tt.size-tt.cutOff], nodes[tt.size-tt.cutOff:]
				net.Partition(addresses(1, len(a)), addresses(len(a)+1, tt.size))
				took := within(t, 10*time.Second, "each side sees that the other is dead", func() bool {
					return allSeeDead(a, len(b)) && allSeeDead(b, len(a))
				})
				t.Logf("detected in %v", took)
				time.Sleep(tt.duration - took)
				net.Heal()
				took = within(t, 30*time.Second, "one cluster again", func() bool {
					return allAlive(nodes, tt.size)
				})
				t.Logf("healed in %v", took)
				throughout(t, 5*time.Second, "still one cluster", func() bool {
					return allPresent(nodes, tt.size)
				})
			})
		})
	}
}

// allSeeDead reports whether each node sees exactly this number of dead members.
func allSeeDead(nodes []*node, dead int) bool {
	return !slices.ContainsFunc(nodes, func(n *node) bool { return len(n.withStatus(Dead)) != dead })
}

func TestOneWayLossIsNoDeath(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 4, Config{})
		net.Cut(addresses(1, 1), addresses(2, 2)) // only from n1 to n2
		throughout(t, 30*time.Second, "n3 and n4 see no dead member", func() bool {
			return allSeeDead(nodes[2:], 0)
		})
		net.Mend(addresses(1, 1), addresses(2, 2))
		within(t, 30*time.Second, "all nodes see each other", func() bool { return allAlive(nodes, 4) })
	})
}

// After random faults, all nodes see each other once the network is whole and all nodes run.
func TestRandomFaultsHeal(t *testing.T) {
	seeds := uint64(8)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T, net *clustertest.Network) {
				const size = 5
				rnd := rand.New(rand.NewPCG(seed, 1))
				cfg := Config{Join: addresses(1, 2)}
				nodes := startCluster(t, net, size, cfg)
				all := addresses(1, 100)
				unused := size + 1 // number of an address that no node has had
				restart := func(i int) {
					at := i + 1
					if rnd.IntN(2) == 0 {
						at = unused
						unused++
					}
					cfg.Name = fmt.Sprintf("n%d", i+1)
					nodes[i] = start(t, net, at, cfg)
				}
				for range 12 {
					i := rnd.IntN(size)
					switch rnd.IntN(6) {
					case 0:
						nodes[i].crash()
						restart(i)
					case 1:
						nodes[i].stop()
						restart(i)
					case 2:
						cut := 1 + rnd.IntN(size-1)
						net.Partition(all[:cut], all[cut:])
					case 3:
						net.Cut(all[i:i+1], all)
					case 4:
						net.Stall(nodes[i].endpoint.Addr())
						time.Sleep(time.Duration(rnd.IntN(5000)) * time.Millisecond)
						net.Resume(nodes[i].endpoint.Addr())
					default:
						net.Heal()
					}
					nodes[i].setVersion(rnd.Uint64())
					time.Sleep(time.Duration(rnd.IntN(8000)) * time.Millisecond)
				}
				net.Heal()
				took := within(t, 31*time.Second, "all nodes see each other", func() bool {
					return allAlive(nodes, size)
				})
				t.Logf("healed in %v", took)
				within(t, 20*time.Second, "all nodes have the current metadata", func() bool {
					return sameMeta(nodes)
				})
			})
		})
	}
}

// sameMeta reports whether all nodes have the current metadata of all nodes.
func sameMeta(nodes []*node) bool {
	for _, n := range nodes {
		for _, m := range nodes {
			if n.member(m.cfg.Name).Meta != m.members.selfMeta() {
				return false
			}
		}
	}
	return true
}

func TestJoinRetriesUnreachableSeeds(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		n2 := start(t, net, 2, Config{Join: addresses(1, 2)})
		time.Sleep(10 * time.Minute)
		if n := n2.countLines("cannot reach any seed"); n != 1 {
			t.Errorf("%d log lines, want 1", n)
		}
		n1 := start(t, net, 1, Config{})
		took := within(t, 30*time.Second, "both nodes see each other", func() bool {
			return allAlive([]*node{n1, n2}, 2)
		})
		t.Logf("joined in %v", took)
	})
}

func TestSeedsAreResolvedForEachAttempt(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		var mu sync.Mutex
		addrs, err := []netip.Addr{netip.MustParseAddr("10.0.0.9")}, errors.New("no such host")
		resolve := func(context.Context, string) ([]netip.Addr, error) {
			mu.Lock()
			defer mu.Unlock()
			return addrs, err
		}
		nodes := []*node{
			start(t, net, 1, Config{}),
			start(t, net, 2, Config{Join: []string{"seeds.example:7946"}, Resolve: resolve}),
		}
		time.Sleep(time.Second)
		mu.Lock()
		err = nil
		mu.Unlock()
		time.Sleep(time.Second)
		if allAlive(nodes, 2) {
			t.Fatal("joined through an unused address")
		}
		mu.Lock()
		addrs = append(addrs, netip.MustParseAddr("::ffff:10.0.0.1"), netip.MustParseAddr("10.0.0.2"))
		mu.Unlock()
		within(t, 30*time.Second, "joined through the second address", func() bool {
			return allAlive(nodes, 2)
		})
	})
}

func TestRunEndsDuringLookupAndDial(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		net.Cut(addresses(1, 1), addresses(2, 3))
		start(t, net, 2, Config{Join: []string{}})
		hang := func(ctx context.Context, _ string) ([]netip.Addr, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		for state, cfg := range map[string]Config{
			"dial":   {Join: addresses(2, 3)},
			"lookup": {Join: []string{"seeds:7946"}, Resolve: hang},
		} {
			n := start(t, net, 1, cfg)
			time.Sleep(100 * time.Millisecond)
			started := time.Now()
			n.stop()
			if took := time.Since(started); took != 0 {
				t.Errorf("%s: took %v", state, took)
			}
		}
	})
}

func TestRestart(t *testing.T) {
	const same, other = 3, 9 // addresses of the restarted node
	tests := []struct {
		name    string
		crash   bool // otherwise it leaves
		address int
		pause   time.Duration
		limit   time.Duration
	}{
		{"left, other address", false, other, 0, 500 * time.Millisecond},
		{"left, same address", false, same, 0, 500 * time.Millisecond},
		{"crashed, same address, at once", true, same, 0, 500 * time.Millisecond},
		{"crashed, other address, at once", true, other, 0, 6 * time.Second},
		{"crashed, other address, while suspected", true, other, 1500 * time.Millisecond,
			5 * time.Second},
		{"crashed, other address, when dead", true, other, 5 * time.Second, 500 * time.Millisecond},
		{"crashed, other address, much later", true, other, 10 * time.Minute, 500 * time.Millisecond},
		{"crashed, same address, when dead", true, same, 5 * time.Second, 500 * time.Millisecond},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, net *clustertest.Network) {
				nodes := startCluster(t, net, 3, Config{})
				if tt.crash {
					nodes[2].endpoint.Crash()
					go nodes[2].stop()
				} else {
					nodes[2].stop()
				}
				time.Sleep(tt.pause)
				restarted := start(t, net, tt.address, Config{Name: "n3", Join: addresses(1, 2)})
				nodes[2] = restarted
				id := restarted.members.selfMeta().ID
				took := within(t, tt.limit, "all see the restarted node", func() bool {
					return allAlive(nodes, 3) && !slices.ContainsFunc(nodes, func(n *node) bool {
						m := n.member("n3")
						return m.ID != id || m.GossipAddress.String() != address(tt.address)
					})
				})
				t.Logf("back in %v", took)
				within(t, 2*time.Minute, "the node owns its name", func() bool {
					_, taken := restarted.NameConflict()
					return !taken
				})
				throughout(t, time.Minute, "it stays", func() bool { return allPresent(nodes, 3) })
			})
		})
	}
}

func TestFirstOfTwoNodesKeepsTheName(t *testing.T) {
	for _, size := range []int{1, 3} {
		inBubble(t, func(t *testing.T, net *clustertest.Network) {
			nodes := startCluster(t, net, size, Config{})
			first := nodes[size-1]
			name, id := first.cfg.Name, first.members.selfMeta().ID
			time.Sleep(time.Minute)
			const state = "all see the first node"
			unchanged := func() bool {
				return allPresent(nodes, size) && !slices.ContainsFunc(nodes, func(n *node) bool {
					m := n.member(name)
					return m.ID != id || m.Status.Gone()
				})
			}
			second := start(t, net, 9, Config{Name: name, Join: addresses(1, 3)})
			for range 3 {
				second.SetState(Ready)
				throughout(t, time.Minute, state, unchanged)
				second.SetState(Joining)
				throughout(t, time.Minute, state, unchanged)
			}
			if owner, taken := second.NameConflict(); !taken || owner != first.GossipAddress() {
				t.Errorf("second node: taken %v, owner %v", taken, owner)
			}
			if _, taken := first.NameConflict(); taken {
				t.Error("the first node lost its name")
			}
			for _, n := range append(nodes, second) {
				if got := n.countLines("WARN", "peer rejected", "reason=name"); got != 1 {
					t.Errorf("%s: %d log lines, want 1:\n%s", n.cfg.Name, got, n.logs)
				}
			}
			second.stop()
			throughout(t, time.Minute, state+" after the second has stopped", unchanged)

			second = start(t, net, 9, Config{Name: name, Join: addresses(1, 3)})
			time.Sleep(time.Minute)
			first.stop()
			nodes[size-1] = second
			within(t, 30*time.Second, "the second node owns the name after the first has left",
				func() bool {
					_, taken := second.NameConflict()
					return allAlive(nodes, size) && !taken
				})
		})
	}
}

// The name of a Kubernetes service makes every member a seed.
func TestJoinNeedsFewOfManySeeds(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		const size = maxConcurrentJoins + 4
		nodes := startCluster(t, net, size, Config{})
		last := start(t, net, size+1, Config{Join: addresses(1, size)})
		<-last.Formed()
		if n := testutil.ToFloat64(last.metrics.joins.WithLabelValues(joinReached)); n >= size {
			t.Errorf("the node exchanged all members with %v of %d seeds", n, size)
		}
		if testutil.ToFloat64(last.metrics.sent) == 0 {
			t.Error("the exchanges do not count as gossip")
		}
		nodes = append(nodes, last)
		within(t, 5*time.Second, "all see the node", func() bool { return allAlive(nodes, size+1) })
		for _, n := range nodes {
			n.cancel()
		}
	})
}

func TestFewMembersContactALostOne(t *testing.T) {
	for _, size := range []int{1, maxCallers, 50, 1000} {
		const sweeps = 100
		calls := 0
		for range sweeps * size {
			j := joiner{random: rand.New(globalSource{})}
			calls += len(j.ownShare([]netip.AddrPort{addrPort(1)}, size-1))
		}
		if want := sweeps * min(size, maxCallers); calls < want*3/4 || calls > want*5/4 {
			t.Errorf("%d members made %d calls, want about %d", size, calls, want)
		}
	}
}

// A probe that gives up, or the check of a load balancer, sends nothing.
func TestEmptyStreamIsNoForeignPeer(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		n, other := start(t, net, 1, Config{}), net.NewTransport(address(2))
		defer other.Shutdown()
		conn, err := other.DialTimeout(address(1), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		conn.Close()
		time.Sleep(time.Second)
		if n.rejections(reasonLabel) > 0 || n.countLines("level=WARN") > 0 {
			t.Error("the node reports a peer with another label")
		}
	})
}
