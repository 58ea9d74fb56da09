package measure

import (
	"context"
	"net/http"
	"testing"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

// BenchmarkForward measures reads through a node that is not an owner. With one caller, the
// yardstick is a bare Connect handler that calls a second one. With 16 callers, it is an owner.
func BenchmarkForward(b *testing.B) {
	url := nodetest.StartOrigin(b, &settings{count: benchKeys})
	nodes := nodetest.Rig{Origin: url}.StartCluster(b, 3)
	tenant := place(b, nodes, "acme")
	bare := startYardstick(b, "connect", nextVar+"="+tenant.owner.URL)
	bareHop := startYardstick(b, "forward", nextVar+"="+bare.URL)

	compare := func(b *testing.B, callers int, yardstick *nodetest.Process) *duel {
		through := func(p *nodetest.Process) side {
			c := plainClient(b, p.URL)
			return side{call: func(i int) error {
				_, err := c.Get(b.Context(), benchGet(i))
				return err
			}}
		}
		d := &duel{callers: callers, calls: testsize.Choose(200, 2000), keys: 1}
		d.ours, d.yardstick = through(tenant.other), through(yardstick)
		d.run(b)
		assertFresh(b, tenant.other.URL)
		return d
	}
	b.Run("1", func(b *testing.B) {
		compare(b, 1, bareHop).report(b, "µs/call",
			func(r round) float64 { return 1e6 / keysPerSecond(r) })
	})
	b.Run("16", func(b *testing.B) {
		compare(b, 16, tenant.owner).report(b, "keys/s", keysPerSecond)
	})
}

// bareForwarder passes each Get to another server.
type bareForwarder struct {
	tenantryv1connect.UnimplementedCacheServiceHandler
	next tenantryv1connect.CacheServiceClient
}

func newBareForwarder(url string) bareForwarder {
	c := &http.Client{Transport: &http.Transport{DisableCompression: true}}
	return bareForwarder{next: tenantryv1connect.NewCacheServiceClient(c, url,
		connect.WithAcceptCompression("gzip", nil, nil))}
}

func (f bareForwarder) Get(
	ctx context.Context, req *tenantryv1.GetRequest,
) (*tenantryv1.GetResponse, error) {
	return f.next.Get(ctx, req)
}
