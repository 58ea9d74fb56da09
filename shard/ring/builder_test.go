package ring

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/cespare/xxhash/v2"
	"pgregory.net/rapid"
)

func TestRingIsIndependentOfHistoryAndOrder(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		s := drawSettings(r)
		b := newBuilder(r, s)
		for _, members := range rapid.SliceOfN(rapid.Custom(drawMembers), 1, 10).Draw(r, "history") {
			got := b.Build(members)
			shuffle(members)
			checkSameRing(r, got, newRing(r, s, members))
		}
	})
}

// If virtual nodes collide, the library may panic or depend on the order of the members.
func TestCollidingVirtualNodes(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		s := drawSettings(r)
		buckets := uint64(rapid.SampledFrom([]int{1, 10, 1000, 100_000}).Draw(r, "buckets"))
		weakHash := func(b []byte) uint64 { return xxhash.Sum64(b) % buckets }
		b := newBuilder(r, s)
		b.hash = weakHash
		for _, members := range rapid.SliceOfN(rapid.Custom(drawMembers), 1, 10).Draw(r, "history") {
			fresh := newBuilder(r, s)
			fresh.hash = weakHash
			checkSameRing(r, b.Build(members), fresh.Build(members))
		}
	})
}

func TestDuplicateNamesKeepSmallestZone(t *testing.T) {
	a, b := Member{"a", "x"}, Member{"a", "y"}
	ring := newRing(t, defaultSettings, []Member{b, a})
	checkSameRing(t, ring, newRing(t, defaultSettings, []Member{a, b, a}))
	if got := ring.Members(); len(got) != 1 || got[0] != a {
		t.Errorf("the members are %v, want %v", got, a)
	}
}

func TestBuildCopiesMembers(t *testing.T) {
	members := []Member{{Name: "b"}, {Name: "a"}}
	ring := newRing(t, defaultSettings, members)
	members[0].Name = "z"
	if got := ring.Members(); got[0].Name != "a" || got[1].Name != "b" || members[1].Name != "a" {
		t.Errorf("the ring has %v, the caller %v", got, members)
	}
}

// 60 nodes learn of joins and leaves in different orders, and miss some of them. Once they
// have the same members, they agree on the owners of 100,000 tenants, whether each has its
// own builder or all use the same Shared.
func TestManyNodesAgree(t *testing.T) {
	const steps = 2
	nodes, tenants := 60, tenantNames(100_000)
	if testing.Short() {
		nodes, tenants = 8, tenants[:5000]
	}
	all := randomMembers(rand.New(rand.NewPCG(1, 2)), 24, "a", "b", "c")
	builders := make([]*Builder, nodes)
	shared, err := NewShared(defaultSettings)
	if err != nil {
		t.Fatal(err)
	}
	for step := range steps {
		members := slices.Clone(all)
		shuffle(members)
		members = members[:len(members)/2+step*6]
		want := newRing(t, defaultSettings, members)
		owners := make([][]uint32, len(tenants))
		for i, tenant := range tenants {
			owners[i] = want.Lookup(tenant)
		}
		forEachNode(nodes, func(i int) {
			if builders[i] == nil {
				builders[i] = newBuilder(t, defaultSettings)
			}
			if i%4 == 0 { // an intermediate state that other nodes miss
				builders[i].Build(seenMembers(all, 4))
			}
			ring := builders[i].Build(seenMembers(members, 0))
			if s := shared.mustRing(t, seenMembers(members, 0)); s.Epoch() != ring.Epoch() {
				t.Errorf("node %d has epoch %d, the shared ring %d", i, ring.Epoch(), s.Epoch())
			}
			if !slices.Equal(ring.Members(), want.Members()) {
				t.Errorf("node %d has the members %v, want %v", i, ring.Members(), want.Members())
			}
			if !slices.Equal(ring.Table(), want.Table()) {
				t.Errorf("node %d has different owners", i)
			}
			// Equal tables give equal owners, so a few nodes look up all tenants.
			if step+1 < steps || i%20 != 0 {
				return
			}
			for j, tenant := range tenants {
				if got := ring.Lookup(tenant); !slices.Equal(got, owners[j]) {
					t.Errorf("node %d: the owners of %s are %v, want %v", i, tenant, got, owners[j])
					return
				}
			}
		})
	}
}

// seenMembers returns the members in random order, without up to maxMissing of them.
func seenMembers(members []Member, maxMissing int) []Member {
	seen := slices.Clone(members)
	shuffle(seen)
	return seen[:len(seen)-rand.IntN(maxMissing+1)]
}

// forEachNode calls f for each node, two at a time.
func forEachNode(n int, f func(i int)) {
	var running sync.WaitGroup
	for first := range 2 {
		running.Go(func() {
			for i := first; i < n; i += 2 {
				f(i)
			}
		})
	}
	running.Wait()
}
