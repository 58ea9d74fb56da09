package node

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/subscriber"
)

// These tests check that copies end when an owner drops their tenant, and outlast its move.

// oneHop is far less than any timer that could end a copy. The simulated network takes no time.
const oneHop = 5 * time.Millisecond

// unaudited keeps an audit from finding a change without an event.
const unaudited = crmLive + "telemetry: {audit_per_second: 0}\n"

// copyHolders has, for each holder of copies, a function that reports whether it has lost them.
type copyHolders map[string]func() bool

// holdCopiesAt gives copies of u0 to the hot cache, and to each sort of client of the nodes.
func (h *hotCluster) holdCopiesAt(nodes ...*testNode) copyHolders {
	h.Helper()
	all := copyHolders{"the hot cache": h.holdInHotCache()}
	for _, n := range nodes {
		all["a library at "+n.name] = h.holdInLibrary(n)
		all["a Redis client at "+n.name] = h.holdInRedisClient(n)
		all["a watch at "+n.name] = h.holdInWatch(n)
	}
	time.Sleep(2 * defaults.Coherence.Bound) // until the second owner could go on with each watch
	return all
}

func (h *hotCluster) holdInHotCache() (hasLost func() bool) {
	h.Helper()
	h.heatUser(0)
	withCopies := h.front.metric("tenantry_hot_bytes")
	return func() bool { return h.front.metric("tenantry_hot_bytes") < withCopies }
}

func (h *hotCluster) holdInLibrary(n *testNode) (hasLost func() bool) {
	h.Helper()
	library, err := client.New(client.Config{
		Nodes: []string{"http://" + n.RPC()}, Transport: h.transport,
		NearCache: client.NearCache{Tenants: []string{"*"}}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		h.Fatal(err)
	}
	h.cleanups = append(h.cleanups, library.Close)
	h.await(10*time.Second, "the library decides by itself", func() bool {
		_, _ = library.Allowed(h.Context(), h.tenant, crmOperationName(1), "u0")
		return library.Stats().LocalDecisions > 0
	})
	return func() bool { return library.Stats().Copies == 0 }
}

func (h *hotCluster) holdInRedisClient(n *testNode) (hasLost func() bool) {
	h.Helper()
	conn, err := h.outside.dial(h.Context(), "tcp", n.RESP())
	if err != nil {
		h.Fatal(err)
	}
	h.cleanups = append(h.cleanups, func() { conn.Close() })
	var isInvalid atomic.Bool
	go func() {
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			if lines.Text() == "invalidate" {
				isInvalid.Store(true)
			}
		}
	}()
	fmt.Fprintf(conn, "HELLO 3\r\nCLIENT TRACKING ON\r\nGET %s:user-status:u0\r\n", h.tenant)
	return isInvalid.Load
}

func (h *hotCluster) holdInWatch(n *testNode) (hasLost func() bool) {
	ctx, cancel := context.WithCancel(h.Context())
	h.cleanups = append(h.cleanups, cancel)
	var hasReset atomic.Bool
	go func() {
		for m := range n.client.Watch(ctx, h.tenant) {
			if m.GetReset_() != nil {
				hasReset.Store(true)
			}
		}
	}()
	return hasReset.Load
}

func (h *hotCluster) wantLost(all copyHolders, want bool) {
	h.Helper()
	for name, hasLost := range all {
		if got := hasLost(); got != want {
			h.Errorf("%s has lost its copies: %v, want %v", name, got, want)
		}
	}
}

// suspendSilently suspends u0 without an event.
func (h *hotCluster) suspendSilently() {
	h.service.edit(h.tenant, func(t *crmTenant) {
		t.users[0].isSuspended = true
		t.statusEdits++
	})
}

func (h *hotCluster) dropAt(n *testNode) {
	h.Helper()
	if _, err := n.client.Drop(h.Context(), h.tenant); err != nil {
		h.Fatal(err)
	}
}

func (h *hotCluster) activateAt(n *testNode) {
	h.Helper()
	if _, _, err := n.shard.ReadCached(h.tenant, "role", "r0", cache.ReadOptions{}); err != nil {
		h.Fatal(err)
	}
}

func (h *hotCluster) wantSuspended() {
	h.Helper()
	if r := h.authorize(0, 1, ""); !strings.Contains(r.body, "user_inactive") {
		h.Fatalf("got %s", r.body)
	}
}

func TestDropEndsAllCopies(t *testing.T) {
	t.Parallel()
	for name, drop := range map[string]func(*hotCluster){
		"an operator at the front node": func(h *hotCluster) { h.dropAt(h.front) },
		"an operator at the owner":      func(h *hotCluster) { h.dropAt(h.owner) },
		"the tenant is deleted": func(h *hotCluster) {
			h.bus.publish(h.tenant, "users", `{"eventType":"tenant-deleted"}`)
		},
		"only the first owner": func(h *hotCluster) { h.owner.shard.Drop(h.tenant) },
		"the second owner is frozen": func(h *hotCluster) {
			h.network.Stall(h.second.RPC())
			h.owner.shard.Drop(h.tenant)
		},
		"active again, without a bus": func(h *hotCluster) {
			h.network.Stall(busAddr)
			for _, n := range []*testNode{h.second, h.owner} {
				n.shard.Drop(h.tenant)
				h.activateAt(n)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, unaudited, 1, func(h *hotCluster) {
				all := h.holdCopiesAt(h.owner, h.front)
				h.wantLost(all, false)
				drop(h)
				time.Sleep(oneHop)
				h.wantLost(all, true)
			})
		})
	}
}

func TestTenantIsHotAgainAfterADrop(t *testing.T) {
	withHotCluster(t, unaudited, 2, func(h *hotCluster) {
		h.heatUser(0)
		h.suspendSilently()
		h.dropAt(h.front)
		time.Sleep(oneHop)
		h.wantSuspended()
		h.heatUser(1)
		h.heatUser(0)
		h.wantSuspended()
	})
}

func TestIdleTenantLosesItsCopies(t *testing.T) {
	withHotCluster(t, unaudited+"tenants: {idle_timeout: 10s}", 1, func(h *hotCluster) {
		hasLost := h.holdInHotCache()
		h.await(20*time.Second, "the owner frees the tenant", func() bool {
			return !h.owner.shard.Holds(h.tenant)
		})
		time.Sleep(oneHop)
		h.wantLost(copyHolders{"the hot cache": hasLost}, true)
	})
}

// The operator's call reaches one owner late. Meanwhile a read activates the tenant at the other.
func TestDroppedEntriesDoNotReturn(t *testing.T) {
	t.Parallel()
	for name, order := range map[string]func(*hotCluster) (early, late *testNode){
		"the first owner is late":  func(h *hotCluster) (_, _ *testNode) { return h.second, h.owner },
		"the second owner is late": func(h *hotCluster) (_, _ *testNode) { return h.owner, h.second },
	} {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, unaudited, 1, func(h *hotCluster) {
				early, late := order(h)
				h.heatUser(0)
				h.suspendSilently()
				early.shard.Drop(h.tenant)
				h.activateAt(early)
				time.Sleep(time.Second)
				if state := early.shard.State(h.tenant); state != shard.Live {
					h.Errorf("the tenant is %v", state)
				}
				late.shard.Drop(h.tenant)
				time.Sleep(oneHop)
				for range 30 {
					h.wantSuspended()
					time.Sleep(100 * time.Millisecond)
				}
			})
		})
	}
}

// Each owner drops a deleted tenant again when the origin has caught up. One gets the event late.
func TestDeletedEntriesDoNotReturn(t *testing.T) {
	withHotCluster(t, unaudited, 1, func(h *hotCluster) {
		deleted := &subscriber.Event{Tenant: h.tenant, TenantDeleted: true}
		secondDrop := time.Now().Add(h.second.cache.PromisedLag())
		h.second.shard.Event(deleted)
		time.Sleep(time.Second)
		h.owner.shard.Event(deleted)

		time.Sleep(oneHop)
		h.authorize(0, 1, "") // the origin lags, and fills both owners again
		h.activateAt(h.second)
		time.Sleep(time.Until(secondDrop) + oneHop)
		h.suspendSilently()
		h.activateAt(h.second)

		time.Sleep(time.Second)
		for range 30 {
			h.wantSuspended()
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// After a drop, the second owner still imports what the first one has read since.
func TestOwnersShareTheirListsAfterADrop(t *testing.T) {
	withHotCluster(t, unaudited, 1, func(h *hotCluster) {
		h.dropAt(h.front)
		h.activateAt(h.owner)
		h.await(5*time.Second, "the second owner is live", func() bool {
			return h.second.shard.State(h.tenant) == shard.Live
		})
		if requests := h.second.shard.Describe(h.tenant).Stats.OriginRequests; requests > 0 {
			h.Errorf("the second owner has sent %d requests to the origin", requests)
		}
	})
}

func TestMoveKeepsAllCopies(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*hotCluster){
		"the owner leaves a hot cache": func(h *hotCluster) {
			h.wantKept(h.holdCopiesAt(), func() { h.leave(h.owner) })
		},
		"the owner leaves clients": func(h *hotCluster) {
			h.wantKept(h.holdCopiesAt(h.front), func() { h.leave(h.owner) })
		},
		"another owner joins": func(h *hotCluster) {
			h.wantKept(h.holdCopiesAt(h.front), func() {
				for number := 6; h.second.shard.Owns(h.tenant); number++ {
					h.start(number)
					h.awaitRing(10 * time.Second)
				}
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			// With three nodes, the front node would become an owner.
			withCRM(t, 5, unaudited, func(c *testCluster, s *crmService) {
				h := &hotCluster{
					testCluster: c, service: s, front: c.nodes[0], owner: c.nodes[1], second: c.nodes[2],
				}
				h.tenant = tenantOf(h.owner, h.second)
				s.warmUp(c, 1, h.tenant)
				test(h)
			})
		})
	}
}

// wantKept checks that copies outlast a move, and still hear of changes.
func (h *hotCluster) wantKept(all copyHolders, move func()) {
	h.Helper()
	move()
	time.Sleep(defaults.Coherence.Bound)
	h.wantLost(all, false)
	if h.forwardsDuring(func() { h.authorize(0, 1, "") }) > 0 {
		h.Error("the copies no longer answer")
	}
	h.suspend(0, true)
	time.Sleep(oneHop)
	h.wantSuspended()
}
