package peers

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/rpc/server/tlstest"
	"github.com/tenantry/tenantry/shard"
)

const (
	streamsPerConn = 100
	maxPause       = 2 * shortDialPause
)

func allProtocols() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return p
}

// pipes is a listener in memory, so that net/http can run in a bubble.
type pipes struct {
	conns   chan net.Conn
	closed  chan struct{}
	dials   atomic.Int64
	refuses atomic.Bool
	toClose atomic.Int64 // the number of connections that end before their handshake
	cutUpTo atomic.Int64 // the connections up to this number drop all bytes
}

// connKey finds the connection in the context of a request.
type connKey struct{}

func newPipes() *pipes { return &pipes{conns: make(chan net.Conn), closed: make(chan struct{})} }

func serveOn(t *testing.T, l net.Listener, h http.Handler) {
	server := &http.Server{
		Handler: h, Protocols: allProtocols(),
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: streamsPerConn},
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, c)
		},
	}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
}

// servePipes returns connections that lead to h.
func servePipes(t *testing.T, h http.Handler) *pipes {
	p := newPipes()
	serveOn(t, p, h)
	return p
}

func (p *pipes) dial(context.Context, string, string) (net.Conn, error) {
	number := p.dials.Add(1)
	if p.refuses.Load() {
		return nil, syscall.ECONNREFUSED
	}
	here, there := net.Pipe()
	if p.toClose.Add(-1) >= 0 {
		return here, there.Close()
	}
	select {
	case p.conns <- there:
		return cuttable{here, func() bool { return number <= p.cutUpTo.Load() }}, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error   { close(p.closed); return nil }
func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }

type cuttable struct {
	net.Conn
	isCut func() bool
}

func (c cuttable) Write(b []byte) (int, error) {
	if c.isCut() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// overPipes runs a test with one node, which gets its calls by the default transport.
func overPipes(t *testing.T, isEncrypted bool, test func(*testing.T, *cluster, *pipes)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		listener := net.Listener(p)
		var settings *tls.Config
		if isEncrypted {
			authority := tlstest.NewAuthority(t.TempDir())
			settings = &tls.Config{RootCAs: authority.Pool(), ServerName: "node"}
			listener = tls.NewListener(p, &tls.Config{
				Certificates: []tls.Certificate{authority.Issue("node").Load()},
				NextProtos:   []string{"h2", "http/1.1"},
			})
		}
		var c *cluster
		c = newCluster(t, 1, func(cfg *Config) {
			cfg.Members = func() []shard.Peer { return c.owners }
			cfg.Transport = nil
			cfg.Dial = p.dial
			cfg.TLS = settings
		})
		defer c.stop()
		if isEncrypted {
			c.owners[0].URL = "https://o1"
		}
		serveOn(t, listener, c.nodes[0])
		test(t, c, p)
	})
}

// Callers leave at any time, while the owner is slow to answer from memory or from the origin.
func TestTimeoutsOpenNoConnections(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		millis := func(name string, most int) time.Duration {
			return time.Duration(rapid.IntRange(1, most).Draw(rt, name)) * time.Millisecond
		}
		answer := slowValue(millis("memory", 800) / 40) // for each read of a call
		if rapid.Bool().Draw(rt, "needs the origin") {
			answer = originValue("origin", millis("origin", 5000))
		}
		timeout := millis("timeout", 1500)
		var dials int64
		overPipes(t, false, func(t *testing.T, c *cluster, p *pipes) {
			c.nodes[0].answerWith(answer)
			var callers sync.WaitGroup
			for range 20 {
				callers.Go(func() {
					for range 2 {
						ctx, cancel := context.WithTimeout(t.Context(), timeout)
						c.get(ctx)
						cancel()
					}
				})
			}
			callers.Wait()
			dials = p.dials.Load()
		})
		if dials > 2 {
			rt.Errorf("%d connections, want one for each protocol", dials)
		}
	})
}

func TestOnlyFullConnectionsAddAnother(t *testing.T) {
	overPipes(t, false, func(t *testing.T, c *cluster, p *pipes) {
		c.nodes[0].answerWith(originValue("origin", time.Second))
		var reads sync.WaitGroup
		for range 5 * streamsPerConn / 2 {
			reads.Go(func() { c.wantAnswer("origin", time.Second+3*maxPause) })
		}
		reads.Wait()
		if n := p.dials.Load(); n != 4 {
			t.Errorf("%d connections, want 3 for HTTP/2 and 1 for HTTP/1.1", n)
		}
		time.Sleep(connIdleTimeout + 2*peerIdleTimeout)
		c.pool.mu.Lock()
		defer c.pool.mu.Unlock()
		if l := c.pool.links[callRoute(&c.owners[0])]; l != nil {
			t.Errorf("an idle lane has %d connections", len(l.conns))
		}
	})
}

func TestReadsFromMemoryPreferHTTP1(t *testing.T) {
	overPipes(t, true, func(t *testing.T, c *cluster, _ *pipes) {
		var overHTTP1 atomic.Int64
		echo := echoNode{c.nodes[0]}.newHandler()
		c.nodes[0].handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.ProtoMajor == 1 {
				overHTTP1.Add(1)
			}
			echo.ServeHTTP(w, r)
		})
		for range 10 {
			c.wantAnswer("a", 0)
			synctest.Wait()
		}
		if n := overHTTP1.Load(); n != 9 {
			t.Errorf("%d of 10 calls used HTTP/1.1, want all but the first", n)
		}
	})
}

func TestCallsSurviveTheEndOfTheirConnection(t *testing.T) {
	for name, end := range map[string]func(http.ResponseWriter, *http.Request){
		"closed": func(_ http.ResponseWriter, r *http.Request) {
			_ = r.Context().Value(connKey{}).(net.Conn).Close()
		},
		"GOAWAY": func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") },
	} {
		t.Run(name, func(t *testing.T) {
			overPipes(t, false, func(t *testing.T, c *cluster, p *pipes) {
				var requests atomic.Int64
				echo := echoNode{c.nodes[0]}.newHandler()
				c.nodes[0].handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if requests.Add(1)%3 == 0 {
						end(w, r)
					}
					echo.ServeHTTP(w, r)
				})
				for i := range 100 {
					c.wantAnswer("a", 2*maxPause)
					time.Sleep(time.Duration(i/50) * preparePause)
				}
				if n := p.dials.Load(); n < 10 {
					t.Errorf("only %d connections have ended", n)
				}
			})
		})
	}
}

func TestCallsSurviveConnectionsThatEndBeforeTheirHandshake(t *testing.T) {
	for _, isEncrypted := range []bool{false, true} {
		overPipes(t, isEncrypted, func(_ *testing.T, c *cluster, p *pipes) {
			p.toClose.Store(maxTries - 1)
			c.wantAnswer("o1", maxTries*maxPause)
		})
		overPipes(t, isEncrypted, func(_ *testing.T, c *cluster, p *pipes) {
			p.toClose.Store(maxTries) // as at a proxy before a dead node
			c.wantAnswer(ErrNoOwner.Error(), maxTries*maxPause)
		})
	}
}

func TestHalfOpenConnectionsAreReplaced(t *testing.T) {
	overPipes(t, false, func(_ *testing.T, c *cluster, p *pipes) {
		c.wantAnswer("o1", 0)
		synctest.Wait()
		p.cutUpTo.Store(p.dials.Load())
		c.wantAnswer(ErrNoOwner.Error(), downFactor*minPatience)
		time.Sleep(connPingAfter + connPingTimeout)
		c.wantAnswer("o1", 0)
	})
}

// acceptBriefly refuses connections, except for one moment.
func (p *pipes) acceptBriefly(after time.Duration) {
	p.refuses.Store(true)
	time.AfterFunc(after, func() { p.refuses.Store(false) })
	time.AfterFunc(after+maxPause, func() { p.refuses.Store(true) })
}

func TestDialGoesOnAfterARefusal(t *testing.T) {
	overPipes(t, true, func(_ *testing.T, c *cluster, p *pipes) {
		p.acceptBriefly(3100 * time.Millisecond)
		c.wantAnswer(ErrNoOwner.Error(), 0)
		time.Sleep(3100*time.Millisecond + pingInterval)
		c.wantAnswer("o1", 0)
	})
}

func TestRefusalFailsNoCallOfAConnectedNode(t *testing.T) {
	overPipes(t, false, func(_ *testing.T, c *cluster, p *pipes) {
		c.wantAnswer("o1", 0)
		p.refuses.Store(true)
		c.nodes[0].answerWith(originValue("origin", 100*time.Millisecond))
		var reads sync.WaitGroup
		for range 2 * streamsPerConn {
			reads.Go(func() { c.wantAnswer("origin", time.Second) })
		}
		reads.Wait()
	})
}

func TestJoiningNodeWaitsForACongestedMember(t *testing.T) {
	overPipes(t, false, func(t *testing.T, c *cluster, p *pipes) {
		p.acceptBriefly(2500 * time.Millisecond)
		err := c.Tenants(t.Context(), c.owners[0], nil)
		if connect.CodeOf(err) != connect.CodeUnimplemented { // the reply of the node
			t.Error(err)
		}
	})
}

func TestMembersGetAConnectionBeforeTheyAreReady(t *testing.T) {
	overPipes(t, true, func(t *testing.T, c *cluster, p *pipes) {
		prober := NewProber(c.Peers, func() []shard.Peer { return c.owners })
		prober.round(t.Context(), 0, nil)
		synctest.Wait()
		p.refuses.Store(true)
		c.wantAnswer("o1", 0)
	})
}

func TestDeadNodeGetsFewAttempts(t *testing.T) {
	overPipes(t, false, func(t *testing.T, c *cluster, p *pipes) {
		p.refuses.Store(true)
		c.wantAnswer(ErrNoOwner.Error(), 0)
		time.Sleep(insistFor)
		p.dials.Store(0)
		time.Sleep(time.Minute)
		if n := p.dials.Load(); n == 0 || n > int64(time.Minute/longDialPause) {
			t.Errorf("%d attempts in a minute", n)
		}
	})
}

func TestConnectOpensEachLaneOnce(t *testing.T) {
	overPipes(t, true, func(t *testing.T, c *cluster, p *pipes) {
		c.Connect()
		synctest.Wait()
		before := p.dials.Load()
		c.Connect()
		c.wantAnswer("o1", 0)
		if after := p.dials.Load(); before != 3 || after != 3 {
			t.Errorf("%d connections before the first call, and %d after it", before, after)
		}
	})
}
