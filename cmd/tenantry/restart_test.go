package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
)

// restartTenants is large enough that each order of two owners among three nodes has a tenant.
const restartTenants = 50

// The hot cache follows a busy tenant over HTTP/2, while calls between nodes use HTTP/1.1. Open
// connections would hide a conflict between the two, and a restart makes the nodes dial again.
func TestBusyClusterHealsAfterARestart(t *testing.T) {
	t.Parallel()
	origin := samplewrapper.New(samplewrapper.Config{Tenants: restartTenants})
	nodes := nodetest.Rig{
		Origin:     nodetest.StartOrigin(t, origin),
		Config:     "kinds: {preset: crm-live}\ncluster: {drain_linger: 0s}",
		Env:        patient,
		Protection: nodetest.NewProtection(t),
	}.StartCluster(t, 3)
	for i, n := range nodes {
		tenant := tenantBetween(t, n, nodes[(i+1)%len(nodes)])
		until(t, n.Name+" decides from its hot cache", func() bool {
			d, err := n.Client.Permits(t.Context(), tenant, "crm.leads.create", "user-1")
			return err == nil && d.Allowed && n.Metric("tenantry_hot_decisions_total") > 0
		})
	}

	nodes[2].Restart()
	nodes.AwaitRing()

	for _, from := range nodes {
		for _, to := range nodes {
			if from == to {
				continue
			}
			tenant := tenantBetween(t, from, to)
			until(t, from.Name+" forwards to "+to.Name, func() bool {
				role, err := from.Client.WithMaxAge(0).Get(t.Context(), tenant, "role", "admin")
				return err == nil && role.Freshness.GetNode() == to.Name
			})
		}
	}
	for _, n := range nodes {
		until(t, n.Name+" is not degraded", func() bool {
			return strings.Contains(n.Get("/readyz"), `"degraded":[]`)
		})
	}
}

// tenantBetween returns a tenant of the sample service that one node forwards to another.
func tenantBetween(t *testing.T, from, to *nodetest.Process) string {
	t.Helper()
	for i := range restartTenants {
		tenant := fmt.Sprintf("tenant-%04d", i+1)
		res, err := from.Client.Ring(t.Context(), tenant)
		if err != nil {
			t.Fatal(err)
		}
		owners := res.GetOwners()
		if slices.Index(owners, to.Name) == 0 && !slices.Contains(owners, from.Name) {
			return tenant
		}
	}
	t.Fatalf("%s forwards no tenant to %s", from.Name, to.Name)
	return ""
}
