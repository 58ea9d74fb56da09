package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tenantry/tenantry/cluster/clustertest"
)

func TestMembersSeeEachOther(t *testing.T) {
	for _, size := range []int{1, 2, 3, 9} {
		inBubble(t, func(t *testing.T, net *clustertest.Network) {
			nodes := startCluster(t, net, size, Config{Zone: "z", Version: "v1"})
			for _, n := range nodes {
				for _, m := range n.Members() {
					if m.ID == (ID{}) || m.Zone != "z" || m.Version != "v1" || m.Algorithm != "ring/1" ||
						m.State != Joining || m.Since.IsZero() || m.Self != (m.Name == n.cfg.Name) ||
						m.GossipAddress.String() != "10.0.0."+m.Name[1:]+":7946" {
						t.Errorf("%s sees %+v", n.cfg.Name, m)
					}
				}
			}
		})
	}
}

// Without a tag, "go build" and "go install" record a version that is too long for the metadata.
func TestLongVersionIsCut(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 2, Config{Version: "v0.0.0-20260102030405-0123456789ab+dirty"})
		for _, m := range nodes[0].Members() {
			if want := "v0.0.0-20260102030405-0123456789"; m.Version != want {
				t.Errorf("%s has the version %q, want %q", m.Name, m.Version, want)
			}
		}
	})
}

func TestLeave(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 3, Config{})
		started := time.Now()
		nodes[2].stop()
		t.Logf("left in %v", time.Since(started))
		others := nodes[:2]
		within(t, time.Second, "the others see that n3 left", func() bool {
			return allSee(others, "n3", Left)
		})
		throughout(t, time.Minute, "n3 is neither dead nor back", func() bool {
			return others[0].sees("n3", Left) && allPresent(others, 2)
		})
	})
}

func TestLeaveWithoutLiveMembers(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 2, Config{})
		nodes[1].crash()
		started := time.Now()
		nodes[0].stop()
		if took := time.Since(started); took > updateTimeout+gossipTime+leaveTimeout+time.Second {
			t.Errorf("took %v", took)
		}
	})
}

func TestCrashIsDetected(t *testing.T) {
	for _, size := range []int{2, 3, 5, 9} {
		inBubble(t, func(t *testing.T, net *clustertest.Network) {
			nodes := startCluster(t, net, size, Config{})
			others, crashed := nodes[:size-1], nodes[size-1]
			crashed.endpoint.Crash()
			name := crashed.cfg.Name
			suspected := false
			took := within(t, 4*time.Second, "all others see that it is dead", func() bool {
				suspected = suspected || others[0].sees(name, Suspect)
				return allSee(others, name, Dead)
			})
			t.Logf("%d nodes: detected by all in %v", size, took)
			if size <= 3 && !suspected {
				t.Error("the node was not suspected first")
			}
		})
	}
}

func TestShortPauseIsNoDeath(t *testing.T) {
	for _, size := range []int{2, 3, 5} {
		inBubble(t, func(t *testing.T, net *clustertest.Network) {
			nodes := startCluster(t, net, size, Config{})
			for range 10 {
				net.Stall(address(2))
				time.Sleep(time.Second)
				net.Resume(address(2))
				throughout(t, 5*time.Second, "no member is dead", func() bool {
					return allPresent(nodes, size)
				})
			}
		})
	}
}

func TestMetadataReachesAllMembers(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 5, Config{})
		nodes[3].SetState(Ready)
		nodes[3].SetBusLive(true)
		nodes[3].setVersion(7)
		want := nodes[3].member("n4").Meta
		if want.State != Ready || !want.BusLive || want.Version != "7" {
			t.Fatalf("the node itself sees %+v", want)
		}
		within(t, time.Second, "all see the new metadata", func() bool {
			return !slices.ContainsFunc(nodes, func(n *node) bool { return n.member("n4").Meta != want })
		})
		since := nodes[0].member("n4").Since
		nodes[3].setVersion(1)
		time.Sleep(time.Second)
		if m := nodes[0].member("n4"); m.Version != "1" || m.Since != since {
			t.Errorf("after a new version: %+v, want the same Since, %v", m, since)
		}
		nodes[3].SetState(Leaving)
		time.Sleep(time.Second)
		m := nodes[0].member("n4")
		if m.State != Leaving || m.Status != Alive || !m.Since.After(since) {
			t.Errorf("after a new state: %+v, want a later Since than %v", m, since)
		}
	})
}

func TestMetadataReachesTheLastSurvivor(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 9, Config{})
		for _, n := range nodes[2:] {
			n.endpoint.Crash()
		}
		within(t, 30*time.Second, "the others are dead", func() bool { return allPresent(nodes[:2], 2) })
		for version := uint64(1); version <= 40; version++ {
			nodes[0].setVersion(version)
			within(t, 3*time.Second, "the other survivor sees the change", func() bool {
				return nodes[1].member("n1").Version == fmt.Sprint(version)
			})
		}
	})
}

func TestChangesAreCombined(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		n := start(t, net, 1, Config{})
		synctest.Wait()
		a, b := n.Changes(), n.Changes()
		<-a
		for i := range uint64(10) {
			n.setVersion(i + 1)
		}
		<-a
		<-b
		synctest.Wait()
		n.setVersion(10)
		select {
		case <-a:
			t.Error("a signal without a change")
		default:
		}
	})
}

// isFormed reports whether Formed is closed.
func isFormed(n *node) bool {
	synctest.Wait()
	select {
	case <-n.Formed():
		return true
	default:
		return false
	}
}

func TestFormedWaitsForExpectedMembers(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		n1 := start(t, net, 1, Config{Join: []string{}})
		within(t, 0, "a node without seeds is formed at once", func() bool { return isFormed(n1) })
		n2 := start(t, net, 2, Config{Expect: 3})
		time.Sleep(10 * time.Second)
		if isFormed(n2) {
			t.Error("formed with 2 of 3 members")
		}
		n3 := start(t, net, 3, Config{Expect: 3})
		within(t, time.Second, "formed with 3 members", func() bool {
			return isFormed(n2) && isFormed(n3)
		})

		n4 := start(t, net, 4, Config{
			Expect: 9, ExpectTimeout: 20 * time.Second, Join: addresses(8, 8),
		})
		took := within(t, 20*time.Second, "formed after ExpectTimeout", func() bool {
			return isFormed(n4)
		})
		if took != 20*time.Second || n4.countLines("WARN", "fewer members than expected") != 1 {
			t.Errorf("formed after %v, log:\n%s", took, n4.logs)
		}

		n2.SetState(Ready)
		time.Sleep(time.Second)
		n5 := start(t, net, 5, Config{Expect: 9})
		within(t, time.Second, "formed because another member is ready", func() bool {
			return isFormed(n5)
		})
	})
}

func TestFormedWaitsForFirstJoin(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		n1, n2 := start(t, net, 1, Config{}), start(t, net, 2, Config{})
		<-n1.Formed()
		<-n2.Formed()
		if got := len(n2.withStatus(Alive)); got != 2 {
			t.Errorf("formed with %d members, want 2", got)
		}
	})
}

func TestConfigErrors(t *testing.T) {
	_, err := New(complete(Config{
		Name: "a b", Zone: string(make([]byte, 33)), Keys: [][]byte{make([]byte, 5)}, Join: []string{"x"},
		RejoinInterval: 1, Expect: -1, ExpectTimeout: -1,
	}))
	want := `cluster: name "a b": has spaces, control characters, or invalid UTF-8
address: is missing
zone "` + strings.Repeat(`\x00`, 33) + `"…: has 33 bytes, limit 32
key 0: has 5 bytes; must have 16, 24, or 32
seed "x": must be host:port
rejoin interval 1ns: must be at least 1s
expect -1: must be at least 1
expect timeout -1ns: must not be negative`
	if err == nil {
		t.Fatal("no error")
	}
	if diff := cmp.Diff(want, err.Error()); diff != "" {
		t.Error(diff)
	}
}

func TestMetrics(t *testing.T) {
	inBubble(t, func(t *testing.T, net *clustertest.Network) {
		nodes := startCluster(t, net, 5, Config{})
		nodes[0].SetState(Ready)
		nodes[1].SetState(Leaving)
		nodes[2].stop()
		nodes[3].endpoint.Crash()
		time.Sleep(10 * time.Second)
		want := `# HELP tenantry_members Members by state, as this node sees them.
# TYPE tenantry_members gauge
tenantry_members{state="dead"} 1
tenantry_members{state="draining"} 1
tenantry_members{state="joining"} 1
tenantry_members{state="left"} 1
tenantry_members{state="ready"} 1
tenantry_members{state="suspect"} 0
`
		registry := nodes[0].registry
		err := testutil.GatherAndCompare(registry, strings.NewReader(want), "tenantry_members")
		if err != nil {
			t.Error(err)
		}
		if n := testutil.ToFloat64(nodes[1].metrics.joins.WithLabelValues(joinReached)); n < 1 {
			t.Errorf("%v joins with outcome reached", n)
		}
		if n := testutil.ToFloat64(nodes[0].metrics.joins.WithLabelValues(joinUnreachable)); n < 1 {
			t.Errorf("%v joins with outcome unreachable", n)
		}
		if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
			t.Errorf("%v, %v", problems, err)
		}
	})
}

func TestRegistererRejectsSecondCluster(t *testing.T) {
	cfg := Config{Name: "a", Address: "a:1", Registerer: prometheus.NewRegistry()}
	if _, err := New(complete(cfg)); err != nil {
		t.Fatal(err)
	}
	_, err := New(complete(cfg))
	if _, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); !ok {
		t.Errorf("error %v", err)
	}
}

// memberlist drops an update whose incarnation number a refutation has overtaken.
func TestDroppedMetadataIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := New(complete(Config{Name: "n1", Address: "10.0.0.1:7070", Algorithm: "ring/1"}))
		if err != nil {
			t.Fatal(err)
		}
		const dropped = 2
		d, updates := delegate{c}, 0
		update := func(timeout time.Duration) error {
			if updates++; updates <= dropped {
				time.Sleep(timeout)
				return errors.New("timeout waiting for update broadcast")
			}
			d.NotifyUpdate(&memberlist.Node{Name: "n1", Meta: d.NodeMeta(0)})
			return nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c.SetState(Ready)
		c.sendMetadata(ctx, update)
		if updates != dropped+1 {
			t.Errorf("%d updates, want %d", updates, dropped+1)
		}
	})
}
