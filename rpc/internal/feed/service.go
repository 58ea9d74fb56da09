package feed

import (
	"context"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/dispatch"
	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/shard"
)

// Service implements FeedPeerService. It is the far end of the links of other nodes.
type Service struct {
	Requests *request.Middleware
	Watches  *dispatch.Watches
}

// Follow runs the watches of another node.
func (s Service) Follow(ctx context.Context,
	stream *connect.BidiStream[tenantryv1.FollowRequest, tenantryv1.FollowResponse]) error {
	requests := func(ctx context.Context, handle func(*tenantryv1.FollowRequest) error) error {
		return request.ReceiveAll(ctx, stream.Receive, handle)
	}
	return request.Stream[*tenantryv1.FollowResponse]{
		Produce: func(ctx context.Context, send func(*tenantryv1.FollowResponse) error) error {
			return s.Watches.Follow(ctx, shard.Peer{}, requests, send)
		},
	}.Run(ctx, s.Requests, stream.RequestHeader(), stream.Send)
}
