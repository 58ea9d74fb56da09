package shard

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
	"github.com/tenantry/tenantry/shard/ring"
)

// simulation is a cluster of hundreds of nodes that only build views and rings. There is no
// gossip. The test decides which nodes see a change, and when.
type simulation struct {
	rings    *ring.Shared
	tenants  []string
	nodes    []*simulatedNode
	isMember []bool // by node
	restarts int
	joins    meanShare
	leaves   meanShare
}

type simulatedNode struct {
	*Node
	members *fakeMembers
}

// meanShare is the mean number of moved primaries, as a multiple of the ideal share.
type meanShare struct {
	sum float64
	n   int
}

func (m *meanShare) add(moved, tenants, members int) {
	m.sum += float64(moved) * float64(members) / float64(tenants)
	m.n++
}

func (m *meanShare) mean() float64 { return m.sum / float64(max(m.n, 1)) }

func newSimulation(t *testing.T, nodes, tenants int) *simulation {
	settings := ring.Settings{Partitions: 4099, VirtualNodes: 100, Load: 1.25, Replicas: 2}
	rings, err := ring.NewShared(settings)
	if err != nil {
		t.Fatal(err)
	}
	s := &simulation{rings: rings, tenants: tenantNames(tenants), isMember: make([]bool, nodes)}
	entries := cachetest.New(cache.Config{})
	for i := range nodes {
		n := &simulatedNode{Node: NewWithDefaults(Config{Cache: entries}), members: newFakeMembers()}
		n.JoinCluster(Cluster{Self: nodeName(i), Members: n.members, Rings: s.rings})
		s.nodes = append(s.nodes, n)
	}
	return s
}

func nodeName(i int) string { return fmt.Sprintf("node-%03d", i) }

// members returns the current members in random order.
func (s *simulation) members() []Peer {
	var members []Peer
	for i, isMember := range s.isMember {
		if isMember {
			members = append(members, Peer{ID: fmt.Sprint(i, "-", s.restarts), Name: nodeName(i)})
		}
	}
	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return members
}

// update shows some nodes the current members.
func (s *simulation) update(nodes []*simulatedNode) {
	members := s.members()
	for _, n := range nodes {
		n.members.setReady(members...)
		n.updateView(context.Background(), n.viewChanged)
	}
}

// ring returns the ring of the current members.
func (s *simulation) ring() *ring.Ring {
	r, err := s.rings.Ring(context.Background(), ringMembers(s.members()))
	if err != nil {
		panic(err)
	}
	return r
}

// toggle makes a node join or leave. It checks that the tenants of a leaving primary move to
// their second owner.
func (s *simulation) toggle(t *rapid.T, node int) {
	before := s.ring()
	s.isMember[node] = !s.isMember[node]
	s.restarts++
	after := s.ring()
	moved := 0
	for _, tenant := range s.tenants {
		old, now := before.Names(before.Lookup(tenant)), after.Names(after.Lookup(tenant))
		if old[0] != now[0] {
			moved++
		}
		if old[0] == nodeName(node) && now[0] != old[1] {
			t.Fatalf("the owners of %s were %v, and the new primary is %s", tenant, old, now[0])
		}
	}
	if members := len(after.Members()); s.isMember[node] {
		s.joins.add(moved, len(s.tenants), members)
	} else {
		s.leaves.add(moved, len(s.tenants), members+1)
	}
}

// checkAgreement checks that all nodes have the ring of the current members, and agree on
// the owners of a sample of tenants.
func (s *simulation) checkAgreement(t *rapid.T) {
	want := s.ring()
	size := len(want.Members())
	for i, n := range s.nodes {
		r, members, _ := n.Ring()
		if r != want || n.Epoch() != want.Epoch() || len(members) != size ||
			n.InRing() != s.isMember[i] {
			t.Fatalf("%s has epoch %x with %d members, in the ring %v; want %x with %d, %v",
				nodeName(i), n.Epoch(), len(members), n.InRing(), want.Epoch(), size, s.isMember[i])
		}
	}
	for range 200 {
		tenant := s.tenants[rand.IntN(len(s.tenants))]
		var owners []string
		for i, n := range s.nodes {
			if n.Owns(tenant) {
				owners = append(owners, nodeName(i))
			}
		}
		if names := sorted(want.Names(want.Lookup(tenant))); !slices.Equal(owners, names) {
			t.Fatalf("%v own %s, want %v", owners, tenant, names)
		}
	}
}

// Nodes join, leave, and crash in a cluster of 200, and some nodes miss some changes. Once
// they have seen the same members, they agree on all owners. Few more tenants move than
// necessary.
func TestSimulatedCluster(t *testing.T) {
	nodes, tenants := 200, 100_000
	if testing.Short() || raceEnabled {
		nodes, tenants = 40, 10_000
	}
	start := time.Now()
	s := newSimulation(t, nodes, tenants)
	for i := range s.isMember {
		s.isMember[i] = i%10 != 0
	}
	s.update(s.nodes)
	rapid.Check(t, func(t *rapid.T) {
		changes := rapid.SliceOfN(rapid.IntRange(0, len(s.nodes)-1), 1, 2).Draw(t, "joins and leaves")
		for _, node := range changes {
			s.toggle(t, node)
			oneInThree := slices.DeleteFunc(slices.Clone(s.nodes),
				func(*simulatedNode) bool { return rand.IntN(3) > 0 })
			s.update(oneInThree)
		}
		s.update(s.nodes)
		s.checkAgreement(t)
	})
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	t.Logf("%d joins moved %.3f × the ideal share, %d leaves %.3f ×; %d MiB, %v", s.joins.n,
		s.joins.mean(), s.leaves.n, s.leaves.mean(), m.HeapAlloc>>20, time.Since(start))
	// Package ring allows 1.25 at 100 members. With fewer partitions for each member, it is a
	// little more.
	if s.joins.n >= 20 && s.joins.mean() > 1.4 || s.leaves.n >= 20 && s.leaves.mean() > 1.4 {
		t.Error("too many primaries moved")
	}
	if m.HeapAlloc > 128<<20 {
		t.Errorf("%d MiB", m.HeapAlloc>>20)
	}
}
