package testbed

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// ringTimeout ends the wait for a node that a fault has just stopped.
const ringTimeout = 2 * time.Second

// Ring returns the ring of the first running node.
func (c *Cluster) Ring(ctx context.Context) (*tenantryv1.Ring, error) {
	running := c.Running()
	if len(running) == 0 {
		return nil, errors.New("no node is running")
	}
	ctx, cancel := context.WithTimeout(ctx, ringTimeout)
	defer cancel()
	service := tenantryv1connect.NewClusterServiceClient(&c.admin, running[0].URL)
	res, err := service.GetRing(ctx, &tenantryv1.GetRingRequest{})
	return res.GetRing(), err
}

// Owns reports whether the node with a number owns a tenant. The ring of replicas has no members,
// and each owns all tenants.
func Owns(ring *tenantryv1.Ring, node uint8, tenant string) bool {
	members := ring.GetMembers()
	if len(members) == 0 {
		return true
	}
	partition := xxhash.Sum64String(tenant) % uint64(ring.GetPartitions())
	replicas := uint64(ring.GetReplicas())
	owners := ring.GetOwners()[partition*replicas:][:replicas]
	return slices.ContainsFunc(owners, func(i uint32) bool {
		return Number(members[i].GetName()) == node
	})
}
