package shard

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
	"github.com/tenantry/tenantry/subscriber"
)

// A node with exact names tells a node that folds about its tenants.
func TestOnlyOwnSpellingIsActivated(t *testing.T) {
	runCluster(t, 1, Config{}, func(c *testCluster) {
		exact := c.nodes[0]
		c.wait(time.Second)
		exact.read("Acme", "cost", "a")
		exact.read("other", "cost", "a")
		lower := c.add(newPeer(2), Config{FoldTenant: strings.ToLower})
		ctx, cancel := context.WithCancel(c.Context())
		stopped := lower.start(ctx)
		defer func() {
			cancel()
			<-stopped
			lower.checkEmpty()
			c.nodes = c.nodes[:1] // runCluster waits only for its own nodes
		}()
		c.setNotReady(lower)
		c.wait(time.Second)
		lower.node.Warm(ctx, 10*time.Second)
		lower.wantState("other", Live)
		lower.wantState("Acme", Cold)

		c.setNotReady() // the other owner announces its tenants
		c.wait(time.Second)
		lower.wantState("Acme", Cold)

		c.startLeave(exact)
		c.waitFor(releaseTimeout/2, "the node has handed over", exact.node.Drained)
		lower.wantState("Acme", Cold)
	})
}

func TestOtherForms(t *testing.T) {
	const uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
	const ulid = "01ARZ3NDEKTSV4RRFFQ69G5FAV"
	bare := strings.ReplaceAll(uuid, "-", "")
	exact := NewWithDefaults(Config{Cache: cachetest.New(cache.Config{})})
	for name, want := range map[string][]string{
		"acme": nil, "7": nil, uuid: nil, "7" + uuid[1:]: nil,
		"ACME": {"acme"}, "007": {"7"}, "7.0": {"7"}, "07-Acme": {"07-acme", "7"},
		ulid:                  {strings.ToLower(ulid)},
		strings.ToUpper(uuid): {uuid},
		strings.ToUpper(bare): {bare, uuid},
	} {
		if got := exact.otherForms(name); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	upper := NewWithDefaults(Config{Cache: cachetest.New(cache.Config{}), FoldTenant: strings.ToUpper})
	if got := upper.otherForms("ACME"); got != nil {
		t.Errorf("with tenants.case upper, ACME follows %v", got)
	}
}

// wantValue reads an item, and compares its value.
func (f *fixture) wantValue(tenant, kind, value string) {
	f.Helper()
	a, err := f.node.Read(f.Context(), tenant, kind, "a", cache.ReadOptions{})
	if err != nil || string(a.Value) != value || a.State != cache.Fresh {
		f.Errorf("%s of %s is %s and %s, want a fresh %s: %v", kind, tenant, a.Value, a.State, value, err)
	}
}

func TestChangeReachesOtherSpellingsOfItsTenant(t *testing.T) {
	relayed := &cache.Kind{ID: 3, Name: "row", Class: cache.Critical, TTL: time.Hour, Relayed: true}
	for name, test := range map[string]struct {
		kind     string
		announce func(n *Node)
	}{
		"event":    {"cost", func(n *Node) { n.Event(newEvent("acme", "cost", "a", "9")) }},
		"unlisted": {"user", func(n *Node) { n.Event(newEvent("acme", "user", "a", "9")) }},
		"deletion": {"cost", func(n *Node) {
			n.Event(&subscriber.Event{Tenant: "acme", TenantDeleted: true})
		}},
		"refused": {"cost", func(n *Node) {
			n.Refused("acme", "costs", &subscriber.RefusedError{Reason: "malformed"})
		}},
		"gap":   {"cost", func(n *Node) { n.Gap("acme", "costs") }},
		"row":   {"row", func(n *Node) { n.ItemsChanged("acme", "row", []string{"a"}) }},
		"table": {"row", func(n *Node) { n.KindChanged("acme", "row") }},
	} {
		for _, lag := range []time.Duration{0, 1800 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " with a lag of ", lag), func(t *testing.T) {
				kind := *relayed
				testNode(t, Config{Kinds: []*cache.Kind{&kind}}, func(f *fixture) {
					readFor := func(d time.Duration) {
						for range d / (100 * time.Millisecond) {
							f.node.cache.ProveCommits(time.Now())
							f.read("ACME", test.kind, "a")
							f.wait(100 * time.Millisecond)
						}
					}
					readFor(20 * time.Second)
					f.want("ACME", test.kind, "a", "1 fresh memory")
					test.announce(f.node)
					readFor(lag)
					f.origin.setValue("2")
					readFor(4 * time.Second)
					f.wantValue("ACME", test.kind, "2")
				})
			})
		}
	}
}

func TestSpellingsShareSubscriptions(t *testing.T) {
	testNode(t, Config{}, func(f *fixture) {
		wantFollowed := func(want ...string) {
			f.Helper()
			f.wait(time.Second)
			if got := f.bus.tenants(); !slices.Equal(got, want) {
				f.Fatalf("the node follows %v, want %v", got, want)
			}
		}
		f.read("acme", "cost", "a")
		wantFollowed("acme")
		generation := f.node.lookup("acme").cache.Generation()
		f.read("ACME", "cost", "a")
		f.read("Acme", "cost", "a")
		wantFollowed("ACME", "Acme", "acme")
		f.node.Event(newEvent("ACME", "cost", "a", "9"))
		if f.node.lookup("acme").cache.Generation() != generation {
			f.Error("another spelling has put acme in doubt")
		}
		f.node.deactivate(f.node.lookup("acme"))
		f.node.deactivate(f.node.lookup("ACME"))
		wantFollowed("Acme", "acme")
		f.node.deactivate(f.node.lookup("Acme"))
		wantFollowed()
	})
}

// twoConns is a bus that leaves all calls of the handler to the test. Names with capitals have the
// second connection.
type twoConns struct {
	silentBus

	fences [2]atomic.Int32
}

func (*twoConns) Conn(name string) int {
	if name == strings.ToLower(name) {
		return 0
	}
	return 1
}

func (*twoConns) Status() []subscriber.ConnStatus {
	return []subscriber.ConnStatus{{Live: true}, {Live: true}}
}

func (b *twoConns) Fence(_ context.Context, conn int) error {
	b.fences[conn].Add(1)
	return nil
}

func TestSpellingRestsOnEachOfItsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bus := new(twoConns)
		n := NewWithDefaults(Config{Cache: cachetest.New(cache.Config{})})
		n.SetBus(bus)
		spelled := n.activate("ACME")
		wantProof := func(when string, want bool) {
			t.Helper()
			if _, proven := spelled.cache.ProofAge(); proven != want {
				t.Errorf("%s: proven is %v", when, proven)
			}
		}

		n.Confirmed(1, "ACME")
		if state := spelled.currentState(); state != Subscribing {
			t.Errorf("the tenant is %s before its plain form is confirmed", state)
		}
		n.Confirmed(0, "acme")
		n.Proof(1, time.Now())
		wantProof("with the proof of its own connection", false)
		n.Proof(0, time.Now())
		wantProof("with both proofs", true)

		time.Sleep(2 * time.Second)
		n.Proof(1, time.Now())
		if age, _ := spelled.cache.ProofAge(); age != 2*time.Second {
			t.Errorf("the proof is %v old, want the older of both", age)
		}
		n.Doubt(0, subscriber.CauseConnection)
		n.Proof(1, time.Now())
		wantProof("while the other connection is down", false)

		if err := spelled.conn.fence(t.Context()); err != nil || bus.fences[0].Load() != 1 {
			t.Errorf("the fence has missed the other connection: %v", err)
		}
	})
}
