package measure

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
)

// TestManyConnections opens 10,000 idle connections to a node, and 1,000 that send their headers
// byte by byte; a tenth of both with -short. The node still answers requests on new
// connections, and its memory is bounded.
func TestManyConnections(t *testing.T) {
	idleCount, slowCount := 10_000, 1000
	maxBytes, percent := 23e3, 99 // live bytes per connection, and the percentile of the time limit
	if testing.Short() {
		idleCount, slowCount = idleCount/10, slowCount/10
		maxBytes, percent = 32e3, 50 // a busy machine delays some requests, a blocked node all
	}
	n := nodetest.Rig{
		Origin: nodetest.StartOrigin(t, samplewrapper.New(samplewrapper.Config{})),
		Config: "origin: {timeout: 30s}", // a busy machine is slow, too
	}.Start(t)
	c := newCaller(t, n.URL)
	c.took(servedPaths[0], "123")
	before := n.Memory()
	const head = "GET /api/credits/check/crm.leads.create HTTP/1.1\r\nHost: x\r\nX-Tenant-Id: 123\r\n"
	addr := strings.TrimPrefix(n.URL, "http://")
	idle := openConnections(t, addr, idleCount, head+"\r\n")
	res, err := http.ReadResponse(bufio.NewReader(idle[idleCount-1]), nil)
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("%v, %v", res, err)
	}
	slow := openConnections(t, addr, slowCount, head+"X-Slow: ")

	var all []time.Duration
	for _, conn := range slow {
		_, _ = io.WriteString(conn, "x")
		c.client.CloseIdleConnections()
		all = append(all, c.took(servedPaths[0], "123"))
	}
	open := n.Metric("process_open_fds")
	bytes := (n.Memory() - before) / float64(idleCount+slowCount)
	t.Logf("%.0f open files, %.1f KB per connection, p%d of other requests %.1f ms", open, bytes/1e3,
		percent, percentileMs(all, percent))
	if open < float64(idleCount) {
		t.Errorf("only %.0f files are open", open)
	}
	if bytes > maxBytes {
		t.Errorf("%.0f bytes per connection", bytes)
	}
	if ms := percentileMs(all, percent); ms > 1000 {
		t.Errorf("p%d of other requests is %.0f ms", percent, ms)
	}
}

// openConnections opens connections and writes a text on each.
func openConnections(t *testing.T, addr string, n int, text string) []net.Conn {
	t.Helper()
	conns := make([]net.Conn, n)
	var g errgroup.Group
	g.SetLimit(50)
	for i := range conns {
		g.Go(func() (err error) {
			if conns[i], err = net.DialTimeout("tcp", addr, 10*time.Second); err == nil {
				_, err = io.WriteString(conns[i], text)
			}
			return err
		})
	}
	err := g.Wait()
	t.Cleanup(func() {
		for _, c := range conns {
			if c != nil {
				_ = c.Close()
			}
		}
	})
	if err != nil {
		t.Fatalf("%v (each connection needs two open files: see ulimit -n)", err)
	}
	return conns
}
