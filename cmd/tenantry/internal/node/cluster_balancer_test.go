package node

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/peers"
)

// roundRobin gives the ready nodes a connection each, in turn, as a Service does.
type roundRobin struct {
	*testCluster

	mayFail atomic.Bool // calls

	mu     sync.Mutex
	dials  int
	writes map[string]int // by node
}

func newRoundRobin(c *testCluster) *roundRobin {
	return &roundRobin{testCluster: c, writes: make(map[string]int)}
}

func (b *roundRobin) dial(ctx context.Context, network, address string) (net.Conn, error) {
	nodes := b.ready()
	b.mu.Lock()
	b.dials++
	n := nodes[b.dials%len(nodes)]
	b.mu.Unlock()
	_, port, _ := net.SplitHostPort(address)
	conn, err := b.outside.dial(ctx, network, net.JoinHostPort(n.host.ip, port))
	if err != nil {
		return nil, err
	}
	return &balancedConn{conn, b, n.name}, nil
}

// take returns the number of all connections, and the writes since its last call.
func (b *roundRobin) take() (dials int, writes map[string]int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	writes = maps.Clone(b.writes)
	clear(b.writes)
	return b.dials, writes
}

type balancedConn struct {
	net.Conn

	balancer *roundRobin
	node     string
}

func (c *balancedConn) Write(p []byte) (int, error) {
	c.balancer.mu.Lock()
	c.balancer.writes[c.node]++
	c.balancer.mu.Unlock()
	return c.Conn.Write(p)
}

// connectFunc returns a call of a new client, which reads the status of u0.
type connectFunc func(b *roundRobin) (call func(ctx context.Context) error)

// keepCalling starts 24 clients that call twice a second until the test ends. No call may fail.
func (b *roundRobin) keepCalling(connect connectFunc) {
	ctx, cancel := context.WithCancel(b.Context())
	var callers sync.WaitGroup
	b.cleanups = append(b.cleanups, cancel, callers.Wait) // before the clients close
	for range 24 {
		call := connect(b)
		callers.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
				if err := call(context.WithoutCancel(ctx)); err != nil && !b.mayFail.Load() {
					b.Errorf("a call fails: %v", err)
					return
				}
			}
		})
	}
}

func libraryOver(isHTTP2 bool) connectFunc {
	return func(b *roundRobin) func(context.Context) error {
		transport := &http.Transport{DialContext: b.dial, Protocols: new(http.Protocols)}
		transport.Protocols.SetHTTP1(!isHTTP2)
		transport.Protocols.SetUnencryptedHTTP2(isHTTP2)
		nodes := []string{"http://10.96.0.1:7070"}
		c, err := client.New(client.Config{Nodes: nodes, Transport: transport})
		if err != nil {
			b.Fatal(err)
		}
		return func(ctx context.Context) error {
			_, err := c.Get(ctx, "acme", "user-status", "u0")
			return err
		}
	}
}

func grpcWith(pairs ...string) connectFunc {
	return func(b *roundRobin) func(context.Context) error {
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			return b.dial(ctx, "tcp", address)
		}
		c, err := grpc.NewClient("passthrough:///10.96.0.1:7070", grpc.WithContextDialer(dial),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			b.Fatal(err)
		}
		b.cleanups = append(b.cleanups, func() { c.Close() })
		return func(ctx context.Context) error {
			req := &tenantryv1.GetRequest{Tenant: "acme", Kind: "user-status", Key: "u0"}
			return c.Invoke(metadata.AppendToOutgoingContext(ctx, pairs...),
				tenantryv1connect.CacheServiceGetProcedure, req, new(tenantryv1.GetResponse))
		}
	}
}

func redisWith(lifetime time.Duration) connectFunc {
	return func(b *roundRobin) func(context.Context) error {
		c := redis.NewClient(&redis.Options{
			Addr: "10.96.0.1:6380", Dialer: b.dial, ConnMaxLifetime: lifetime, MaxRetries: -1,
		})
		b.cleanups = append(b.cleanups, func() { c.Close() })
		return func(ctx context.Context) error {
			return c.Get(ctx, "acme:user-status:u0").Err()
		}
	}
}

// These are the rows of "Behind a load balancer" in docs/sizing.md.
func TestAddedNodeGetsItsShare(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		connect connectFunc
		stays   bool
	}{
		"HTTP 1.1":                 {connect: libraryOver(false)},
		"the library over HTTP 2":  {connect: libraryOver(true)},
		"gRPC with the header":     {connect: grpcWith("tenantry-reconnect", "true")},
		"gRPC":                     {connect: grpcWith(), stays: true},
		"go-redis with a lifetime": {connect: redisWith(40 * time.Second)},
		"go-redis":                 {connect: redisWith(0), stays: true},
	} {
		t.Run(name, func(t *testing.T) {
			withCRM(t, 3, "kinds: {preset: crm}", func(c *testCluster, s *crmService) {
				s.add("acme", 1)
				b := newRoundRobin(c)
				b.keepCalling(tc.connect)
				time.Sleep(time.Second)
				added := c.start(4)
				c.awaitRing(10 * time.Second)
				time.Sleep(51 * time.Second)
				b.take()
				time.Sleep(2 * time.Second)
				_, writes := b.take()
				all := 0
				for _, n := range writes {
					all += n
				}
				percent := 100 * writes[added.name] / all
				if (tc.stays && percent > 0) || (!tc.stays && (percent < 15 || percent > 35)) {
					c.Errorf("the added node gets %d %% of the calls: %v", percent, writes)
				}
			})
		})
	}
}

func TestDrainingNodeEndsOnlyConnectionsOfClients(t *testing.T) {
	withHotCluster(t, "kinds: {preset: crm}", 1, func(h *hotCluster) {
		// endsConnection sends a request as a client, or as another node.
		endsConnection := func(path string, header http.Header) bool {
			url := "http://" + h.front.RPC() + path
			req, _ := http.NewRequestWithContext(h.Context(), http.MethodPost, url, strings.NewReader("{}"))
			req.Header = header
			req.Header.Set("Content-Type", "application/json")
			res, err := h.transport.RoundTrip(req)
			if err != nil {
				h.Fatal(err)
			}
			io.Copy(io.Discard, res.Body)
			res.Body.Close()
			return res.Close
		}
		paths := []string{tenantryv1connect.CacheServiceGetProcedure, "/readyz", "/v1/gateway", "/none"}
		if endsConnection(paths[0], http.Header{}) {
			h.Error("a ready node ends a new connection")
		}
		h.front.stop()
		h.await(time.Second, "the node drains", h.front.shard.Leaving)
		for _, path := range paths {
			if !endsConnection(path, http.Header{}) {
				h.Errorf("a draining node keeps the connection after %s", path)
			}
		}
		secret := http.Header{peers.SecretHeader: {h.front.member.token()}}
		if endsConnection(tenantryv1connect.PeerServiceActivityProcedure, secret) {
			h.Error("a draining node ends the connection of another node")
		}
		<-h.front.ended
	})
}

func TestSessionsAndPeersKeepTheirConnections(t *testing.T) {
	inBubble(t, 3, func(c *testCluster) {
		front := c.nodes[0]
		k := c.keepAt(front, []string{tenantOf(front, c.nodes[1])})
		foreign := tenantOf(c.nodes[1], c.nodes[2])
		forward := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				if _, err := front.client.Get(c.Context(), foreign, "cost", "a"); err != nil {
					c.Fatal(err)
				}
				k.update()
			}
		}
		forward(20 * time.Second)
		reads := k.reads
		dials := front.host.dialsTo(c.nodes[1].RPC())
		forward(time.Minute)
		if n := front.host.dialsTo(c.nodes[1].RPC()) - dials; n > 0 {
			c.Errorf("a node has opened %d new connections to another", n)
		}
		if k.reads > reads {
			c.Error("the session has lost its copy")
		}
	})
}

// KeepsCallers serves the external tests, which cannot wait for a connection to grow old.
func (n *Node) KeepsCallers() bool { return n.keepsCallers() }

func TestCallersStayWhileTheOriginIsDown(t *testing.T) {
	withCRM(t, 1, "kinds: {preset: crm}", func(c *testCluster, s *crmService) {
		s.add("acme", 1)
		b := newRoundRobin(c)
		b.keepCalling(libraryOver(false))
		readOrigin := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				c.nodes[0].client.Get(c.Context(), "acme", "credit-balance", "u0")
			}
		}
		readOrigin(time.Second)
		c.network.listeners.Delete(crmAddr)
		c.nodes[0].origin.Close()
		before, _ := b.take()
		readOrigin(2 * time.Minute)
		if during, _ := b.take(); during > before {
			c.Errorf("%d callers have moved during the outage", during-before)
		}
		c.network.listeners.Store(crmAddr, nil)
		readOrigin(time.Minute)
		if after, _ := b.take(); after < 2*before {
			c.Errorf("%d of %d callers have moved after the outage", after-before, before)
		}
	})
}

func TestCallersMoveAgainAfterAnOutageWithoutReads(t *testing.T) {
	withCRM(t, 1, "kinds: {preset: crm}", func(c *testCluster, s *crmService) {
		s.add("acme", 1)
		n := c.nodes[0]
		c.network.listeners.Delete(crmAddr)
		for i := 0; i < 100 && !n.KeepsCallers(); i++ {
			role := n.settings.Load().kinds.Kind("role").Cache()
			n.origin.Get(c.Context(), fmt.Sprint("t", i), role, "r0", "")
		}
		if !n.KeepsCallers() {
			c.Fatal("callers move during the outage")
		}
		c.network.listeners.Store(crmAddr, nil)
		c.await(2*time.Minute, "callers move", func() bool { return !n.KeepsCallers() })
	})
}

func TestCallersLeaveANodeThatIsCutOff(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]connectFunc{
		"HTTP 1.1": libraryOver(false), "HTTP 2": libraryOver(true), "gRPC": grpcWith(),
		"go-redis": redisWith(0),
	} {
		t.Run(name, func(t *testing.T) {
			withCRM(t, 3, "kinds: {preset: crm}", func(c *testCluster, s *crmService) {
				s.add("acme", 1)
				b, cut := newRoundRobin(c), c.nodes[0]
				b.mayFail.Store(true)
				b.keepCalling(connect)
				time.Sleep(5 * time.Second)
				c.cutOff(c.nodes[:1], busAddr, crmAddr)
				c.await(unreadyWithin, "unready", func() bool { return !cut.isReady() })
				if _, writes := b.take(); writes[cut.name] == 0 {
					c.Fatalf("the node had no callers: %v", writes)
				}
				time.Sleep(10 * time.Second)
				b.take()
				b.mayFail.Store(false)
				time.Sleep(5 * time.Second)
				if _, writes := b.take(); writes[cut.name] > 0 {
					c.Errorf("callers stay: %v", writes)
				}
			})
		})
	}
}

func TestCallersStayWhileDNSIsDown(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		failure     net.DNSError
		hangs, stay bool
	}{
		"SERVFAIL":     {failure: net.DNSError{IsTemporary: true}, stay: true},
		"silence":      {failure: net.DNSError{IsTimeout: true}, hangs: true, stay: true},
		"no such name": {failure: net.DNSError{IsNotFound: true}},
	} {
		t.Run(name, func(t *testing.T) {
			withCRM(t, 1, "kinds: {preset: crm}", func(c *testCluster, s *crmService) {
				s.add("acme", 1)
				b := newRoundRobin(c)
				b.keepCalling(libraryOver(false))
				time.Sleep(27 * time.Second) // the first caller is due 3 s later
				answer := func(ctx context.Context) error {
					if tc.hangs {
						<-ctx.Done()
					}
					return &tc.failure
				}
				c.network.dns.Store(&answer)
				before, _ := b.take()
				time.Sleep(time.Minute)
				during, _ := b.take()
				if stayed := during == before; stayed != tc.stay {
					c.Errorf("%d callers have moved meanwhile", during-before)
				}
				c.network.dns.Store(nil)
				time.Sleep(time.Minute)
				if after, _ := b.take(); after-during < before {
					c.Errorf("%d of %d callers have moved afterward", after-during, before)
				}
			})
		})
	}
}
