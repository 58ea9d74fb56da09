package ring

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// randomMembers returns members with random names.
func randomMembers(r *rand.Rand, n int, zones ...string) []Member {
	members := newMembers(n, zones...)
	for i := range members {
		members[i].Name = fmt.Sprintf("node-%08x", r.Uint32())
	}
	return members
}

// When a member joins, about its ideal share of the primaries moves. That holds for the mean
// of several clusters, not for each join.
func TestJoinMovesIdealShare(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct {
		members, clusters int
		want              float64
	}{{3, 15, 1.15}, {5, 15, 1.15}, {10, 10, 1.15}, {20, 6, 1.15}, {100, 2, 1.25}} {
		if testing.Short() && c.members > 5 {
			break
		}
		sum, highest := 0.0, 0.0
		for range c.clusters {
			members, b := randomMembers(r, c.members+1), newBuilder(t, defaultSettings)
			before := b.Build(members[:c.members])
			after := b.Build(members)
			moved := float64(len(Diff(before, after).Primaries)) * float64(c.members+1) / 4099
			sum, highest = sum+moved, max(highest, moved)
		}
		mean := sum / float64(c.clusters)
		t.Logf("one member joins %d: the mean is %.3f × the ideal share, the maximum %.3f",
			c.members, mean, highest)
		if mean > c.want {
			t.Errorf("one member joins %d: %.3f × the ideal share moves, want at most %v",
				c.members, mean, c.want)
		}
	}
}

// When a member fails, every one of its partitions moves to its second owner. A few other
// partitions move too, most of them to one of their owners.
func TestFailureMovesPartitionsToSecondOwner(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct{ members, clusters int }{{2, 10}, {3, 10}, {12, 10}, {100, 1}} {
		toSecond, others, toNonOwner := 0, 0, 0
		for range c.clusters {
			members, b := randomMembers(r, c.members), newBuilder(t, defaultSettings)
			before := b.Build(members)
			failed, _ := before.Index(members[0].Name)
			after := b.Build(members[1:])
			for _, p := range Diff(before, after).Primaries {
				old, now := before.Names(before.Owners(p)), after.Names(after.Owners(p))
				if before.Owners(p)[0] != failed {
					others++
					if !slices.Contains(old, now[0]) {
						toNonOwner++
					}
					continue
				}
				toSecond++
				if now[0] != old[1] {
					t.Fatalf("partition %d moved to %s, want the second owner of %v", p, now[0], old)
				}
			}
		}
		t.Logf("one of %d members fails: %d partitions move to their second owner, %.1f %% as many "+
			"move between other members, %d of %d to a member that did not own them", c.members, toSecond,
			100*float64(others)/float64(toSecond), toNonOwner, others)
	}
}

func TestZoneFailureMovesPartitionsToSecondOwner(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, zones := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		members, b := randomMembers(r, 12, zones...), newBuilder(t, defaultSettings)
		before := b.Build(members)
		withoutZone := b.Build(slices.DeleteFunc(slices.Clone(members),
			func(m Member) bool { return m.Zone == "a" }))
		withoutOne := b.Build(members[1:])
		toSecond, owned := 0, 0
		for p := range defaultSettings.Partitions {
			primary := before.Members()[before.Owners(p)[0]]
			second := before.Names(before.Owners(p))[1]
			now := withoutZone.Names(withoutZone.Owners(p))
			if primary.Zone == "a" && now[0] != second {
				t.Fatalf("partition %d moved to %v, want %s", p, now, second)
			}
			if primary == members[0] {
				owned++
				if withoutOne.Names(withoutOne.Owners(p))[0] == second {
					toSecond++
				}
			}
		}
		t.Logf("%d zones: if only one of 12 members fails, %d of its %d partitions move to their "+
			"second owner", len(zones), toSecond, owned)
	}
}

// The load limits the primaries of a member. Nothing limits its other partitions, but they
// are spread almost as well.
func TestPartitionsAreSpread(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct {
		members int
		zones   []string
	}{{3, nil}, {10, nil}, {100, nil}, {10, []string{"a", "b"}}, {99, []string{"a", "b", "c"}}} {
		ring := newRing(t, defaultSettings, randomMembers(r, c.members, c.zones...))
		primaries, all := make([]int, c.members), make([]int, c.members)
		for p := range defaultSettings.Partitions {
			for rank, o := range ring.Owners(p) {
				all[o]++
				if rank == 0 {
					primaries[o]++
				}
			}
		}
		mean := 4099 / float64(c.members)
		ofPrimaries, ofAll := float64(slices.Max(primaries))/mean, float64(slices.Max(all))/mean/2
		t.Logf("%d members in %d zones: maximum/mean is %.3f for primaries, %.3f for all owners",
			c.members, len(c.zones), ofPrimaries, ofAll)
		if ofPrimaries > 1.25+1/mean || ofAll > 1.6 {
			t.Errorf("%d members: maximum/mean is %.3f for primaries, %.3f for all owners",
				c.members, ofPrimaries, ofAll)
		}
	}
}

// The tenants in each partition follow a uniform distribution: χ² is n ± √2n for n
// partitions.
func TestTenantsAreSpread(t *testing.T) {
	ring := newRing(t, defaultSettings, nil)
	count := make([]float64, 4099)
	for _, tenant := range tenantNames(100_000) {
		count[ring.Partition(tenant)]++
	}
	mean, chi := 100_000/4099.0, 0.0
	for _, n := range count {
		chi += (n - mean) * (n - mean) / mean
	}
	t.Logf("χ² is %.0f, %v to %v tenants in a partition", chi, slices.Min(count), slices.Max(count))
	if chi < 3600 || chi > 4600 {
		t.Errorf("χ² is %.0f, want 4098 ± 5 × 91", chi)
	}
}
