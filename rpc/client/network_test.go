package client_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	connectrpc "connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/shard"
)

// relay passes TCP connections to a server, as a NAT or a proxy does.
type relay struct {
	url string
	// Connections with a number up to lost pass nothing more. With resets, they end at the next byte.
	accepted, lost atomic.Int32
	resets         atomic.Bool
}

// startRelay starts a relay that ends each connection after a lifetime.
func startRelay(t *testing.T, to *httptest.Server, lifetime time.Duration) *relay {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	target := to.Listener.Addr().String()
	r := &relay{url: strings.Replace(to.URL, target, l.Addr().String(), 1)}
	var running sync.WaitGroup
	t.Cleanup(func() { l.Close(); running.Wait() })
	running.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", target)
			if err != nil {
				in.Close()
				return
			}
			ctx, end := context.WithTimeout(t.Context(), lifetime)
			context.AfterFunc(ctx, func() { in.Close(); out.Close() })
			number := r.accepted.Add(1)
			running.Go(func() { defer end(); r.pass(out, in, number) })
			running.Go(func() { defer end(); r.pass(in, out, number) })
		}
	})
	return r
}

func (r *relay) pass(to io.Writer, from io.Reader, number int32) {
	for buffer := make([]byte, 4096); ; {
		n, err := from.Read(buffer)
		switch isLost := number <= r.lost.Load(); {
		case err != nil, isLost && r.resets.Load():
			return
		case !isLost:
			to.Write(buffer[:n])
		}
	}
}

func firstOfWatch(ctx context.Context, c *client.Client) error {
	for _, err := range c.Watch(ctx, "acme") {
		return err
	}
	return io.EOF
}

// A load balancer of AWS answers 464 to HTTP/1.1 if it speaks HTTP/2 to its targets.
func TestLoadBalancerWithOnlyHTTP2(t *testing.T) {
	node := liveHandler(t)
	s := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 {
			node.ServeHTTP(w, r)
		} else {
			w.WriteHeader(464)
		}
	}), true, true)
	for _, near := range []client.NearCache{{}, everyTenant} {
		settings := trusting(s)
		c := new(logBuffer).client(t, client.Config{
			Nodes: []string{s.URL}, TLS: settings, NearCache: near, Timeout: time.Minute,
		})
		_, decideErr := c.WithMaxAge(time.Hour).Authorize(t.Context(), "acme", "leads.create", "ann")
		_, ringErr := c.Ring(t.Context(), "")
		if err := errors.Join(decideErr, ringErr, firstOfWatch(t.Context(), c)); err != nil {
			t.Error(err)
		}
		if settings.NextProtos != nil {
			t.Errorf("the client has changed Config.TLS: %q", settings.NextProtos)
		}
	}
}

// After a reload, nginx sends GOAWAY. It keeps the session, but takes no other request beside it.
func TestRingAfterAProxyReloads(t *testing.T) {
	var epoch atomic.Uint64
	node, config := liveNode(t, "n0")
	config.Cluster.Epoch = epoch.Load
	h := rpc.NewHandler(config)
	var rings atomic.Int32
	proxy := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/GetRing") {
			w.Header().Set("Connection", "close") // GOAWAY
			defer rings.Add(1)
		}
		h.ServeHTTP(w, r)
	}), false, true)
	setRing := func(members ...shard.Peer) {
		view := ringView(members...)
		node.SetView(view)
		epoch.Store(view.Ring.Epoch())
	}
	setRing(shard.Peer{Name: "n0", URL: proxy.URL, ProcessID: "n0"})
	_, config = liveNode(t, "n1")
	joined := serve(t, rpc.NewHandler(config), false, true)

	c := new(logBuffer).client(t,
		client.Config{Nodes: []string{proxy.URL}, Route: true, Timeout: time.Minute})
	readUntil(t, c, func(client.Entry) bool { return rings.Load() > 0 })
	setRing(shard.Peer{Name: "n1", URL: joined.URL, ProcessID: "n1"})
	readUntil(t, c, func(e client.Entry) bool { return e.Freshness.GetNode() == "n1" })
}

func TestProxyThatEndsEachSession(t *testing.T) {
	t.Parallel()
	var logged logBuffer
	r := startRelay(t, serve(t, liveHandler(t), false, true), 500*time.Millisecond)
	c := logged.client(t, client.Config{Nodes: []string{r.url}, NearCache: everyTenant})
	readSlowly := func(done func() bool) {
		ticker := time.NewTicker(10 * time.Millisecond)
		defer ticker.Stop()
		for end := time.Now().Add(time.Minute); !done() && time.Now().Before(end); <-ticker.C {
			_, _ = c.Get(t.Context(), "acme", "role", "rep")
		}
	}
	const cause = "a proxy ends each session"
	readSlowly(func() bool { return strings.Contains(logged.String(), cause) })
	seen := r.accepted.Load()
	readSlowly(func() bool { return r.accepted.Load() >= seen+3 })
	text := logged.String()
	if strings.Count(text, cause) != 1 || !strings.Contains(text, "timeout") ||
		!strings.Contains(text, r.url) {
		t.Errorf("want one line with the cause, the setting, and the address; got:\n%s", text)
	}
}

func TestIdleConnectionsThatDied(t *testing.T) {
	for name, test := range map[string]struct {
		secure, resets bool
		near           client.NearCache
	}{
		"HTTP1":             {},
		"HTTP1 with resets": {resets: true},
		"HTTP2":             {secure: true},
		"HTTP2 with resets": {secure: true, resets: true},
		"sessions":          {near: everyTenant},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The first decisions wait for each other, so HTTP/1.1 needs a connection for each.
			const idle = 4
			var arrived atomic.Int32
			node, all := liveHandler(t), make(chan struct{})
			s := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasSuffix(r.URL.Path, "/Authorize") {
					if arrived.Add(1) == idle {
						close(all)
					}
					<-all
				}
				node.ServeHTTP(w, r)
			}), test.secure, true)
			r := startRelay(t, s, time.Hour)
			c := new(logBuffer).client(t, client.Config{
				Nodes: []string{r.url}, TLS: trusting(s), NearCache: test.near, Timeout: 20 * time.Second,
			})
			decide := func() {
				a, err := c.WithMaxAge(time.Hour).Authorize(t.Context(), "acme", "leads.create", "ann")
				if !a.Allowed {
					t.Errorf("got %v, %v", a, err)
				}
			}
			var calls sync.WaitGroup
			for range idle {
				calls.Go(decide)
			}
			calls.Wait()

			r.resets.Store(test.resets)
			r.lost.Store(r.accepted.Load())
			calls.Go(decide)
			readUntil(t, c, func(e client.Entry) bool { return !isNear(e.Freshness) })
			calls.Wait()
			decide()
		})
	}
}

// The dial of a canceled call goes on, and leaves a connection that no call has used.
func TestUnusedConnectionThatDied(t *testing.T) {
	for name, resets := range map[string]bool{"in silence": false, "with resets": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := serve(t, liveHandler(t), true, true)
			r := startRelay(t, s, time.Hour)
			c := new(logBuffer).client(t, client.Config{
				Nodes: []string{r.url}, TLS: trusting(s), Timeout: 20 * time.Second,
			})
			ctx, cancel := context.WithCancel(t.Context())
			returned, dialed := make(chan struct{}), make(chan struct{})
			_, _ = c.Get(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
				TLSHandshakeStart: func() { cancel(); <-returned },
				TLSHandshakeDone:  func(tls.ConnectionState, error) { close(dialed) },
			}), "acme", "role", "rep")
			close(returned)
			<-dialed
			time.Sleep(100 * time.Millisecond) // sleep: no event tells that HTTP/2 has its settings

			r.resets.Store(resets)
			r.lost.Store(r.accepted.Load())
			if _, err := c.Get(t.Context(), "acme", "role", "rep"); err != nil {
				t.Error(err)
			}
		})
	}
}

// A repeat must not cost a slow node its answer, and a call that changes something has none.
func TestSlowAnswersOnAUsedConnection(t *testing.T) {
	t.Parallel()
	var reads, drains atomic.Int32
	var reused atomic.Bool
	repeated := make(chan struct{})
	s := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if strings.HasSuffix(r.URL.Path, "/Drain") {
			drains.Add(1)
			panic(http.ErrAbortHandler)
		}
		if reused.Load() {
			switch reads.Add(1) {
			case 1:
				<-repeated
			case 2:
				close(repeated)
				<-r.Context().Done()
			}
		}
		answerEmpty(w, r)
	}), false, false)
	c := new(logBuffer).client(t, client.Config{Nodes: []string{s.URL}, Timeout: time.Minute})
	// net/http keeps no connection whose writer has stalled, so the second call may get a new one.
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
		GotConn: func(c httptrace.GotConnInfo) { reused.CompareAndSwap(false, c.Reused) },
	})
	for i := 0; !reused.Load(); i++ {
		if _, err := c.Members(ctx); err != nil || i == 100 {
			t.Fatalf("call %d: %v", i, err)
		}
	}
	if _, err := c.Drain(t.Context(), ""); err == nil || drains.Load() != 1 {
		t.Errorf("got %v after %d requests", err, drains.Load())
	}
}

func TestClientsThatAreNeverClosed(t *testing.T) {
	client.ForgetWarning()
	var logged logBuffer
	config := client.Config{Nodes: []string{serve(t, liveHandler(t), false, true).URL}, Sessions: true}
	for range 30 {
		c := logged.client(t, config)
		c.Close()
		c.Close()
	}
	if text := logged.String(); text != "" {
		t.Errorf("closed clients count: %s", text)
	}
	for range 30 {
		logged.client(t, config)
	}
	logged.expectOneLine(t, "use one client for the process")
}

func TestRequireFailsAtTheStart(t *testing.T) {
	c := new(logBuffer).client(t, client.Config{Nodes: []string{"http://n0"}})
	expectPanic := func(operation string, identify func(*http.Request) (string, string), want string) {
		defer func() {
			if text, _ := recover().(string); !strings.Contains(text, want) {
				t.Errorf("%q: got %q, want %q", operation, text, want)
			}
		}()
		c.Require(operation, identify)
	}
	for _, operation := range []string{"", "..", "a\n", "\xff", strings.Repeat("a", 513)} {
		expectPanic(operation, func(*http.Request) (string, string) { return "", "" }, "operation")
	}
	expectPanic("leads.create", nil, "identify")
}

func TestErrorsDoNotStutter(t *testing.T) {
	for _, test := range []struct{ code, message, want string }{
		{"unavailable", "no owner", "unavailable: no owner"},
		{"unavailable", "", "unavailable"},
		{"not_found", "no role", "not found: no role"},
		{"invalid_argument", "key: missing", "invalid argument: key: missing"},
		{"failed_precondition", `kind: unknown kind "x"`, `kind: unknown kind "x"`},
		{"permission_denied", "no scope", "denied: no scope"},
		{"resource_exhausted", "limit exceeded: 5", "limit exceeded: 5"},
		{"deadline_exceeded", "deadline exceeded", "deadline exceeded"},
		{"canceled", "context canceled", "context canceled"},
	} {
		s := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusTeapot)
			json.NewEncoder(w).Encode(map[string]string{"code": test.code, "message": test.message})
		}), false, false)
		c := new(logBuffer).client(t, client.Config{Nodes: []string{s.URL}})
		_, err := c.Members(t.Context())
		if err == nil || err.Error() != test.want || connectrpc.CodeOf(err).String() != test.code {
			t.Errorf("%s: got %q, want %q", test.code, err, test.want)
		}
	}
}
