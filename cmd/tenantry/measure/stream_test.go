package measure

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// BenchmarkStreamMemory reports the memory of a watch as server-sent events, beside a stream of
// bare net/http. It also measures a connection whose near cache has one entry.
func BenchmarkStreamMemory(b *testing.B) {
	const get = "GET /v1/tenants/acme/watch HTTP/1.1\r\nHost: x\r\n\r\n"
	track := "HELLO 3\r\nCLIENT TRACKING ON\r\nGET acme:config:" + benchKey(0) + "\r\n"
	r := nodetest.Rig{Redis: redistest.Start(b)}
	for b.Loop() {
		watched, tracked := startFilled(b, r), startFilled(b, r)
		bare := startYardstick(b, "stream")
		ours, left := connectionBytes(b, watched, watched.URL, get, "event: proof")
		yardstick, bareLeft := connectionBytes(b, bare, bare.URL, get, "event: proof")
		reportPair(b, "B/stream", ours, yardstick, ours-yardstick)
		reportPair(b, "B/closed", left, bareLeft, left-bareLeft)
		ours, left = connectionBytes(b, tracked, tracked.RESP, track, "value")
		b.ReportMetric(ours, "tracking-B/conn")
		b.ReportMetric(left, "tracking-B/closed")
	}
	b.ReportMetric(0, "ns/op")
}

// bareStream sends an event as often as a watch does.
func bareStream(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	ticker := time.NewTicker(700 * time.Millisecond)
	defer ticker.Stop()
	for {
		_, _ = io.WriteString(w, "event: proof\nid: AQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\ndata: {}\n\n")
		_ = http.NewResponseController(w).Flush()
		select {
		case <-ticker.C:
		case <-r.Context().Done():
			return
		}
	}
}

// connectionBytes returns the memory of a server for each of many connections that have sent a text
// and received another one. Left is the part that stays after they close.
func connectionBytes(b *testing.B, p *nodetest.Process,
	addr, send, receive string) (open, left float64) {
	before, goroutines := p.Memory(), p.Goroutines()
	conns := make([]net.Conn, testsize.Choose(200, 10_000))
	each := func() float64 { return (p.Memory() - before) / float64(len(conns)) }
	for i := range conns {
		c, err := net.Dial("tcp", strings.TrimPrefix(addr, "http://"))
		if err != nil {
			b.Fatal(err)
		}
		conns[i] = c
		if _, err := io.WriteString(c, send); err != nil {
			b.Fatal(err)
		}
		for r := bufio.NewReader(c); ; {
			line, err := r.ReadString('\n')
			if err != nil {
				b.Fatal(err)
			}
			if strings.Contains(line, receive) {
				break
			}
		}
	}
	open = each()
	for _, c := range conns {
		_ = c.Close()
	}
	nodetest.Until(b, "the goroutines end", func() bool { return p.Goroutines() < goroutines+5 })
	return open, each()
}
