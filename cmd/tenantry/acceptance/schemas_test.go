package acceptance

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

// newSchemaDatabase has a schema in the shape of a framework. Its owner is no superuser.
func newSchemaDatabase(t *testing.T, name string) *nodetest.Database {
	const owner = "create role app; alter database postgres owner to app;"
	d := nodetest.NewDatabase(t, owner+nodetest.ReadTestdata(t, "schemas/"+name+".sql"),
		nodetest.ReadTestdata(t, "schemas/"+name+".yaml"))
	d.Owner = "app"
	return d
}

// nearClient returns a library that lets a user read documents from its copies.
func nearClient(t *testing.T, n *nodetest.Process, tenant, user string) *client.Client {
	c := nodetest.NewClient(t, client.Config{
		Nodes: []string{n.URL}, NearCache: client.NearCache{Tenants: []string{"*"}},
	})
	nodetest.Until(t, "the library says yes from its copies", func() bool {
		a, err := c.Authorize(t.Context(), tenant, "docs.read", user)
		return err == nil && a.Allowed && a.Freshness.GetSource() == tenantryv1.Freshness_NEAR
	})
	return c
}

func untilDenied(t *testing.T, c *client.Client, tenant, operation, user string) {
	nodetest.Until(t, "the library denies "+operation, func() bool {
		isAllowed, err := c.Allowed(t.Context(), tenant, operation, user)
		return err == nil && !isAllowed
	})
}

func TestSchemas(t *testing.T) {
	for _, s := range []struct{ name, tenant, user, removal string }{
		{"prisma", "acme", "u1", `delete from "User" where id = 'u1'`},
		{"rails", "1", "7", "delete from account_users"},
		{
			"supabase", "acme", "00000000-0000-4000-8000-000000000007",
			"update auth.users set deleted_at = now()",
		},
		{"django", "1", "7", "delete from orgs_membership_groups"},
	} {
		t.Run(s.name, func(t *testing.T) {
			d := newSchemaDatabase(t, s.name)
			d.Env = append(d.Env, "TENANTRY_TELEMETRY_AUDIT_PER_SECOND=0") // it would mend a wrong entry
			queries := strings.Count(d.Config, "query:") + strings.Count(d.Config, "\n          ")
			if lines := strings.Count(d.Config, "\n") - queries; lines > 15 {
				t.Errorf("%d lines besides the queries", lines)
			}
			c := nearClient(t, d.StartDerived(1)[0], s.tenant, s.user)
			untilDenied(t, c, s.tenant, "docs.write", s.user)
			d.MustExec(s.removal)
			untilDenied(t, c, s.tenant, "docs.read", s.user)
		})
	}
}

// One of the three nodes does not own the tenant.
func TestSchemaWithItemsReloads(t *testing.T) {
	d := newSchemaDatabase(t, "rails")
	nodes := d.StartDerived(3)
	var clients []*client.Client
	for _, n := range nodes {
		clients = append(clients, nearClient(t, n, "1", "7"))
	}
	for _, n := range nodes {
		n.Reload("[docs.read]", "[docs.write]")
	}
	for _, c := range clients {
		untilDenied(t, c, "1", "docs.read", "7")
		if ok, err := c.WithCurrent().Allowed(t.Context(), "1", "docs.write", "7"); !ok {
			t.Errorf("the new permission does not count: %v", err)
		}
	}
}
