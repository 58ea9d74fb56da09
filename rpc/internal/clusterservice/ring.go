package clusterservice

import (
	"context"
	"strings"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/shard/ring"
)

// owners are the names of a tenant's owners, the primary first.
type owners struct {
	names     []string
	partition int
}

// owners returns the owners of a tenant. Without a ring, this node owns all tenants.
func (s *Service) owners(tenant string) owners {
	r, _, _ := s.node.Ring()
	if r == nil {
		return owners{names: []string{s.name}}
	}
	partition := r.Partition(tenant)
	return owners{r.Names(r.Owners(partition)), partition}
}

// GetRing returns the ring of this node, and the owners of a tenant.
func (s *Service) GetRing(ctx context.Context,
	req *tenantryv1.GetRingRequest) (*tenantryv1.GetRingResponse, error) {
	if _, err := request.AuthorizeScope(ctx, auth.ScopeRead); err != nil {
		return nil, err
	}
	res, _ := s.currentRing(req.GetKnownEpoch())
	if tenant := req.GetTenant(); tenant != "" {
		if err := request.ValidateTenant("tenant", tenant); err != nil {
			return nil, err
		}
		if err := request.AuthorizeTenant(ctx, tenant, auth.ScopeRead); err != nil {
			return nil, err
		}
		o := s.owners(tenant)
		res.Partition, res.Owners = uint32(o.partition), o.names
	}
	return res, nil
}

// currentRing returns the epoch, the ring unless it has the known epoch, and a channel that is
// closed when they change.
func (s *Service) currentRing(known uint64) (*tenantryv1.GetRingResponse, <-chan struct{}) {
	r, members, changed := s.node.Ring()
	res := new(tenantryv1.GetRingResponse)
	switch {
	case s.isReplica:
		res.Epoch = ReplicaEpoch
		if known != res.Epoch {
			res.Ring = emptyRing()
		}
	case r != nil:
		res.Epoch = r.Epoch()
		if known != res.Epoch {
			res.Ring = ringMessage(r, members)
		}
	}
	return res, changed
}

// ReplicaEpoch is the epoch of all replicas, so a client may ask any of them for the ring.
const ReplicaEpoch = 1

// emptyRing returns the ring of a replica. It names no member, so libraries stay with their
// configured addresses. Without any ring, they would keep calling the members of a former cluster.
func emptyRing() *tenantryv1.Ring {
	settings := ring.Settings{Partitions: 1}
	return &tenantryv1.Ring{Epoch: ReplicaEpoch, Algorithm: settings.Algorithm(), Partitions: 1}
}

// ringKeepalive is the time between two empty messages while the ring does not change.
const ringKeepalive = 15 * time.Second

// WatchRing sends the ring now and after each change, until the caller or the
// server ends.
func (s *Service) WatchRing(ctx context.Context, req *tenantryv1.WatchRingRequest,
	stream *connect.ServerStream[tenantryv1.WatchRingResponse]) error {
	if _, err := request.AuthorizeScope(ctx, auth.ScopeRead); err != nil {
		return err
	}
	return request.Stream[*tenantryv1.WatchRingResponse]{
		Produce: func(ctx context.Context, send func(*tenantryv1.WatchRingResponse) error) error {
			return s.sendRings(ctx, req.GetKnownEpoch(), send)
		},
	}.Run(ctx, s.middleware, stream.Conn().RequestHeader(), stream.Send)
}

// sendRings sends each ring whose epoch the caller does not know.
func (s *Service) sendRings(ctx context.Context, known uint64,
	send func(*tenantryv1.WatchRingResponse) error) error {
	// Send the headers now, so that the caller knows that the watch has begun.
	if err := send(nil); err != nil {
		return err
	}
	alive := time.NewTicker(ringKeepalive)
	defer alive.Stop()
	for {
		current, changed := s.currentRing(known)
		if current.GetRing() != nil {
			known = current.GetEpoch()
			res := &tenantryv1.WatchRingResponse{Ring: current.GetRing()}
			if err := send(res); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-alive.C:
			if err := send(&tenantryv1.WatchRingResponse{}); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func ringMessage(r *ring.Ring, members []shard.Peer) *tenantryv1.Ring {
	settings := r.Settings()
	m := &tenantryv1.Ring{
		Epoch: r.Epoch(), Algorithm: r.Algorithm(), VirtualNodes: uint32(settings.VirtualNodes),
		Load: settings.Load, Replicas: uint32(r.Replicas()), Partitions: uint32(r.Partitions()),
		Owners: r.Table(),
	}
	for i := range members {
		m.Members = append(m.Members, &tenantryv1.RingMember{
			Name: members[i].Name, Zone: members[i].Zone, RpcAddress: hostOf(members[i].URL),
			ProcessId: new(members[i].ProcessID),
		})
	}
	return m
}

// hostOf returns host:port of a URL.
func hostOf(url string) string {
	if _, host, ok := strings.Cut(url, "://"); ok {
		return host
	}
	return url
}
