package node

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// The origin's name leads to a balancer with two pods.
const (
	serviceName = "origin.test:80"
	firstPod    = outsideIP + ":9101"
	secondPod   = outsideIP + ":9102"
)

// service is a shop behind a name and a balancer, with one node. Decisions read balances.
type service struct {
	*shop

	node     *testNode
	endpoint atomic.Value // the address of the pod that gets new connections
	isSick   atomic.Bool  // the first pod
	// lookupTime, unless it is nil, is the time after which each lookup fails.
	lookupTime atomic.Pointer[time.Duration]
}

func withService(t *testing.T, test func(s *service)) {
	t.Helper()
	file, err := config.Options{}.Parse("c.yaml", []byte("kinds: {preset: crm}"), nil)
	if err != nil {
		t.Fatal(err)
	}
	inBubble(t, 0, func(c *testCluster) {
		s := &service{shop: &shop{
			testCluster: c, tenant: "acme", lists: make(map[string]map[string]string),
		}}
		s.put("user-status", "u0", `"userId":%q,"status":"active","roles":["all"]`)
		s.put("roles", "all", `"roleId":%q,"permissions":["buy"]`)
		s.put("credit-configs", "buy", `"operationCode":%q,"creditCost":1`)
		s.put("credit-balances", "u0", `"userId":%q,"availableCredits":1`)
		s.endpoint.Store(firstPod)
		go http.Serve(c.outside.listen(firstPod), http.HandlerFunc(s.serveFirstPod))
		go http.Serve(c.outside.listen(secondPod), s.shop)
		go s.balance(c.outside.listen(shopAddr))
		s.startNode()
		s.load()
		test(s)
	}, func(cfg *config.Config) {
		cfg.Cluster.Join = nil
		cfg.Origin.URL = "http://" + serviceName
		cfg.Kinds = file.Kinds
	})
}

func (s *service) startNode() {
	n := &testNode{host: s.network.newHost("10.0.0.1"), logs: new(LogBuffer), serving: true}
	n.ended = make(chan struct{})
	env := n.host.environment()
	env.Random = s.random("node")
	env.Dial = s.dial
	var err error
	n.Node, err = New(s.config("n1", n.host.ip), "test", n.logs.Logger(), env)
	if err != nil {
		s.Fatal(err)
	}
	n.shard = n.member.shard
	n.client = s.newClient(n, "")
	s.node = n
	s.nodes = append(s.nodes, n)
	s.run(n)
	s.awaitRing(10 * time.Second)
}

func (s *service) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if address != serviceName {
		return s.node.host.dial(ctx, network, address)
	}
	takes := s.lookupTime.Load()
	if takes == nil {
		return s.node.host.dial(ctx, network, shopAddr)
	}
	select {
	case <-time.After(*takes):
	case <-ctx.Done():
	}
	return nil, &net.DNSError{Err: "server misbehaving", Name: "origin.test", IsTemporary: true}
}

func (s *service) serveFirstPod(w http.ResponseWriter, r *http.Request) {
	if s.isSick.Load() {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	s.ServeHTTP(w, r)
}

// balance picks a pod once for each connection.
func (s *service) balance(l net.Listener) {
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	for {
		client, err := l.Accept()
		if err != nil {
			return
		}
		pod, err := s.outside.dial(context.Background(), "tcp", s.endpoint.Load().(string))
		if err != nil {
			client.Close()
			continue
		}
		go relay(pod, client)
		go relay(client, pod)
	}
}

// decide starts a decision every 100 ms. It returns the number of those without a yes, and of all.
func (s *service) decide(d time.Duration) (lost, all int64) {
	var failed atomic.Int64
	var running sync.WaitGroup
	for range d / (100 * time.Millisecond) {
		all++
		running.Go(func() {
			allowed, err := s.node.client.WithCurrent().Allowed(s.Context(), s.tenant, "buy", "u0")
			if err != nil || !allowed {
				failed.Add(1)
			}
		})
		time.Sleep(100 * time.Millisecond)
	}
	running.Wait()
	return failed.Load(), all
}

func TestNodeLeavesADroppedPod(t *testing.T) {
	withService(t, func(s *service) {
		s.isSick.Store(true)
		s.decide(3 * time.Second) // until the balancer notices
		s.endpoint.Store(secondPod)
		early, _ := s.decide(2 * time.Second)
		s.Logf("%d decisions are lost in the first 2 s", early)
		if lost, all := s.decide(10 * time.Second); lost > 0 {
			s.Errorf("%d of %d later decisions are lost", lost, all)
		}
	})
}

func TestNodeDecidesWhileLookupsFail(t *testing.T) {
	t.Parallel()
	for name, takes := range map[string]time.Duration{"at once": 0, "hanging": time.Hour} {
		t.Run(name, func(t *testing.T) {
			withService(t, func(s *service) {
				wantDegraded := func(want bool) {
					s.Helper()
					ready, _, degraded := s.node.Readiness()
					got := strings.Contains(strings.Join(degraded, "\n"), "cannot look up the origin")
					if !ready || got != want {
						s.Errorf("ready is %t, and degraded is %q", ready, degraded)
					}
				}
				s.lookupTime.Store(&takes)
				if lost, all := s.decide(time.Minute); lost > 0 {
					s.Errorf("%d of %d decisions are lost", lost, all)
				}
				wantDegraded(true)

				s.lookupTime.Store(nil)
				if lost, all := s.decide(3 * time.Second); lost > 0 {
					s.Errorf("after the outage, %d of %d decisions are lost", lost, all)
				}
				wantDegraded(false)
			})
		})
	}
}
