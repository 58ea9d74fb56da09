package node

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// These tests move the address of the bus to another master, while the publisher stays behind.

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// withLookup lets the lookups of the bus fail.
func (b *fakeBus) withLookup(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if lookup := b.lookup.Load(); lookup != nil && address == busAddr {
			return nil, &net.OpError{Op: "dial", Net: network, Err: (*lookup)(ctx)}
		}
		return dial(ctx, network, address)
	}
}

// move leads new connections to another master. The old one keeps its connections.
func (b *fakeBus) move() { b.server.Add(1) }

// endOldServers closes the connections of all other masters, so the publisher follows.
func (b *fakeBus) endOldServers() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.publisher.Store(b.server.Load())
	for c := range b.conns {
		if c.server != b.server.Load() {
			c.Close()
		}
	}
}

// loseSuspension suspends u0 at the old master, 20 s after a move. That master ends 5 s later.
func (h *hotCluster) loseSuspension() {
	h.Helper()
	h.bus.move()
	time.Sleep(20 * time.Second)
	h.heatUser(0)
	h.suspend(0, true)
	time.Sleep(5 * time.Second)
	h.bus.endOldServers()
	if r := h.authorize(0, 1, ""); !r.isYes() {
		h.Fatalf("the event was not lost: %s", r.body)
	}
}

// wantDoubts compares the doubts of each connection of each node.
func (h *hotCluster) wantDoubts(want int) {
	h.Helper()
	for _, n := range h.serving() {
		conns := defaults.Redis.Connections
		if got := n.metric("tenantry_doubts_total"); got != want*conns {
			h.Errorf("%s: %d doubts on %d connections, want %d on each", n.name, got, conns, want)
		}
	}
}

func (h *hotCluster) wantSuspendedEverywhere() {
	h.Helper()
	h.wantAllSuspended(1)
}

// wantAllSuspended asks each node about the first users.
func (h *hotCluster) wantAllSuspended(users int) {
	h.Helper()
	for _, n := range h.serving() {
		for user := range users {
			if r := h.at(n).authorize(user, 1, ""); !strings.Contains(r.body, "user_inactive") {
				h.Errorf("%s answers for user %d: %s", n.name, user, r.body)
				break
			}
		}
	}
}

// at returns the cluster with another node in front.
func (h *hotCluster) at(n *testNode) *hotCluster {
	at := *h
	at.front = n
	return &at
}

func TestMovedBusCausesSecondDoubt(t *testing.T) {
	withHotCluster(t, unaudited, 10, func(h *hotCluster) {
		h.loseSuspension()
		copies := h.holdCopiesAt(h.front, h.owner)
		h.wantDoubts(1)
		h.wantLost(copies, false)

		time.Sleep(32 * time.Second) // until 65 s after the move
		h.wantDoubts(2)
		h.wantLost(copies, true)
		h.wantSuspendedEverywhere()

		time.Sleep(3 * time.Minute)
		h.wantDoubts(2)
	})
}

func TestLostBusCausesOneDoubt(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*fakeBus){
		"restart": func(b *fakeBus) {
			b.move()
			b.endOldServers()
		},
		"stall": func(b *fakeBus) {
			b.delay.Store(int64(5 * time.Second))
			time.Sleep(5 * time.Second)
			b.delay.Store(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, unaudited, 10, func(h *hotCluster) {
				lose(h.bus)
				time.Sleep(2 * time.Minute)
				h.wantDoubts(1)
			})
		})
	}
}

func TestSecondDoubtFollowsLastMove(t *testing.T) {
	withHotCluster(t, unaudited, 10, func(h *hotCluster) {
		h.bus.move()
		time.Sleep(50 * time.Second) // the first minute ends before the event is lost
		h.loseSuspension()
		time.Sleep(40 * time.Second)
		h.wantDoubts(3)
		h.wantSuspendedEverywhere()
	})
}

// The nodes that saw the move hand the old value over, and are gone before their second doubt.
func TestNewNodesInheritSecondDoubt(t *testing.T) {
	withHotCluster(t, unaudited, 10, func(h *hotCluster) {
		end := time.Now().Add(65 * time.Second)
		h.loseSuspension()
		witnesses := h.started()
		h.start(4)
		h.start(5)
		h.awaitRing(10 * time.Second)
		for _, n := range witnesses {
			h.leave(n)
		}
		h.wantDoubts(0)
		time.Sleep(time.Until(end))
		h.wantDoubts(1)
		h.wantSuspendedEverywhere()
	})
}

// One owner sees the move later, so it still has the old values when the other has doubted:
//
//  1. A mark arrives, so the next beats and fences carry none.
//  2. The fence of a current read gives the early owner its second doubt.
//  3. A miss starts an import at once, which ends before the next mark.
func TestImportDoesNotUndoSecondDoubt(t *testing.T) {
	t.Parallel()
	const users = 24
	miss := cache.ReadOptions{HasMaxAge: true}
	for late := range 2 {
		t.Run(fmt.Sprint("owner ", late), func(t *testing.T) {
			withHotCluster(t, unaudited, users, func(h *hotCluster) {
				owners := []*testNode{h.owner, h.second}
				early := owners[1-late].shard
				// In a bubble, all nodes beat at full seconds. So the owners notice a second apart.
				moved := time.Now().Truncate(time.Second).Add(1400 * time.Millisecond)
				time.Sleep(time.Until(moved))
				h.bus.pin(owners[late])
				time.AfterFunc(1500*time.Millisecond, h.bus.unpin)
				h.loseSuspension()
				for user := 1; user < users; user++ {
					h.service.changeSilently(h.tenant, user)
				}
				time.Sleep(time.Until(moved.Add(58500 * time.Millisecond)))
				for second := range 8 {
					h.bus.sendMark(fmt.Sprint("mark", second))
					next := time.Now().Add(time.Second)
					for time.Until(next) > 500*time.Millisecond {
						current := cache.ReadOptions{Current: time.Now()}
						_, _ = early.Read(h.Context(), h.tenant, "role", "r0", current)
						_, _ = early.Read(h.Context(), h.tenant, "user-status", "u0", miss)
						time.Sleep(20 * time.Millisecond)
					}
					time.Sleep(time.Until(next))
				}
				time.Sleep(30 * time.Second)
				h.wantDoubts(2)
				h.wantAllSuspended(users)
			})
		})
	}
}

// sendMark acts as a node whose beats are out of step with the others.
func (b *fakeBus) sendMark(token string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deliver(b.server.Load(), "crm:~mark", token)
}

// pin leads the new connections of a node to the first master, until unpin.
func (b *fakeBus) pin(n *testNode) { b.pinned.Store(&n.host.ip) }

func (b *fakeBus) unpin() { b.pinned.Store(nil) }

func TestBusOutlastsDNS(t *testing.T) {
	t.Parallel()
	for name, lookup := range map[string]func(context.Context) error{
		"SERVFAIL": func(context.Context) error {
			return &net.DNSError{Err: "server misbehaving", IsTemporary: true}
		},
		"timeout": func(ctx context.Context) error {
			<-ctx.Done()
			return &net.DNSError{Err: "i/o timeout", IsTimeout: true, UnwrapErr: ctx.Err()}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, unaudited, 10, func(h *hotCluster) {
				time.Sleep(10 * time.Second) // the second reads end
				h.bus.lookup.Store(&lookup)
				for range 600 {
					time.Sleep(100 * time.Millisecond)
					r := h.authorize(0, 1, "")
					if !r.isYes() || r.header.Get("Tenantry-Freshness") != "fresh" {
						h.Fatalf("got %s", r.body)
					}
					d := h.owner.shard.Describe(h.tenant)
					if !d.Proven || d.ProofAge > defaults.Coherence.ProofTTL {
						h.Fatalf("the owner has lost its proof: age %v", d.ProofAge)
					}
				}
				h.wantDoubts(0)
				_, _, degraded := h.owner.Readiness()
				if !strings.Contains(fmt.Sprint(degraded), "lookup") {
					h.Errorf("degraded: %v", degraded)
				}
				h.suspend(0, true)
				time.Sleep(time.Second)
				h.wantSuspendedEverywhere()

				h.bus.move()
				h.bus.lookup.Store(nil)
				time.Sleep(5 * time.Second)
				h.wantDoubts(1)
			})
		})
	}
}
