package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/shard"
)

// auditedCluster runs a test with three nodes that take samples. With old set, the first has no
// auditor.
func auditedCluster(t *testing.T, old bool, test func(c *testCluster, nodes []*testNode)) {
	inBubble(t, 1, func(c *testCluster) {
		c.auditRate = 10
		c.start(2)
		c.start(3)
		if !old {
			c.start(4)
			c.awaitRing(10 * time.Second)
			c.leave(c.nodes[0])
		}
		c.awaitRing(10 * time.Second)
		test(c, c.serving())
	})
}

// ownedBy returns an active tenant with these owners, the primary first.
func (c *testCluster) ownedBy(primary, second *testNode) string {
	for i := 0; ; i++ {
		tenant := fmt.Sprint("t", i)
		r, _, _ := primary.shard.Ring()
		if slices.Equal(r.Names(r.Owners(r.Partition(tenant))), []string{primary.name, second.name}) {
			c.cost(primary, tenant)
			c.await(time.Minute, "two owners",
				func() bool { return second.shard.State(tenant) == shard.Live })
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
	for _, name := range []string{"same version", "without AuditService", "frozen for a while"} {
		t.Run(name, func(t *testing.T) {
			auditedCluster(t, name == "without AuditService", func(c *testCluster, nodes []*testNode) {
				second, primary, front := nodes[0], nodes[1], nodes[2]
				tenant := c.ownedBy(primary, second)
				c.origin.change(tenant)
				if name == "frozen for a while" {
					second.host.Freeze()
				}
				c.await(30*time.Second, "a healed entry", func() bool { return c.cost(front, tenant) == "1" })
				time.Sleep(5 * time.Second)
				second.host.Work(0)
				if time.Sleep(3 * time.Second); c.cost(second, tenant) != "1" {
					c.Error("the second owner has the old value")
				}
				r, err := front.client.Audit(c.Context(), "")
				if err != nil || len(r.Nodes) != 3 || r.Total.Disagreed != 1 ||
					r.Disagreements[0].Node != primary.name {
					c.Errorf("got %v, %v", r, err)
				}

				c.origin.change(tenant)
				names, err := front.client.InvalidateKind(c.Context(), tenant, "cost")
				if got := c.cost(second, tenant) + c.cost(primary, tenant); len(names) != 2 || got != "22" {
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
			auditedCluster(t, false, func(c *testCluster, nodes []*testNode) {
				tenant := c.ownedBy(nodes[0], nodes[1])
				time.Sleep(time.Minute)
				for range reads {
					c.cost(nodes[i], tenant)
					time.Sleep(2 * time.Second)
				}
				r, err := nodes[i].client.Audit(c.Context(), "")
				if n := r.GetTotal().GetAgreed(); err != nil || n < reads/12-1 || n > reads/12 {
					c.Errorf("%d samples for %d reads, want a twelfth: %v", n, reads, err)
				}
			})
		})
	}
}

func TestAuditHealsWatches(t *testing.T) {
	auditedCluster(t, false, func(c *testCluster, nodes []*testNode) {
		tenant := c.ownedBy(nodes[0], nodes[1])
		time.Sleep(time.Minute)
		c.origin.change(tenant)
		ctx, cancel := context.WithTimeout(c.Context(), 30*time.Second)
		defer cancel()
		for m, err := range nodes[2].client.Watch(ctx, tenant) {
			if err != nil {
				c.Fatal(err)
			}
			if m.GetChange().GetKey() == "a" {
				return
			}
		}
	})
}

// tenantAdmin authenticates a token as the admin of the tenant with that name.
func tenantAdmin(ctx context.Context, h http.Header) (*auth.Caller, error) {
	token := h.Get("Authorization")
	if token == "" {
		return auth.Anonymous(ctx, h)
	}
	tenants, err := auth.ParseTenants([]string{token[len("Bearer "):]})
	return &auth.Caller{Tenants: tenants, Scope: auth.ScopeRead | auth.ScopeAdmin}, err
}

func TestFullAuditAndTokens(t *testing.T) {
	auditedCluster(t, false, func(c *testCluster, nodes []*testNode) {
		front, tenant := nodes[2], c.ownedBy(nodes[0], nodes[1])
		time.Sleep(time.Minute)
		c.origin.change(tenant)
		var waiting uint64
		r, err := front.client.AuditTenant(c.Context(), tenant,
			func(m *tenantryv1.AuditTenantResponse) { waiting = max(waiting, m.Waiting) })
		if err != nil || r.Total.Disagreed != 2 || waiting != 2 {
			c.Errorf("got %v, %v, with %d waiting", r, err, waiting)
		}
		for token, want := range map[string]int{tenant: 2, "t*": 2, "other": 0} {
			admin, _ := client.New(client.Config{
				Nodes: []string{"http://" + front.rpcAddr}, Transport: c.links.From("client"),
				Token: client.StaticToken(token),
			})
			r, err := admin.Audit(c.Context(), "")
			if err != nil || len(r.Disagreements) != want || int(r.Total.Disagreed) != want {
				c.Errorf("%s sees %v, %v", token, r, err)
			}
			if _, err := admin.Audit(c.Context(), tenant); errors.Is(err, client.ErrDenied) != (want == 0) {
				c.Errorf("%s asks for %s: %v", token, tenant, err)
			}
		}

		nodes[0].host.Freeze()
		defer nodes[0].host.Work(0)
		c.origin.setDown(true)
		r, err = front.client.AuditTenant(c.Context(), tenant, nil)
		if err != nil || r.Nodes[0].Error != "no answer" ||
			r.Nodes[1].Error != "origin reads failed: connect" {
			c.Errorf("got %v, %v", r, err)
		}
	})
}
