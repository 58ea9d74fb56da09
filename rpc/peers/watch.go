package peers

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/tenantry/tenantry/cache/realtime"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/shard"
)

// errSlept ends a watch, because the ages of its proofs would lack the time of the sleep.
var errSlept = errors.New("this machine has slept")

// Watch passes the messages of a watch on another node to receive, until one of them fails. The
// other node sends a message each second, so a frozen one is noticed.
func (p *Peers) Watch(ctx context.Context, at shard.Peer, req *tenantryv1.WatchRequest,
	receive func(*tenantryv1.WatchResponse) error) error {
	to := p.peer(&at)
	if !to.health.up() {
		return errDown
	}
	ctx, received, stop := withStreamTimeout(ctx)
	defer stop()
	client := tenantryv1connect.NewCacheServiceClient(p.streams, at.URL, p.clientOptions(&at)...)
	begin := time.Now()
	stream, err := client.Watch(ctx, req)
	if err != nil {
		return to.streamError(ctx, err)
	}
	defer func() { _ = stream.Close() }()
	for last := begin; stream.Receive(); {
		received()
		now := time.Now()
		if realtime.Slept(last, now) > 0 {
			return errSlept
		}
		last = now
		if p := stream.Msg().GetProof(); p.GetElapsed() != nil { // it may have waited on its way
			elapsed := now.Sub(begin)
			p.Age = durationpb.New(elapsed - p.GetElapsed().AsDuration() + p.GetAge().AsDuration())
			p.Elapsed = durationpb.New(elapsed)
		}
		// If the time runs out in receive, the client is slow. The other node is not down.
		if err := cmp.Or(receive(stream.Msg()), ctx.Err()); err != nil {
			return err
		}
		received()
	}
	return to.streamError(ctx, stream.Err())
}
