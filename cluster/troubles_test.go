package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/memberlist"

	"github.com/tenantry/tenantry/cluster/clustertest"
)

const (
	portTrouble = "the gossip's TCP port"
	seedTrouble = "this node has reached no seed"
)

// trouble returns the node's trouble with this beginning, or an empty text.
func (n *node) trouble(prefix string) string {
	for _, text := range n.Troubles() {
		if strings.HasPrefix(text, prefix) {
			return text
		}
	}
	return ""
}

// reporting returns a condition: exactly count nodes have a trouble with this beginning.
func reporting(count int, prefix string, nodes ...*node) func() bool {
	return func() bool {
		found := 0
		for _, n := range nodes {
			if n.trouble(prefix) != "" {
				found++
			}
		}
		return found == count
	}
}

// staysSilent checks that no node has any trouble for the whole duration.
func staysSilent(t *testing.T, d time.Duration, nodes ...*node) {
	t.Helper()
	throughout(t, d, "no node has a trouble", reporting(0, "", nodes...))
}

// firewall closes TCP ports and lets UDP pass.
type firewall struct {
	ports  []string
	drops  bool // otherwise it refuses connections
	closed atomic.Bool
}

type firewalled struct {
	*clustertest.Transport

	wall *firewall
}

func (f firewalled) DialAddressTimeout(to memberlist.Address,
	limit time.Duration) (net.Conn, error) {
	switch {
	case !f.wall.closed.Load() || !slices.Contains(f.wall.ports, to.Addr):
		return f.Transport.DialAddressTimeout(to, limit)
	case f.wall.drops:
		time.Sleep(limit)
		return nil, os.ErrDeadlineExceeded
	}
	return nil, syscall.ECONNREFUSED
}

func (f *firewall) start(t *testing.T, network *clustertest.Network, i int, cfg Config) *node {
	t.Helper()
	endpoint := network.NewTransport(address(i))
	cfg.Transport = firewalled{endpoint, f}
	return startOn(t, endpoint, i, cfg)
}

func TestClosedPortIsATrouble(t *testing.T) {
	const size = 6
	tests := []struct {
		name      string
		ports     []string
		drops     bool
		reporters int
		limit     time.Duration
		err       string
	}{
		{"all ports refuse", addresses(1, size), false, size, 21 * time.Second, "refused"},
		{"all ports drop", addresses(1, size), true, size, 36 * time.Second, "timeout"},
		// Each of the others must pick that member once, which takes 50 s on average.
		{"one port refuses", addresses(4, 4), false, size - 1, 20 * time.Minute, "refused"},
		{"one port drops", addresses(4, 4), true, size - 1, 20 * time.Minute, "timeout"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *clustertest.Network) {
				wall := &firewall{ports: tt.ports, drops: tt.drops}
				var nodes []*node
				for i := 1; i <= size; i++ {
					nodes = append(nodes, wall.start(t, network, i, Config{}))
				}
				staysSilent(t, 20*time.Second, nodes...)

				wall.closed.Store(true)
				staysSilent(t, 9*time.Second, nodes...)
				first := within(t, tt.limit, "a node reports the port", func() bool {
					return !reporting(0, portTrouble, nodes...)()
				})
				t.Logf("first report after %v", 9*time.Second+first)
				reported := reporting(tt.reporters, portTrouble, nodes...)
				within(t, tt.limit-9*time.Second-first, "all that dial it report it", reported)
				throughout(t, time.Minute, "the trouble stays", reported)
				text := nodes[0].trouble(portTrouble)
				t.Log(text)
				namesPort := slices.ContainsFunc(tt.ports, func(at string) bool {
					return strings.Contains(text, at)
				})
				if !namesPort || !strings.Contains(text, tt.err) {
					t.Errorf("the text lacks the address or the error: %s", text)
				}

				wall.closed.Store(false)
				within(t, 9*time.Second, "the trouble ends", reporting(0, "", nodes...))
				staysSilent(t, time.Minute, nodes...)
			})
		})
	}
}

func TestOtherFaultsAreNoClosedPort(t *testing.T) {
	faults := map[string]func(*clustertest.Network, []*node){
		"a crash": func(_ *clustertest.Network, nodes []*node) { nodes[3].crash() },
		"a paused node": func(network *clustertest.Network, _ []*node) {
			network.Stall(address(4))
		},
		"a partition": func(network *clustertest.Network, _ []*node) {
			network.Partition(addresses(1, 2), addresses(3, 4))
		},
		"one cut link between live members": func(network *clustertest.Network, _ []*node) {
			network.Partition(addresses(3, 3), addresses(4, 4))
		},
		"loss in one direction": func(network *clustertest.Network, _ []*node) {
			network.Cut(addresses(3, 3), addresses(4, 4))
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *clustertest.Network) {
				nodes := startCluster(t, network, 4, Config{})
				fault(network, nodes)
				silent := reporting(0, portTrouble, nodes...)
				throughout(t, 2*time.Minute, "no closed port during the fault", silent)
				network.Heal()
				network.Resume(address(4))
				throughout(t, time.Minute, "no closed port after the fault", silent)
			})
		})
	}
}

func TestRollingRestartIsNoTrouble(t *testing.T) {
	for _, size := range []int{2, 4} {
		t.Run(fmt.Sprintf("%d nodes with one seed", size), func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *clustertest.Network) {
				nodes := startCluster(t, network, size, Config{})
				for i := range nodes {
					nodes[i].stop()
					staysSilent(t, 2*time.Minute, nodes...)
					nodes[i] = start(t, network, i+1, Config{})
					staysSilent(t, 40*time.Second, nodes...)
				}
			})
		})
	}
}

// resolveTo returns a resolver that gives each name the addresses of these nodes.
func resolveTo(numbers ...int) resolver {
	return func(context.Context, string) (all []netip.Addr, _ error) {
		for _, i := range numbers {
			all = append(all, addrPort(i).Addr())
		}
		return all, nil
	}
}

func TestNodeWithoutSeedsInReachIsInTrouble(t *testing.T) {
	tests := []struct {
		name string
		cfg  Config
		want string
	}{
		{"old addresses", Config{Join: addresses(8, 9)}, "(10.0.0.8:7946, 10.0.0.9:7946), and is " +
			"alone: failed to join 10.0.0.9:7946: dial tcp: connection refused; "},
		{"itself and a silent seed", Config{Join: addresses(1, 2)}, "connection refused"},
		{
			"a name without addresses", Config{Join: []string{"nodes:7946"}, Resolve: resolveTo()},
			"resolve nodes:7946: the name has no address",
		},
		{"many seeds and a long error", Config{
			Join: slices.Repeat([]string{"nodes:7946"}, 100),
			Resolve: func(context.Context, string) ([]netip.Addr, error) {
				return nil, errors.New(strings.Repeat("ü\n\xff", 1000))
			},
		}, "…"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *clustertest.Network) {
				n := start(t, network, 1, tt.cfg)
				staysSilent(t, 29*time.Second, n)
				within(t, 7*time.Second, "the node reports it", reporting(1, seedTrouble, n))
				text := n.trouble(seedTrouble)
				isPlain := len(text) < 600 && utf8.ValidString(text) && !strings.Contains(text, "\n")
				if !isPlain || !strings.Contains(text, tt.want) {
					t.Errorf("got %q, want one short line with %q", text, tt.want)
				}
				throughout(t, time.Minute, "the text stays", func() bool {
					return n.trouble(seedTrouble) == text
				})

				start(t, network, 3, Config{})
				within(t, 100*time.Millisecond, "company ends the trouble", reporting(0, "", n))
				staysSilent(t, time.Minute, n)
			})
		})
	}
}

func TestFirstNodeIsNotInTrouble(t *testing.T) {
	tests := map[string]Config{
		"no seeds":                {Join: []string{}},
		"itself":                  {Join: addresses(1, 1)},
		"a name with only itself": {Join: []string{"nodes:7946"}, Resolve: resolveTo(1)},
		"a balancer":              {Join: []string{balancerAddress}, Expect: 2},
		"a name and a balancer": {
			Join: []string{"nodes:7946", balancerAddress}, Resolve: resolveTo(1),
		},
	}
	for name, cfg := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *clustertest.Network) {
				var target atomic.Int64
				target.Store(9) // the balancer does not know the node yet
				endpoint := network.NewTransport(address(1))
				cfg.Transport = balanced{endpoint, func() int { return int(target.Load()) }}
				n := startOn(t, endpoint, 1, cfg)
				staysSilent(t, 10*time.Second, n)
				target.Store(1)
				staysSilent(t, 10*time.Minute, n)
			})
		})
	}
	t.Run("the other seeds start a moment later", func(t *testing.T) {
		inBubble(t, func(t *testing.T, network *clustertest.Network) {
			cfg := Config{Join: addresses(1, 3), Expect: 3}
			first := start(t, network, 1, cfg)
			staysSilent(t, 25*time.Second, first)
			second := start(t, network, 2, cfg)
			staysSilent(t, 10*time.Minute, first, second)
		})
	})
}

func TestReachingItselfNowAndThenIsATrouble(t *testing.T) {
	inBubble(t, func(t *testing.T, network *clustertest.Network) {
		var dials atomic.Int64
		var onlyItself atomic.Bool
		pick := func() int {
			if onlyItself.Load() {
				return 1
			}
			return 1 + int(dials.Add(1)%2) // node 2 does not answer
		}
		endpoint := network.NewTransport(address(1))
		n := startOn(t, endpoint, 1, Config{
			Transport: balanced{endpoint, pick}, Join: []string{balancerAddress}, Expect: 2,
		})
		within(t, 45*time.Second, "the node reports it", reporting(1, seedTrouble, n))
		throughout(t, 2*time.Minute, "the trouble stays", reporting(1, seedTrouble, n))
		onlyItself.Store(true)
		within(t, 40*time.Second, "the trouble ends", reporting(0, "", n))
	})
}

func TestLastNode(t *testing.T) {
	t.Run("is not in trouble if the others have left", func(t *testing.T) {
		inBubble(t, func(t *testing.T, network *clustertest.Network) {
			nodes := startCluster(t, network, 3, Config{Join: addresses(1, 2)})
			nodes[0].crash()
			staysSilent(t, time.Minute, nodes[2])
			nodes[1].stop()
			staysSilent(t, 10*time.Minute, nodes[2])
			time.Sleep(maxGoneAge)
			staysSilent(t, 10*time.Minute, nodes[2])
		})
	})
	t.Run("gets the whole grace, even if its seed failed earlier", func(t *testing.T) {
		inBubble(t, func(t *testing.T, network *clustertest.Network) {
			nodes := startCluster(t, network, 3, Config{})
			nodes[0].stop()
			staysSilent(t, 2*time.Minute, nodes[2])
			nodes[1].crash()
			staysSilent(t, 25*time.Second, nodes[2])
		})
	})
	t.Run("is in trouble while it is cut off", func(t *testing.T) {
		inBubble(t, func(t *testing.T, network *clustertest.Network) {
			nodes := startCluster(t, network, 3, Config{Join: addresses(1, 3)})
			network.Partition(addresses(1, 2), addresses(3, 3))
			staysSilent(t, 30*time.Second, nodes...)
			within(t, 35*time.Second, "the node reports it", reporting(1, seedTrouble, nodes[2]))
			staysSilent(t, time.Minute, nodes[:2]...)
			network.Heal()
			within(t, 15*time.Second, "the trouble ends", reporting(0, "", nodes...))
		})
	})
}

func TestMemberWithoutSeedsIsInTrouble(t *testing.T) {
	inBubble(t, func(t *testing.T, network *clustertest.Network) {
		cfg := Config{Join: addresses(1, 2)}
		nodes := startCluster(t, network, 4, cfg)
		nodes[0].stop()
		staysSilent(t, 6*time.Minute, nodes[1:]...) // n2 is a seed itself
		nodes[1].stop()
		rest := nodes[2:]
		staysSilent(t, 299*time.Second, rest...)
		within(t, 65*time.Second, "both report it", reporting(2, seedTrouble, rest...))
		if text := rest[0].trouble(seedTrouble); !strings.Contains(text, "after a restart") {
			t.Errorf("the text does not warn of a restart: %s", text)
		}

		start(t, network, 1, Config{Join: addresses(3, 4)})
		within(t, 100*time.Millisecond, "a seed ends the trouble", reporting(0, "", rest...))
		staysSilent(t, time.Minute, rest...)
	})
}

// Among 1,000 members, a node contacts each seed in only one sweep of 100.
func TestWorkingBalancerIsNoTrouble(t *testing.T) {
	for _, size := range []int{2, 1000} {
		t.Run(fmt.Sprintf("%d members", size), func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *clustertest.Network) {
				endpoint := network.NewTransport(address(1))
				n := startOn(t, endpoint, 1, Config{
					Transport: balanced{endpoint, func() int { return 2 }},
					Join:      append(addresses(100, 120), balancerAddress), // and old addresses
				})
				start(t, network, 2, Config{})
				for i := range size - 2 {
					n.members.alive(fmt.Sprint("other", i), addrPort(1000+i), &Meta{})
				}
				staysSilent(t, 20*time.Minute, n)
			})
		})
	}
}
