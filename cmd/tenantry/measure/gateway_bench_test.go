package measure

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/gatewaytest"
)

// BenchmarkGateway compares requests through nginx with those whose auth_request goes to a handler
// that does nothing.
func BenchmarkGateway(b *testing.B) {
	routes, requests := gatewaytest.LargeAPI()
	g := gatewaytest.StartGuardedApp(b, "nginx", "routes:\n", "routes:\n"+routes)
	_, token, _ := strings.Cut(g.Login("123", "user-1"), ": ")
	client := newCaller(b, "").client
	through := func(gateway *nodetest.Process) side {
		url := "http://" + g.StartProxy(gateway.URL)
		var next atomic.Int64
		return side{call: func(int) error {
			method, path, _ := strings.Cut(requests[int(next.Add(1))%len(requests)], " ")
			req, _ := http.NewRequestWithContext(b.Context(), method, url+path, nil)
			req.Header.Set("Authorization", token)
			res, err := client.Do(req)
			if err != nil {
				return err
			}
			defer res.Body.Close()
			if _, err = io.Copy(io.Discard, res.Body); res.StatusCode != http.StatusOK {
				return fmt.Errorf("status %s", res.Status)
			}
			return err
		}}
	}
	d := duel{
		callers: 8, calls: 1000, keys: 1,
		ours: through(g.Node), yardstick: through(startYardstick(b, "nothing")),
	}
	d.run(b)
	d.report(b, "µs/request", func(r round) float64 {
		return r.wall.Seconds() * 1e6 * float64(d.callers) / float64(r.calls)
	})
}
