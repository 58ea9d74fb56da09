package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"
)

// Config describes a node and how it finds the others. Name, Address, RejoinInterval, Expect, and
// Logger are required.
type Config struct {
	// Name identifies the node in the cluster: 1 to 128 bytes, without spaces.
	Name string
	// Address is where peers and clients reach the rpc port: host:port or a URL, 1 to 160 bytes,
	// without spaces. A port alone, such as ":7070", gets the IP address of the gossip.
	Address string
	// TLS announces that other nodes can call the node by https.
	TLS bool
	// Zone is the node's availability zone, up to 32 bytes. Default: none.
	Zone string
	// Algorithm identifies the ring's algorithm and its settings, up to 64 bytes. Peers with another
	// value are rejected.
	Algorithm string
	// Version is the version of the binary, which is only shown. Members see its first 32 bytes.
	Version string

	// Label separates clusters that share a network, up to 64 bytes. Packets and streams with another
	// label are dropped. Default: tenantry.
	Label string
	// Keys encrypt the gossip. Each has 16, 24, or 32 bytes, for AES-128, AES-192, or AES-256. The
	// first key encrypts, all keys decrypt. [Cluster.SetKeys] changes them. Default: none, the gossip
	// is not encrypted.
	Keys [][]byte
	// Origin and Bus name where the node gets its data. Only hashes leave the node. With the default
	// label and without keys, a peer for which both differ is rejected until its greeting has arrived.
	// Default: no such check.
	Origin, Bus string
	// Greet sends a greeting of 33 bytes over the bus, to [Cluster.Hear] of all nodes there. It may
	// lose the greeting, and must not wait. Default: no greetings.
	Greet func(greeting string)

	// Bind is the host:port to listen on, for TCP and UDP. An empty host selects all addresses, port 0
	// a free port. It is ignored if Transport is set. Default: 127.0.0.1:7946.
	Bind string
	// Advertise is the host:port at which other nodes reach Bind. A name is resolved once. Port 0
	// selects the port of Bind. Default: the address of Bind or, if that is all addresses, the first
	// private address of the host.
	Advertise string

	// Join lists the host:port of the seeds. Names are resolved for each attempt and may have several
	// addresses. The list may contain this node, or a load balancer in front of all nodes. The
	// latter needs an Expect of 2 or more, because it may connect this node to itself. Default: none.
	Join []string
	// RejoinInterval is the longest time between two attempts to reach seeds that are not members, and
	// members that died. A partition heals within this time. Attempts are more frequent after a death
	// or a failure. At least 1 s.
	RejoinInterval time.Duration
	// Expect is the number of members, including this node, from which the cluster counts as formed.
	Expect int
	// ExpectTimeout is when the cluster counts as formed with fewer members. Default: 30 s.
	ExpectTimeout time.Duration

	// Transport replaces the sockets on Bind. Its dials must end when it is shut down. Default: nil.
	Transport memberlist.Transport
	// Resolve looks up a host name until ctx ends. Default: the resolver of package net.
	Resolve func(ctx context.Context, host string) ([]netip.Addr, error)
	// Random decides when the node tries to join, and through which addresses. It must be safe for
	// concurrent use. The node's ID and memberlist do not use it. Default: the global source of
	// math/rand/v2.
	Random rand.Source
	// Logger receives changes of members and rejected peers.
	Logger *slog.Logger
	// Registerer registers the metrics. Default: nil, no metrics are registered.
	Registerer prometheus.Registerer
}

const (
	maxLabel     = 64
	defaultLabel = "tenantry"
)

func (c Config) withDefaults() (Config, error) {
	c.Label = cmp.Or(c.Label, defaultLabel)
	c.Bind = cmp.Or(c.Bind, "127.0.0.1:7946")
	c.ExpectTimeout = cmp.Or(c.ExpectTimeout, 30*time.Second)
	if c.Random == nil {
		c.Random = globalSource{}
	}
	if c.Resolve == nil {
		c.Resolve = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		}
	}
	c.Join = slices.Clone(c.Join)
	if len(c.Version) > maxVersion { // a pseudo-version of the go command has at least 34 bytes
		c.Version = strings.ToValidUTF8(c.Version[:maxVersion], "")
	}
	return c, c.check()
}

type globalSource struct{}

func (globalSource) Uint64() uint64 { return rand.Uint64() }

func (c Config) meta() Meta {
	return Meta{
		Address: c.Address, TLS: c.TLS, Zone: c.Zone, Algorithm: c.Algorithm, Version: c.Version,
		Sources: c.sources(),
	}
}

func (c Config) check() error {
	meta := c.meta()
	errs := []error{CheckName(c.Name), meta.check(), CheckLabel(c.Label), checkKeys(c.Keys)}
	rejectIf := func(invalid bool, format string, args ...any) {
		if invalid {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	for _, seed := range c.Join {
		_, _, err := net.SplitHostPort(seed)
		rejectIf(err != nil, "seed %.100q: must be host:port", seed)
	}
	rejectIf(c.RejoinInterval < time.Second, "rejoin interval %v: must be at least 1s",
		c.RejoinInterval)
	rejectIf(c.Expect < 1, "expect %d: must be at least 1", c.Expect)
	rejectIf(c.ExpectTimeout < 0, "expect timeout %v: must not be negative", c.ExpectTimeout)
	return errors.Join(errs...)
}

// These constants balance how fast a dead node is detected against how long a live one may pause.
//
// A node probes one member per probeInterval, all members in turn. If the member does not answer
// within probeTimeout, the node tries again through three other members and by TCP, until the end
// of probeInterval. Then it suspects the member. The member is declared dead after
//
//	suspicionMult × max(1, log10 n) × probeInterval = 1.6 s for up to 10 members
//
// unless it refutes the suspicion. From 4 members on, this short time requires that two others
// confirm the suspicion. Without them, as on the smaller side of a partition, it takes up to
// suspicionMaxTimeoutMult times as long. A node that is cut off also slows down its own probes
// (awarenessMaxMultiplier).
//
// So in a cluster of three, a crash is detected after 0 to 1.2 s (until the node's turn) + 0.4 s +
// 1.6 s. A paused node is declared dead 2 s after it stopped, at the earliest. After the pause it
// needs one gossip interval to refute the suspicion. A pause of 1 s is therefore safe, with 0.9 s
// to spare. memberlist's profile for a LAN needs 5.5 s to detect a crash.
const (
	probeInterval = 400 * time.Millisecond
	// probeTimeout allows for a round trip of 1 ms and a garbage collection of 50 ms, with a margin.
	probeTimeout            = 200 * time.Millisecond
	suspicionMult           = 4
	suspicionMaxTimeoutMult = 2
	// awarenessMaxMultiplier limits the interval of a node whose probes fail to 1.6 s.
	awarenessMaxMultiplier = 4
	gossipInterval         = 100 * time.Millisecond
	// Each node forwards a message retransmitMult × ceil(log10(n+1)) times. Messages attached to
	// answers to probes count, too. With memberlist's default of 4, a burst of answers to one node can
	// use up the copies that the other nodes need.
	retransmitMult = 6
	// pushPullInterval is the time between two full exchanges with a random member. They repair lost
	// gossip. From 33 members on, memberlist uses a longer interval.
	pushPullInterval = 10 * time.Second
	// streamTimeout limits a dial, and each exchange on a stream. 100 members need 30 KB.
	streamTimeout = 3 * time.Second
	// gossipToTheDeadTime is how long a dead member still receives gossip, so that it can refute its
	// death.
	gossipToTheDeadTime = 30 * time.Second
	// deadNodeReclaimTime is the time between a node's death and the reuse of its name at another
	// address. There is no need to wait: a live node refutes a suspicion before it is declared dead.
	deadNodeReclaimTime = time.Nanosecond
)

const (
	// updateTimeout limits the wait until changed metadata has been sent.
	updateTimeout = time.Second
	// gossipTime is usually enough for a message to reach all members.
	gossipTime = 3 * gossipInterval
	// leaveTimeout limits the wait until the leave message has been sent.
	leaveTimeout = time.Second
	// resolveTimeout limits the lookup of all seeds.
	resolveTimeout = 2 * time.Second
)

// gossipConfig returns the memberlist settings that are the same for all nodes.
func gossipConfig() *memberlist.Config {
	cfg := memberlist.DefaultLANConfig()
	cfg.ProbeInterval, cfg.ProbeTimeout = probeInterval, probeTimeout
	cfg.SuspicionMult, cfg.SuspicionMaxTimeoutMult = suspicionMult, suspicionMaxTimeoutMult
	cfg.AwarenessMaxMultiplier = awarenessMaxMultiplier
	cfg.RetransmitMult = retransmitMult
	cfg.GossipInterval, cfg.GossipToTheDeadTime = gossipInterval, gossipToTheDeadTime
	cfg.PushPullInterval, cfg.TCPTimeout = pushPullInterval, streamTimeout
	cfg.DeadNodeReclaimTime = deadNodeReclaimTime
	cfg.EnableCompression = false // it costs more than it saves for small packets
	return cfg
}
