package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/shard"
)

func (n *testNode) hideAuditService(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n.refusesAudit.Load() && strings.HasPrefix(r.URL.Path, "/tenantry.v1.AuditService/") {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// ownedBy returns an active tenant with these owners, the primary first.
func (c *testCluster) ownedBy(primary, second *testNode) string {
	tenant := tenantOf(primary, second)
	c.cost(primary, tenant)
	c.await(time.Minute, "two owners", func() bool { return second.shard.State(tenant) == shard.Live })
	return tenant
}

// tenantOf returns the name of a tenant with these owners.
func tenantOf(primary, second *testNode) string { return tenantNamed("t", primary, second) }

// tenantNamed is tenantOf for a name with a prefix.
func tenantNamed(prefix string, primary, second *testNode) string {
	for i := 0; ; i++ {
		tenant := fmt.Sprint(prefix, i)
		r, _, _ := primary.shard.Ring()
		if slices.Equal(r.Names(r.Owners(r.Partition(tenant))), []string{primary.name, second.name}) {
			return tenant
		}
	}
}

func (c *testCluster) cost(n *testNode, tenant string) string {
	e, err := n.client.Get(c.Context(), tenant, "cost", "a")
	if err != nil {
		c.Fatal(err)
	}
	return string(e.Value)
}

// Only forwarded reads reach the primary, and none the second owner.
func TestAuditHealsEveryOwner(t *testing.T) {
	for _, name := range []string{"same version", "frozen for a while"} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(c *testCluster) {
				second, primary, front := c.nodes[0], c.nodes[1], c.nodes[2]
				tenant := c.ownedBy(primary, second)
				c.origin.change(tenant)
				if name == "frozen for a while" {
					c.network.Stall(second.RPC())
				}
				c.await(30*time.Second, "a healed entry", func() bool { return c.cost(front, tenant) == "2" })
				time.Sleep(5 * time.Second)
				c.network.Resume(second.RPC())
				if time.Sleep(3 * time.Second); c.cost(second, tenant) != "2" {
					c.Error("the second owner has the old value")
				}
				r, err := front.client.Audit(c.Context(), "")
				if err != nil || len(r.Nodes) != 3 || r.Total.Disagreed != 1 ||
					r.Disagreements[0].Node != primary.name {
					c.Errorf("got %v, %v", r, err)
				}

				c.origin.change(tenant)
				names, err := front.client.InvalidateKind(c.Context(), tenant, "cost")
				if got := c.cost(second, tenant) + c.cost(primary, tenant); len(names) != 2 || got != "33" {
					c.Errorf("read %s after an invalidation on %v: %v", got, names, err)
				}
			})
		})
	}
}

// A read counts once in the cluster, also if the node that receives it forwards it.
func TestAuditsFollowTheTraffic(t *testing.T) {
	reads := uint64(240)
	if small() {
		reads = 60
	}
	for i, name := range []string{"primary", "second owner", "no owner"} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(c *testCluster) {
				tenant := c.ownedBy(c.nodes[0], c.nodes[1])
				c.awaitSecondReads()
				for range reads {
					c.cost(c.nodes[i], tenant)
					time.Sleep(2 * time.Second)
				}
				r, err := c.nodes[i].client.Audit(c.Context(), "")
				if n := r.GetTotal().GetAgreed(); err != nil || n < reads/12-1 || n > reads/12 {
					c.Errorf("%d samples for %d reads, want a twelfth: %v", n, reads, err)
				}
			})
		})
	}
}

func TestAuditHealsWatches(t *testing.T) {
	inBubble(t, 3, func(c *testCluster) {
		tenant := c.ownedBy(c.nodes[0], c.nodes[1])
		time.Sleep(time.Minute)
		c.origin.change(tenant)
		ctx, cancel := context.WithTimeout(c.Context(), 30*time.Second)
		defer cancel()
		for m, err := range c.nodes[2].client.Watch(ctx, tenant) {
			if err != nil {
				c.Fatal(err)
			}
			if m.GetChange().GetKey() == "a" {
				return
			}
		}
	})
}

// suspendAllSilently suspends users without events, and leaves the ETag of their list as it is.
func (h *hotCluster) suspendAllSilently(first, end int) {
	h.service.edit(h.tenant, func(t *crmTenant) {
		for user := first; user < end; user++ {
			t.users[user].isSuspended = true
		}
	})
}

// awaitFinding has one node compare a user with the origin, and waits for its verdict.
func (h *hotCluster) awaitFinding(n *testNode, user int) {
	h.Helper()
	const findings = "tenantry_audit_stale_total"
	before := n.metric(findings)
	_, err := n.auditor.Compare(h.Context(), h.tenant, "user-status", crmUserName(user))
	if err != nil {
		h.Fatal(err)
	}
	h.await(30*time.Second, "a finding", func() bool { return n.metric(findings) > before })
}

func TestFindingVerifiesItsKind(t *testing.T) {
	t.Parallel()
	const users = 100
	for finder, name := range []string{"first owner", "second owner"} {
		t.Run(name, func(t *testing.T) {
			withHotCluster(t, unaudited, users, func(h *hotCluster) {
				copies := h.holdCopiesAt(h.front, h.owner)
				delete(copies, "the hot cache") // its gauge is late, so the answers must show it
				h.suspendAllSilently(0, users)
				h.awaitFinding([]*testNode{h.owner, h.second}[finder], users-1)
				time.Sleep(defaults.Coherence.Bound)
				h.wantLost(copies, true)
				h.wantAllSuspended(users)
			})
		})
	}
}

// The other owner does not hear of the finding, and offers its old values.
func TestFindingHoldsAgainstTheOtherOwner(t *testing.T) {
	const users = 20
	withHotCluster(t, unaudited, users, func(h *hotCluster) {
		h.suspendAllSilently(0, users)
		h.owner.refusesAudit.Store(true)
		h.awaitFinding(h.second, users-1)
		time.Sleep(2 * time.Minute)
		for user := range users {
			key := crmUserName(user)
			a, _, _ := h.second.shard.ReadCached(h.tenant, "user-status", key, cache.ReadOptions{})
			if strings.Contains(string(a.Value), "active") {
				h.Fatalf("%s: %s", key, a.Value)
			}
		}
	})
}

func TestFindingDuringThePauseWaits(t *testing.T) {
	const users = 20
	withHotCluster(t, unaudited, users, func(h *hotCluster) {
		h.suspendAllSilently(0, 1)
		h.awaitFinding(h.owner, 0)
		end := time.Now().Add(time.Minute + defaults.Coherence.Bound)
		time.Sleep(15 * time.Second) // the second read ends
		h.suspendAllSilently(1, users)
		h.awaitFinding(h.owner, 1)
		time.Sleep(5 * time.Second)
		h.wantVerifications(1)
		time.Sleep(time.Until(end))
		h.wantVerifications(2)
		h.wantAllSuspended(users)
	})
}

// wantVerifications compares the doubts of both owners.
func (h *hotCluster) wantVerifications(want int) {
	h.Helper()
	for _, n := range []*testNode{h.owner, h.second} {
		if got := n.metric("tenantry_doubts_total"); got != want {
			h.Errorf("%s has %d doubts, want %d", n.name, got, want)
		}
	}
}

// The verification after the first finding excuses none of the others, and covers them all.
func TestFullAuditVerifiesOnce(t *testing.T) {
	const users = 50
	withHotCluster(t, unaudited, users, func(h *hotCluster) {
		h.suspendAllSilently(0, users)
		r, err := h.owner.auditor.CompareTenant(h.Context(), h.tenant, func(shard.AuditProgress) {})
		if got := r.Kinds["user-status"].Disagreed; err != nil || got != users {
			h.Errorf("%d disagreements: %v", got, err)
		}
		time.Sleep(3 * time.Minute)
		h.wantVerifications(1)
	})
}

// withAdminTokens makes each name or pattern the token of the admin of those tenants.
func withAdminTokens(t *testing.T, tenants ...string) Option {
	text := []byte("tokens:\n")
	for i, tenant := range tenants {
		text = fmt.Appendf(text, "- {name: admin%d, sha256: %x, tenants: [%q], scope: admin}\n",
			i, sha256.Sum256([]byte(tenant)), tenant)
	}
	file := writeFile(t, text)
	return func(cfg *config.Config) { cfg.Auth.Mode, cfg.Auth.TokensFile = "tokens", file }
}

func writeFile(t *testing.T, text []byte) config.File {
	file := filepath.Join(t.TempDir(), "file.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return config.File(file)
}

func TestFullAuditAndTokens(t *testing.T) {
	inBubble(t, 3, func(c *testCluster) {
		for _, n := range c.nodes {
			n.client = c.newClient(n, "*")
		}
		front, tenant := c.nodes[2], c.ownedBy(c.nodes[0], c.nodes[1])
		time.Sleep(time.Minute)
		c.origin.change(tenant)
		var waiting uint64
		r, err := front.client.AuditTenant(c.Context(), tenant,
			func(m *tenantryv1.AuditTenantResponse) { waiting = max(waiting, m.Waiting) })
		if err != nil || r.Total.Disagreed != 2 || waiting != 2 {
			c.Errorf("got %v, %v, with %d waiting", r, err, waiting)
		}
		for token, want := range map[string]int{tenant: 2, "t*": 2, "other": 0} {
			admin := c.newClient(front, token)
			r, err := admin.Audit(c.Context(), "")
			if err != nil || len(r.Disagreements) != want || int(r.Total.Disagreed) != want {
				c.Errorf("%s sees %v, %v", token, r, err)
			}
			if _, err := admin.Audit(c.Context(), tenant); errors.Is(err, client.ErrDenied) != (want == 0) {
				c.Errorf("%s asks for %s: %v", token, tenant, err)
			}
		}

		c.network.Stall(c.nodes[0].RPC())
		defer c.network.Resume(c.nodes[0].RPC())
		c.origin.setDown(true)
		r, err = front.client.AuditTenant(c.Context(), tenant, nil)
		if err != nil || r.Nodes[0].Error != "no answer" ||
			r.Nodes[1].Error != "origin reads failed: status" {
			c.Errorf("got %v, %v", r, err)
		}
	}, withAdminTokens(t, append(tenantNames(100), "*", "t*", "other")...))
}
