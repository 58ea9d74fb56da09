package origin

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// faultTimeout is Config.Timeout in the cases of TestFaults that reach it.
const faultTimeout = time.Second

// faultCase is a fault of the origin and its effect.
type faultCase struct {
	name string
	// The fault is one of these: a response, another address for connections, or, with plain set, a
	// server without TLS where the reader expects TLS.
	respond func(net.Conn)
	dial    string
	plain   bool
	// read is the outcome of a read for the cache. passthrough is the outcome for an on-demand kind:
	// a status if the response is passed on. If empty, it equals read.
	read, passthrough string
}

func faultCases() []faultCase {
	sendStatus := func(head, body string) func(net.Conn) {
		return send(fmt.Sprintf("HTTP/1.1 %s\r\nContent-Length: %d\r\n\r\n%s", head, len(body), body))
	}
	const ok = "200 OK\r\nContent-Type: application/json"
	return []faultCase{
		{name: "401", respond: sendStatus("401 No", "{}"), read: reasonStatus},
		{name: "403", respond: sendStatus("403 No", "{}"), read: reasonStatus},
		{name: "404 with HTML", respond: sendStatus("404 No\r\nContent-Type: text/html", "<html>"),
			read: reasonStatus, passthrough: "404"},
		{name: "404 with JSON", respond: sendStatus("404 No\r\nContent-Type: application/json", "{}"),
			read: "absent", passthrough: "404"},
		{name: "429", respond: sendStatus("429 No", ""), read: reasonThrottled},
		{name: "500", respond: sendStatus("500 No", ""), read: reasonStatus},
		{name: "503", respond: sendStatus("503 No", ""), read: reasonStatus},
		{name: "no response", respond: sendAndHang(""), read: reasonTimeout},
		{name: "body stops", respond: sendAndHang(ok200 + "Content-Length: 9\r\n\r\n{"),
			read: reasonTimeout},
		{name: "body arrives very slowly", respond: sendSlowly(ok200 + "\r\n{"), read: reasonTimeout},
		{name: "connection closes in the body", respond: send(ok200 + "Content-Length: 9\r\n\r\n{"),
			read: reasonConnect},
		{name: "incomplete JSON", respond: sendStatus(ok, `{"a":`), read: reasonMalformed,
			passthrough: "200"},
		{name: "HTML instead of JSON", respond: sendStatus("200 OK\r\nContent-Type: text/html", "<html>"),
			read: reasonMalformed, passthrough: "200"},
		{name: "document with another key", respond: sendStatus(ok, `{"id":"y"}`),
			read: reasonMismatch, passthrough: "200"},
		{name: "endless body", respond: sendEndless(ok200 + "\r\n\""), read: reasonOversized},
		{name: "redirect to another host",
			respond: sendStatus("302 Found\r\nLocation: http://127.0.0.2:1/a/users/x", ""),
			read:    reasonRedirect},
		{name: "TLS error", plain: true, read: reasonConnect},
		{name: "DNS error", dial: "no-such-host.invalid:80", read: reasonConnect},
		{name: "connection refused", dial: "127.0.0.1:1", read: reasonConnect},
	}
}

// faultyOrigin is an origin with a fault that can be turned on and off.
type faultyOrigin struct {
	faultCase
	broken  atomic.Bool
	healthy string // address of a server without the fault
	plain   string // address of a server without TLS
}

func (f *faultyOrigin) dialContext(ctx context.Context, network, _ string) (net.Conn, error) {
	to := f.healthy
	switch {
	case f.broken.Load() && f.faultCase.plain:
		to = f.plain
	case f.broken.Load() && f.dial != "":
		to = f.dial
	}
	// The name server of the machine may take any time to answer.
	noDNS := &net.Resolver{
		PreferGo: true,
		Dial:     func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed },
	}
	return (&net.Dialer{Resolver: noDNS}).DialContext(ctx, network, to)
}

// start returns a reader for the origin. Each connection serves one request, so every request meets
// the current state of the fault.
func (f *faultyOrigin) start(t *testing.T) *Reader {
	t.Helper()
	timeout := timeoutFor(f.read, faultTimeout)
	cfg := Config{URL: "http://origin", Timeout: timeout, ListTimeout: timeout, MaxBytes: 1 << 20}
	f.plain = listen(t, f.serve)
	f.healthy = f.plain
	var roots *x509.CertPool
	if f.faultCase.plain {
		secure := httptest.NewUnstartedServer(http.HandlerFunc(
			func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, "{}") }))
		secure.Config.ErrorLog = log.New(io.Discard, "", 0)
		secure.Config.SetKeepAlivesEnabled(false)
		secure.StartTLS()
		t.Cleanup(secure.Close)
		roots = secure.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
		cfg.URL, f.healthy = "https://example.com", secure.Listener.Addr().String()
	}
	r := newReader(t, cfg)
	r.transport.dialer.connect = f.dialContext
	r.transport.template.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	r.transport.template.DisableKeepAlives = true
	return r
}

func (f *faultyOrigin) serve(c net.Conn) {
	if f.faultCase.plain {
		_, _ = io.WriteString(c, "HTTP/1.0 400 Bad Request\r\n\r\n")
		return
	}
	if _, err := http.ReadRequest(bufio.NewReader(c)); err != nil {
		return
	}
	if f.broken.Load() && f.respond != nil {
		f.respond(c)
		return
	}
	_, _ = io.WriteString(c, ok200+"Content-Length: 2\r\n\r\n{}")
}

// readOutcome reads as the cache does.
func readOutcome(t *testing.T, r *Reader) string {
	_, err := r.Get(t.Context(), "a", credits, "x", "")
	return outcome(err)
}

// passthroughOutcome reads an on-demand kind. It returns the status if the whole response arrived.
func passthroughOutcome(t *testing.T, r *Reader) string {
	resp, err := r.Passthrough(t.Context(), "a", history, []string{"x"}, "")
	if err != nil {
		return outcome(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return outcome(err)
	}
	return strconv.Itoa(resp.Status)
}

// TestFaults produces each fault on real connections. Reads must fail with the expected reason in
// the expected time, leave nothing behind, and succeed within 2 s of the recovery.
func TestFaults(t *testing.T) {
	for _, c := range faultCases() {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := &faultyOrigin{faultCase: c}
			f.check(t, f.start(t))
		})
	}
}

func (f *faultyOrigin) check(t *testing.T, r *Reader) {
	got := readOutcome(t, r)
	for end := time.Now().Add(maxStall); got == reasonTimeout && time.Now().Before(end); {
		got = readOutcome(t, r) // the machine has stalled
	}
	if got != "ok" {
		t.Fatalf("before the fault: %s", got)
	}
	f.broken.Store(true)
	measure(t, r, readOutcome, f.read)
	measure(t, r, passthroughOutcome, f.passthroughResult())
	var wg sync.WaitGroup
	for range 12 {
		wg.Go(func() { _, _ = readOutcome(t, r), passthroughOutcome(t, r) })
	}
	wg.Wait()
	f.broken.Store(false)
	awaitRecovery(t, r)
}

func measure(t *testing.T, r *Reader, read func(*testing.T, *Reader) string, want string) {
	started := time.Now()
	if got := read(t, r); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	checkDuration(t, started, want, faultTimeout)
}

// awaitRecovery counts its 2 s in ticks, because a stalled process misses those. A stall can also
// make a probe time out. That keeps the breaker open, so the count begins again.
func awaitRecovery(t *testing.T, r *Reader) {
	const tick = 20 * time.Millisecond
	started := time.Now()
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for waited := time.Duration(0); ; waited += tick {
		read, passthrough := readOutcome(t, r), passthroughOutcome(t, r)
		if read == "ok" && passthrough == "200" {
			return
		}
		if read == reasonTimeout || passthrough == reasonTimeout {
			waited = 0
		}
		if waited > 2*time.Second || time.Since(started) > 2*maxStall {
			t.Fatalf("%v after the recovery: read %s, passthrough %s", time.Since(started), read,
				passthrough)
		}
		<-ticker.C
	}
}

func (c *faultCase) passthroughResult() string {
	if c.passthrough == "" {
		return c.read
	}
	return c.passthrough
}
