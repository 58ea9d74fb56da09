package origin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

// NodeDefaults is origintest.WithDefaults. TestMain sets it.
var NodeDefaults func(Config) Config

const (
	reasonConnect     = guard.ReasonConnect
	reasonOpen        = guard.ReasonOpen
	reasonTenantReads = guard.ReasonTenantReads
)

func outcome(err error) string { return guard.Outcome(err) }

var (
	role    = &cache.Kind{ID: 0, Name: "role", Class: cache.Critical, Listed: true}
	credits = &cache.Kind{ID: 1, Name: "credits", Class: cache.Reference}
	history = &cache.Kind{ID: 2, Name: "history", Class: cache.OnDemand}
)

const (
	// patientTimeout is the time-out of reads in real time that must not reach it.
	patientTimeout = time.Minute
	// maxStall is how much longer anything in real time may take on a busy machine.
	maxStall = 15 * time.Second
)

// timeoutFor returns short for a read that must time out, and patientTimeout for any other.
func timeoutFor(want string, short time.Duration) time.Duration {
	if want == reasonTimeout {
		return short
	}
	return patientTimeout
}

// checkDuration checks that a read has ended at its time-out, or else has not waited for it.
func checkDuration(t *testing.T, started time.Time, want string, timeout time.Duration) {
	t.Helper()
	var least time.Duration
	if want == reasonTimeout {
		least = timeout
	}
	if took := time.Since(started); took < least || took > least+maxStall {
		t.Errorf("took %v", took)
	}
}

// newReader returns a reader for the three kinds above, in real time.
func newReader(t *testing.T, cfg Config) *Reader {
	t.Helper()
	cfg.Timeout = cmp.Or(cfg.Timeout, patientTimeout)
	return newLoggingReader(t, cfg, slog.New(slog.DiscardHandler))
}

func newLoggingReader(t *testing.T, cfg Config, logger *slog.Logger) *Reader {
	t.Helper()
	r, err := New(NodeDefaults(cfg), []Kind{
		{Name: "role", ItemPath: "/api/tenants/{tenant}/roles/{key}",
			ListPath: "/api/tenants/{tenant}/roles", Document: testMapping{}},
		{Name: "credits", ItemPath: "/api/tenants/{tenant}/users/{key}/credits?full=1",
			Document: testMapping{}},
		{Name: "history", ItemPath: "/api/tenants/{tenant}/history/{key}", Document: testMapping{}},
	}, logger, prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r
}

// bearer returns the header of a token.
func bearer(token string) func() http.Header {
	return func() http.Header { return http.Header{"Authorization": {"Bearer " + token}} }
}

// testMapping parses {"id", "v", "version"}. Without "v", the value is the whole document.
type testMapping struct{}

func (testMapping) Map(doc []byte) (key string, value []byte, version uint64, versioned bool,
	err error) {
	var d struct {
		ID      string
		V       json.RawMessage
		Version *uint64
	}
	if err := json.Unmarshal(doc, &d); err != nil && doc[0] == '{' {
		return d.ID, nil, 0, false, err
	}
	if value = d.V; value == nil {
		value = doc
	}
	if d.Version != nil {
		version, versioned = *d.Version, true
	}
	return d.ID, value, version, versioned, nil
}

// serve starts an origin and returns a reader for it. The reader's connections close first, as
// goleak requires.
func serve(t *testing.T, cfg Config, h http.HandlerFunc) *Reader {
	t.Helper()
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	cfg.URL = server.URL
	return newReader(t, cfg)
}

func writeJSON(w http.ResponseWriter, body string) {
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprint(w, body)
}

// listen passes each TCP connection to handle, then closes it. It returns the address.
func listen(t *testing.T, handle func(net.Conn)) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var conns sync.WaitGroup
	t.Cleanup(func() { listener.Close(); conns.Wait() })
	conns.Go(func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			conns.Go(func() {
				defer c.Close()
				handle(c)
			})
		}
	})
	return listener.Addr().String()
}

// serveRaw starts an origin whose responses are written by respond, byte for byte. It returns the
// origin's URL.
func serveRaw(t *testing.T, respond func(c net.Conn, requestLine string)) string {
	t.Helper()
	return "http://" + listen(t, func(c net.Conn) {
		if line, err := readHead(c); err == nil {
			respond(c, line)
		}
	})
}

func readHead(c net.Conn) (requestLine string, err error) {
	r := bufio.NewReader(c)
	requestLine, err = r.ReadString('\n')
	for line := ""; err == nil && line != "\r\n"; {
		line, err = r.ReadString('\n')
	}
	return requestLine, err
}

const ok200 = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n"

// send writes the text and closes the connection.
func send(text string) func(net.Conn) {
	return func(c net.Conn) { io.WriteString(c, text) }
}

// sendAndHang writes the text and leaves the connection open.
func sendAndHang(text string) func(net.Conn) {
	return func(c net.Conn) { io.WriteString(c, text); io.Copy(io.Discard, c) }
}

// sendSlowly writes the text and then a space every 10 ms.
func sendSlowly(text string) func(net.Conn) {
	return func(c net.Conn) {
		_, err := io.WriteString(c, text)
		ticker := time.NewTicker(10 * time.Millisecond)
		defer ticker.Stop()
		for err == nil {
			<-ticker.C
			_, err = io.WriteString(c, " ")
		}
	}
}

// sendEndless writes the text and then data until the reader closes the connection.
func sendEndless(text string) func(net.Conn) {
	return func(c net.Conn) {
		_, err := io.WriteString(c, text)
		for filler := strings.Repeat("x", 32<<10); err == nil; {
			_, err = io.WriteString(c, filler)
		}
	}
}

// memoryNetwork connects clients to one listener in memory.
type memoryNetwork struct {
	conns chan net.Conn
	done  chan struct{}
	down  atomic.Bool // refuse connections
	dials atomic.Int64
}

func (n *memoryNetwork) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	n.dials.Add(1)
	if n.down.Load() {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	client, server := net.Pipe()
	select {
	case n.conns <- server:
		return client, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (n *memoryNetwork) Accept() (net.Conn, error) {
	select {
	case c := <-n.conns:
		return c, nil
	case <-n.done:
		return nil, net.ErrClosed
	}
}

func (n *memoryNetwork) Close() error   { close(n.done); return nil }
func (n *memoryNetwork) Addr() net.Addr { return &net.TCPAddr{} }

// inBubble runs test in virtual time, with a reader for an origin in memory. At the end it checks
// that no slot is lost.
func inBubble(t *testing.T, cfg Config, h http.HandlerFunc,
	test func(*testing.T, *Reader, *memoryNetwork)) {
	t.Helper()
	inLoggingBubble(t, cfg, slog.New(slog.DiscardHandler), h, test)
}

func inLoggingBubble(t *testing.T, cfg Config, logger *slog.Logger, h http.HandlerFunc,
	test func(*testing.T, *Reader, *memoryNetwork)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		network := &memoryNetwork{conns: make(chan net.Conn), done: make(chan struct{})}
		server := &http.Server{Handler: h, ErrorLog: log.New(io.Discard, "", 0)}
		go func() { _ = server.Serve(network) }()
		cfg.URL = "http://origin"
		r := newLoggingReader(t, cfg, logger)
		r.transport.dialer.connect = network.dial
		test(t, r, network)
		r.Close()
		_ = server.Close()
		synctest.Wait()
		if load := r.Load(); load.InFlight != 0 || load.Waiting != 0 || r.guard.StreamsCongested() {
			t.Errorf("at the end: %+v", load)
		}
	})
}
