package client_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/shard"
)

func TestClusterMethods(t *testing.T) {
	node, url, stop := startNode()
	defer stop()
	for i := range 1200 {
		node.SetDescription(shard.Description{Summary: shard.Summary{
			Name: fmt.Sprintf("t%04d", i), State: shard.Live,
		}, Events: 7})
	}
	c := connect(t, url)
	got, err := c.Tenant(t.Context(), "t0001")
	if err != nil || got.GetEvents() != 7 {
		t.Errorf("%v, %v", got, err)
	}
	if _, err := c.Tenant(t.Context(), ".."); !errors.Is(err, client.ErrInvalid) {
		t.Error(err)
	}
	// names returns the first n tenants, or all if n is 0.
	names := func(prefix string, n int) (names []string) {
		for s, err := range c.Tenants(t.Context(), prefix, "") {
			if err != nil {
				t.Fatal(err)
			}
			if names = append(names, s.GetTenant()); len(names) == n {
				break
			}
		}
		return names
	}
	if all := names("t", 0); len(all) != 1200 || !slices.IsSorted(all) {
		t.Errorf("%d tenants", len(all))
	}
	if matching := names("t11", 0); len(matching) != 100 {
		t.Errorf("%d tenants with the prefix", len(matching))
	}
	if first := names("", 3); !slices.Equal(first, []string{"t0000", "t0001", "t0002"}) {
		t.Error(first)
	}
	for _, err := range c.Tenants(t.Context(), "a b", "") {
		if !errors.Is(err, client.ErrInvalid) {
			t.Error(err)
		}
	}
	nodes, err := c.Invalidate(t.Context(), "t0001", "role", "a")
	if err != nil || !slices.Equal(nodes, []string{"n1"}) {
		t.Error(nodes, err)
	}
	_, err = c.Invalidate(t.Context(), "t0001", "none", "a")
	if !errors.Is(err, client.ErrUnknownKind) {
		t.Error(err)
	}
	if nodes, err := c.Drop(t.Context(), "t0001"); err != nil || !slices.Equal(nodes, []string{"n1"}) {
		t.Error(nodes, err)
	}
	if nodes, err := c.Drop(t.Context(), "t0001"); err != nil || nodes != nil {
		t.Error(nodes, err)
	}
	members, err := c.Members(t.Context())
	if err != nil || members.GetMembers()[0].GetActiveTenants() != 1199 {
		t.Errorf("%v, %v", members, err)
	}
}
