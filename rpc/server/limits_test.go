package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
)

// client2 is an HTTP/2 client over the pipes.
func (p *pipes) client2() (c *http.Client, stop func()) {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	tr := &http.Transport{Protocols: protocols, DialContext: func(context.Context, string,
		string) (net.Conn, error) {
		return p.dial(), nil
	}}
	return &http.Client{Transport: tr}, tr.CloseIdleConnections
}

func get(t *testing.T, c *http.Client, path string) *http.Response {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://x"+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// The caller does not read a large response. The handler gets an error after writeTimeout. In
// HTTP/2, other calls on the connection still work.
func TestSlowReaderTimesOut(t *testing.T) {
	var ended chan time.Duration // of each bubble
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/small" {
			return
		}
		start := time.Now()
		_, err := w.Write(make([]byte, 8<<20))
		if err == nil {
			t.Error("written")
		}
		ended <- time.Since(start)
	})
	t.Run("h1", func(t *testing.T) {
		inBubble(t, handler, func(t *testing.T, p *pipes) {
			ended = make(chan time.Duration, 1)
			c := p.dial()
			defer c.Close()
			_, _ = fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			if took := <-ended; took != writeTimeout {
				t.Errorf("took %v", took)
			}
		})
	})
	t.Run("h2", func(t *testing.T) {
		inBubble(t, handler, func(t *testing.T, p *pipes) {
			ended = make(chan time.Duration, 1)
			c, stop := p.client2()
			defer stop()
			res := get(t, c, "/")
			if took := <-ended; took != writeTimeout {
				t.Errorf("took %v", took)
			}
			_ = get(t, c, "/small").Body.Close()
			if _, err := io.Copy(io.Discard, res.Body); err == nil {
				t.Error("read the whole response")
			}
			_ = res.Body.Close()
		})
	})
}

// The stream sends a byte every ten minutes, and then a large message.
func TestQuietStreamDoesNotTimeOut(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for range 6 {
			_, _ = io.WriteString(w, "x")
			w.(http.Flusher).Flush()
			time.Sleep(10 * time.Minute)
		}
		_, _ = w.Write(make([]byte, 1<<20))
	})
	read := func(t *testing.T, r io.Reader) {
		if n, err := io.Copy(io.Discard, r); n != 6+1<<20 || err != nil {
			t.Errorf("got %d bytes, %v", n, err)
		}
	}
	t.Run("h1", func(t *testing.T) {
		inBubble(t, handler, func(t *testing.T, p *pipes) {
			c := p.dial()
			defer c.Close()
			_, _ = fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			res, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Fatal(err)
			}
			read(t, res.Body)
		})
	})
	t.Run("h2", func(t *testing.T) {
		inBubble(t, handler, func(t *testing.T, p *pipes) {
			c, stop := p.client2()
			defer stop()
			res := get(t, c, "/")
			read(t, res.Body)
			_ = res.Body.Close()
		})
	})
}

func TestSlowStreamBodyTimesOut(t *testing.T) {
	var ended chan error
	handler := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, err := io.ReadAll(r.Body)
		ended <- err
	})
	inBubble(t, handler, func(t *testing.T, p *pipes) {
		ended = make(chan error, 1)
		c, stop := p.client2()
		defer stop()
		r, w := io.Pipe()
		go func() { _, _ = w.Write([]byte("x")) }()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://x/", r)
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		res, err := c.Do(req)
		if err == nil {
			_ = res.Body.Close()
		}
		if err := <-ended; err == nil || time.Since(start) != readTimeout {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
		_ = w.Close()
	})
}

// serve calls a limiter without a server.
func serve(t *testing.T, l *callLimiter, client string, body io.Reader) *httptest.ResponseRecorder {
	c := &conn{limiter: l.conns, host: &host{name: client}}
	ctx := context.WithValue(t.Context(), connKey{}, c)
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", body)
	w := httptest.NewRecorder()
	l.ServeHTTP(w, r)
	return w
}

// ownShare returns the counters of a client. With one seed in maxShares, the other client would
// have the same ones.
func ownShare(l *callLimiter, client, other string) *share {
	of := func(client string) *share { return &l.shares[maphash.String(l.seed, client)%maxShares] }
	for of(client) == of(other) {
		l.seed = maphash.MakeSeed()
	}
	return of(client)
}

// A client sends many large bodies. Another one still has room for one.
func TestTotalBodySizeIsLimited(t *testing.T) {
	l := newCallLimiter(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.ReadAll(r.Body); connect.CodeOf(err) == connect.CodeResourceExhausted {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}), newConnLimiter(nil))
	const room = 2 << 20
	greedy := ownShare(l, "10.0.0.1", "10.0.0.2")
	greedy.bodyBytes.Store(maxBodyBytes - room)
	l.bodyBytes.Store(maxBodyBytes - room)
	for _, test := range []struct {
		client string
		bytes  int
		want   int
	}{
		{"10.0.0.1", smallBody, 200}, {"10.0.0.1", smallBody + 1, 429},
		{"10.0.0.2", smallBody + 1, 200}, {"10.0.0.2", 1 << 20, 200}, {"10.0.0.2", room, 429},
	} {
		w := serve(t, l, test.client, strings.NewReader(strings.Repeat("x", test.bytes)))
		if w.Code != test.want || l.bodyBytes.Load() != maxBodyBytes-room || l.calls.Load() != 0 ||
			l.arriving.Load() != 0 {
			t.Errorf("%+v: got %d, %d bytes reserved, %d active calls", test, w.Code, l.bodyBytes.Load(),
				l.calls.Load())
		}
	}
}

// A client cancels a call before it begins. It costs nothing, but it counts.
func TestCanceledCallDoesNotRun(t *testing.T) {
	l := newCallLimiter(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the call runs")
	}), newConnLimiter(nil))
	c := &conn{limiter: l.conns, host: new(host)}
	ctx, cancel := context.WithCancel(context.WithValue(t.Context(), connKey{}, c))
	cancel()
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)
	r.ProtoMajor = 2
	l.ServeHTTP(httptest.NewRecorder(), r)
	if c.resets.Load() != 1 {
		t.Errorf("%d resets", c.resets.Load())
	}
}

// HTTP/2 asks for the parts of a frame one by one. The system gets one call for many.
func TestFramesAreReadAhead(t *testing.T) {
	client, accepted := net.Pipe()
	c := &conn{Conn: accepted}
	go func() { _, _ = client.Write([]byte("frame one, frame two")) }() // returns when all is read
	for _, want := range []string{"frame", " one, ", "frame two"} {
		p := make([]byte, len(want))
		if n, err := c.Read(p); n != len(want) || err != nil || string(p) != want {
			t.Errorf("got %q, %v, want %q", p[:n], err, want)
		}
		_ = client.Close() // nothing more arrives
	}
}

// With a quarter of the memory, each limit is a quarter.
func TestLimitsScale(t *testing.T) {
	s := New(nil, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.ReadAll(r.Body); err != nil {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}), nil)
	s.ScaleLimits(func() float64 { return 0.25 })
	if n := s.listener.limit(); n > defaultMaxConnections/4 {
		t.Errorf("%d connections", n)
	}
	body := func(n int) io.Reader { return strings.NewReader(strings.Repeat("x", n)) }
	s.calls.bodyBytes.Store(maxBodyBytes/4 - 1<<20)
	if w := serve(t, s.calls, "10.0.0.1", body(1<<20)); w.Code != http.StatusTooManyRequests {
		t.Errorf("a large body without room: got %d", w.Code)
	}
	s.calls.calls.Store(maxCalls / 4)
	if w := serve(t, s.calls, "10.0.0.1", nil); w.Code != http.StatusServiceUnavailable {
		t.Errorf("a call without room: got %d", w.Code)
	}
}

// A client with most of the active calls is refused, and others are not.
func TestActiveCallsAreShared(t *testing.T) {
	l := newCallLimiter(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
		newConnLimiter(nil))
	var refused []string
	l.refused = func(limit Limit, client func() string) {
		refused = append(refused, string(limit)+" "+client())
	}
	greedy := ownShare(l, "10.0.0.1", "10.0.0.2")
	for calls, want := range map[int64]int{maxCalls / 2: 200, maxCalls * 9 / 10: 503} {
		greedy.calls.Store(calls)
		l.calls.Store(calls)
		w := serve(t, l, "10.0.0.1", nil)
		if w.Code != want || (want == 503) != (w.Header().Get("Retry-After") == "1") {
			t.Errorf("%d: the greedy client got %d, %v", calls, w.Code, w.Header())
		}
		if w := serve(t, l, "10.0.0.2", nil); w.Code != 200 || l.calls.Load() != calls {
			t.Errorf("%d: another client got %d", calls, w.Code)
		}
	}
	if !slices.Equal(refused, []string{"calls 10.0.0.1"}) {
		t.Errorf("reported %v", refused)
	}
}

// Many connections hold back the bodies of as many calls as they may. They lose connections, and
// another client does not notice.
func TestHeldBodiesDoNotBlockOthers(t *testing.T) {
	inBubble(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.ReadAll(r.Body)
	}), func(t *testing.T, p *pipes) {
		p.server.calls.maxCalls, p.server.calls.maxArriving = 300, 300
		innocent, stop := p.client2()
		defer stop()
		var greedy sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		for range 6 {
			c, stop := p.client2()
			defer stop()
			for range maxStreams {
				greedy.Go(func() {
					body, _ := io.Pipe()
					req, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://x/", body)
					if res, err := c.Do(req); err == nil {
						_ = res.Body.Close()
					}
				})
			}
			synctest.Wait()
			if res := get(t, innocent, "/"); res.StatusCode != http.StatusOK {
				t.Errorf("another client got %d", res.StatusCode)
			}
			if n := p.server.calls.arriving.Load(); n > 300 {
				t.Errorf("%d requests are arriving", n)
			}
		}
		cancel()
		greedy.Wait()
	})
}

// A call ends even if its handler does not read the body, and the body does not arrive.
func TestUnreadBodyTimesOut(t *testing.T) {
	inBubble(t, http.NotFoundHandler(), func(t *testing.T, p *pipes) {
		c := p.dial()
		defer c.Close()
		start := time.Now()
		_, _ = fmt.Fprint(c, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\nx")
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil || res.StatusCode != http.StatusNotFound || time.Since(start) > readTimeout {
			t.Errorf("got %v, %v after %v", res, err, time.Since(start))
		}
	})
}

// If all connections are busy, the new one is closed.
func TestBusyConnectionsStayOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		p := newPipes()
		s := New(p, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }), nil)
		s.LimitConnections(1)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Run(ctx) }()
		ask := func() net.Conn {
			c := p.dial()
			_, _ = fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			synctest.Wait()
			return c
		}
		busy, refused := ask(), ask()
		if _, err := refused.Read(make([]byte, 1)); err == nil {
			t.Error("a second connection was admitted")
		}
		close(release)
		if res, err := http.ReadResponse(bufio.NewReader(busy), nil); err != nil ||
			res.StatusCode != http.StatusOK {
			t.Errorf("the first connection: %v, %v", res, err)
		}
		synctest.Wait()
		if res, err := http.ReadResponse(bufio.NewReader(ask()), nil); err != nil ||
			res.StatusCode != http.StatusOK {
			t.Errorf("after it is idle: %v, %v", res, err)
		}
		if _, err := busy.Read(make([]byte, 1)); err == nil {
			t.Error("the idle connection stayed open")
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// pipeFrom returns a connection of a host.
func pipeFrom(host string) net.Conn {
	c, _ := net.Pipe()
	return &addressed{c, host}
}

type addressed struct {
	net.Conn
	host string
}

func (c *addressed) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.host), Port: 1} }

func TestOldestWaitingConnectionIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newConnLimiter(nil)
		a.max = 3
		var all []*conn
		for range 3 {
			time.Sleep(time.Second)
			all = append(all, a.admit(pipeFrom("10.0.0.1")))
		}
		time.Sleep(time.Second)
		all[0].markWaiting(time.Now()) // it has just served a request
		all[2].calls.Store(1)
		if a.admit(pipeFrom("10.0.0.1")) == nil || len(a.open) != 3 {
			t.Fatal("not admitted")
		}
		for i, c := range all {
			_, err := c.Write(nil)
			if gone := errors.Is(err, io.ErrClosedPipe); gone != (i == 1) {
				t.Errorf("%d: gone %v", i, gone)
			}
		}
	})
}

// One host has nearly all connections, waiting or busy. It loses those that others need.
func TestGreediestHostLosesConnections(t *testing.T) {
	for _, calls := range []int64{0, 1} {
		a := newConnLimiter(nil)
		a.max = 100
		var refused []string
		a.refused = func(_ Limit, client func() string) { refused = append(refused, client()) }
		innocent := a.admit(pipeFrom("10.0.0.2"))
		for range 150 {
			if c := a.admit(pipeFrom("10.0.0.1")); c != nil {
				c.calls.Store(calls)
			}
		}
		if a.admit(pipeFrom("10.0.0.3")) == nil {
			t.Errorf("%d calls: a new host was refused", calls)
		}
		if _, ok := a.open[innocent]; !ok || len(a.open) != a.max {
			t.Errorf("%d calls: another host lost its connection; %d are open", calls, len(a.open))
		}
		if len(refused) != 52 || slices.ContainsFunc(refused, func(h string) bool {
			return h != "10.0.0.1"
		}) {
			t.Errorf("%d calls: reported %d times %v", calls, len(refused), slices.Compact(refused))
		}
	}
}

func TestHostOf(t *testing.T) {
	for address, want := range map[string]string{
		"10.0.0.1:80": "10.0.0.1", "[::ffff:10.0.0.1]:80": "10.0.0.1",
		"[2001:db8:1:2:3::4]:80": "2001:db8:1:2::/64", "[fe80::1%eth0]:80": "fe80::/64",
	} {
		if got := hostOf(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))); got != want {
			t.Errorf("%s: got %s, want %s", address, got, want)
		}
	}
}

func TestMaxConnectionsFollowsTheProcess(t *testing.T) {
	for files, want := range map[uint64]int{
		1: 1, 256: 128, 4096: 3072, 20_000: 18_976, 1 << 20: defaultMaxConnections,
		1<<64 - 1: defaultMaxConnections,
	} {
		if got := maxConnections(files); got != want {
			t.Errorf("%d files: got %d, want %d", files, got, want)
		}
	}
}

// One port can use all connections, and gives them up when the other one needs them.
func TestPortsShareConnections(t *testing.T) {
	first, second := New(nil, nil, nil), NewConnServer(nil, nil)
	first.LimitConnections(8)
	second.ShareLimits(first)
	for _, l := range []*connLimiter{second.listener, first.listener} {
		for range 8 {
			if c, _ := net.Pipe(); l.admit(c) == nil {
				t.Error("a connection was refused")
			}
		}
		if open, _ := first.Connections(); open != 8 {
			t.Errorf("%d connections, want 8", open)
		}
	}
}

// There are many more connections than the limit permits. Most are idle after a request, and some
// have sent half of their headers. New connections are served, and the limit holds.
func TestIdleConnectionsDoNotBlockOthers(t *testing.T) {
	const room, idle, slow, others = 60, 150, 40, 30
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := New(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "ok")
	}), nil)
	s.LimitConnections(room)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	before := runtime.NumGoroutine()
	go func() { done <- s.Run(ctx) }()
	dial := func(text string) *bufio.Reader {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_, _ = io.WriteString(c, text)
		return bufio.NewReader(c)
	}
	ask := func(i int) {
		res, err := http.ReadResponse(dial("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), nil)
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("%d: %v, %v", i, res, err)
		}
		_, _ = io.Copy(io.Discard, res.Body)
	}
	for i := range idle {
		ask(i)
	}
	for range slow {
		dial("GET / HTTP/1.1\r\nHost: x\r\nX-Slow: ")
	}
	for i := range others {
		ask(i)
	}
	s.listener.mu.Lock()
	open := len(s.listener.open)
	s.listener.mu.Unlock()
	if n := runtime.NumGoroutine() - before; open > room || n > 3*room {
		t.Errorf("%d connections open, %d goroutines", open, n)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// Only some connections may have large headers at a time.
func TestLargeHeadersAreLimited(t *testing.T) {
	a, refused := newConnLimiter(nil), 0
	a.share = func() float64 { return 0.001 } // 25 connections, 3 with large headers
	a.refused = func(Limit, func() string) { refused++ }
	receive := func(size int) *conn {
		here, there := net.Pipe()
		go func() { _, _ = there.Write(make([]byte, size)) }()
		c := a.admit(here)
		_, _ = io.ReadFull(c, make([]byte, size))
		return c
	}
	const large = smallHeader + 1
	closed, answered, _ := receive(large), receive(large), receive(large)
	if receive(smallHeader); refused != 0 {
		t.Error("a connection within the limit was refused")
	}
	if receive(large); refused != 1 {
		t.Error("the fourth was not refused")
	}
	_ = closed.Close()
	answered.markWaiting(time.Now())
	if n := a.large.Load(); n != 1 {
		t.Errorf("%d connections count, want 1", n)
	}
}
