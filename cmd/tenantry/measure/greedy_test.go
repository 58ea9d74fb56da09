package measure

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
)

// TestGreedyClients attacks a node that may open only 512 files. Another client on the same host
// notices nothing.
func TestGreedyClients(t *testing.T) {
	t.Parallel()
	sample, large := samplewrapper.New(samplewrapper.Config{}), make([]byte, 2<<20)
	origin := nodetest.StartOrigin(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/large") {
			sample.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(large)))
		_, _ = w.Write(large)
	}))
	const patient = "origin: {timeout: 30s}" // a busy machine is slow, too
	const get = "/tenantry.v1.CacheService/Get"
	const head = " HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nX-Tenant-Id: "
	for _, test := range []struct {
		name   string
		attack func(t *testing.T, addr string)
		limit  string // that the node reports
	}{
		{"slow bodies", func(t *testing.T, addr string) {
			openGreedy(t, addr, 400, "POST "+get+head+"123\r\nContent-Length: 100\r\n\r\n{")
		}, "connections"},
		{"unread bodies", func(t *testing.T, addr string) {
			openGreedy(t, addr, 400, "POST /nowhere"+head+"123\r\nContent-Length: 100\r\n\r\n{")
		}, "connections"},
		{"slow receivers", func(t *testing.T, addr string) {
			for i := range 10 {
				openGreedy(t, addr, 12, fmt.Sprintf("GET /api/history/large%st%d\r\n\r\n", head, i))
			}
		}, "slow_receivers"},
		{"held streams", func(t *testing.T, addr string) {
			for range 60 {
				holdStreams(t, "http://"+addr+get, 100)
			}
		}, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			n := nodetest.Rig{Origin: origin, Config: patient, Files: 512}.Start(t)
			c := newCaller(t, n.URL)
			p99 := func() float64 {
				var all []time.Duration
				for range 200 {
					all = append(all, c.took(servedPaths[0], "123"), c.took("/api/history/x", "123"))
				}
				return percentileMs(all, 99)
			}
			p99() // warm up
			before := p99()
			test.attack(t, strings.TrimPrefix(n.URL, "http://"))
			c.client.CloseIdleConnections()
			after := p99()
			t.Logf("p99 of another client %.1f ms, then %.1f ms", before, after)
			if after > 3000 { // such a node would serve nobody for half a minute
				t.Errorf("p99 of another client is %.0f ms", after)
			}
			reported := func() bool {
				return test.limit == "" || n.Metric(`tenantry_refused_total{limit="`+test.limit+`"}`) > 0
			}
			// The greedy client may not have reached the limit yet: the machine is busy, or the buffers
			// of the kernel have taken whole responses.
			for try := 0; try < 3 && !reported(); try++ {
				if try > 0 {
					test.attack(t, strings.TrimPrefix(n.URL, "http://"))
				}
				for end := time.Now().Add(7 * time.Second); !reported() && time.Now().Before(end); {
					p99()
				}
			}
			if !reported() {
				t.Errorf("the limit of %s was not reported", test.limit)
			}
		})
	}
}

// openGreedy opens connections one after the other, and writes a text on each. The node may close
// them.
func openGreedy(t *testing.T, addr string, n int, text string) {
	t.Helper()
	for range n {
		c, err := net.DialTimeout("tcp", addr, 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_, _ = io.WriteString(c, text)
	}
}

// holdStreams begins calls on an HTTP/2 connection and does not send their bodies.
func holdStreams(t *testing.T, url string, n int) {
	t.Helper()
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	tr := &http.Transport{Protocols: protocols}
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() { cancel(); tr.CloseIdleConnections() })
	res, err := (&http.Client{Transport: tr}).Get(url) // opens the connection
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
	for range n {
		body, _ := io.Pipe()
		req, err := http.NewRequestWithContext(ctx, http.MethodPost,
			url, body)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		go func() {
			if res, err := tr.RoundTrip(req); err == nil {
				_ = res.Body.Close()
			}
		}()
	}
}
