package node_test

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestAdvertisedAddresses joins a node that listens on all addresses, and one that announces the
// address of another server.
func TestAdvertisedAddresses(t *testing.T) {
	t.Parallel()
	redis, stranger := redistest.Start(t), httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(stranger.Close)
	seed := config.Address("127.0.0.1:" + redistest.FreePort(t))
	right := newStack(t, redis, patient, func(cfg *config.Config) {
		cfg.Node.Name, cfg.Listen.RPC, cfg.Listen.Gossip = "right", ":0", seed
		cfg.Cluster.DrainTimeout = 0
	})
	wrong := newStack(t, redis, patient, func(cfg *config.Config) {
		cfg.Node.Name, cfg.Advertise.RPC = "wrong", config.Address(stranger.Listener.Addr().String())
		cfg.Cluster.Join, cfg.Cluster.DrainTimeout = []config.Address{seed}, 0
	})
	right.until("the wrong address shows", func() bool {
		a := right.getURL("http://"+right.node.Admin()+"/readyz", "")
		return a.status == http.StatusOK &&
			strings.Contains(a.body, "peer wrong is unreachable at "+stranger.URL)
	})
	wrong.until("the other node answers", wrong.ready)
	_, port, _ := net.SplitHostPort(right.node.RPC())
	members := wrong.do(request(t, http.MethodPost,
		wrong.node.RPC()+"/tenantry.v1.ClusterService/ListMembers", "{}")).body
	if !strings.Contains(members, `"127.0.0.1:`+port+`"`) {
		t.Errorf("no member has port %s at the address of its gossip: %s", port, members)
	}
}
