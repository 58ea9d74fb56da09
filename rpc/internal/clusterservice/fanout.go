package clusterservice

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
)

const (
	// peerTimeout bounds an operator's call to another node.
	peerTimeout = 5 * time.Second
	// maxPeerCalls bounds the calls to other nodes at the same time.
	maxPeerCalls = 32
)

type clusterClient = tenantryv1connect.ClusterServiceClient

// clusterClients calls other nodes; see [peers.Peers].
type clusterClients interface {
	Cluster(to shard.Peer) clusterClient
	Audit(to shard.Peer) tenantryv1connect.AuditServiceClient
	Invalidate(ctx context.Context, to shard.Peer, what shard.Invalidation) ([]string, error)
}

// others returns the other nodes that a call concerns. A call from another node concerns
// none.
func (s *Service) others(ctx context.Context, of func() []shard.Peer) []shard.Peer {
	if s.clients == nil || request.IsForwarded(ctx) {
		return nil
	}
	return of()
}

// callPeer calls another node.
func callPeer[T any](ctx context.Context, s *Service, to shard.Peer,
	call func(context.Context, clusterClient) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return call(ctx, s.clients.Cluster(to))
}

// forEachPeer is fanOut for a method of ClusterService.
func forEachPeer[T any](ctx context.Context, s *Service, to []shard.Peer,
	call func(context.Context, clusterClient) (T, error)) ([]T, []error) {
	return fanOut(ctx, to, func(ctx context.Context, peer shard.Peer) (T, error) {
		return call(ctx, s.clients.Cluster(peer))
	})
}

// fanOut calls several nodes at the same time. Their answers and errors have the order of the
// nodes.
func fanOut[T any](ctx context.Context, to []shard.Peer,
	call func(context.Context, shard.Peer) (T, error)) ([]T, []error) {
	answers, errs := make([]T, len(to)), make([]error, len(to))
	var g errgroup.Group
	g.SetLimit(maxPeerCalls)
	for i, peer := range to {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, peerTimeout)
			defer cancel()
			answers[i], errs[i] = call(ctx, peer)
			return nil
		})
	}
	_ = g.Wait()
	return answers, errs
}

// apply makes a change on other nodes. It returns the sorted names of all nodes that changed
// something, and adds this node if changedHere is set. If a node fails, the others still make
// the change.
func (s *Service) apply(ctx context.Context, changedHere bool, to []shard.Peer,
	change func(context.Context, shard.Peer) ([]string, error)) (nodes []string, err error) {
	answers, errs := fanOut(ctx, to, change)
	for i := range to {
		if errs[i] != nil {
			return nil, unreachable(ctx, to[i].Name, errs[i])
		}
		nodes = append(nodes, answers[i]...)
	}
	if changedHere {
		nodes = append(nodes, s.name)
	}
	slices.Sort(nodes)
	return nodes, nil
}

// unreachable returns the error of a failed call to another node. If the caller gave up, it
// is the caller's own.
func unreachable(ctx context.Context, node string, cause error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return request.Unreachable(node, cause)
}
