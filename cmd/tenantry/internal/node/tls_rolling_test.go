package node_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/server/tlstest"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

const rollingLinger = 500 * time.Millisecond

// rollingCluster is three nodes that restart one by one while clients read.
type rollingCluster struct {
	*stack // without a node

	configs [3]*config.Config
	stops   [3]func()
	serving [3]atomic.Bool  // whether clients send requests to the node
	stopped [3]atomic.Int64 // how often the node was told to end
	running sync.WaitGroup
	reads   atomic.Int64
	pause   time.Duration // between two reads from a node
}

// TestRollingRestartTurnsEncryptionOnAndOff restarts node after node with cluster.tls, and then
// without. No read fails. Once all nodes have cluster.tls, they refuse plaintext from each other.
func TestRollingRestartTurnsEncryptionOnAndOff(t *testing.T) {
	t.Parallel()
	authority := tlstest.NewAuthority(t.TempDir())
	c, reads := newRollingCluster(t), int64(200)
	if testing.Short() {
		reads = 50
	}
	c.pause = time.Second / time.Duration(reads)
	ctx, cancel := context.WithCancel(t.Context())
	defer c.running.Wait()
	defer cancel()
	for i := range c.configs {
		c.running.Go(func() { c.read(ctx, i) })
	}
	for _, encrypt := range []bool{true, false} {
		for i, cfg := range c.configs {
			c.serving[i].Store(false)
			c.stops[i]()
			cfg.Cluster.TLS = config.ClusterTLS{}
			if encrypt {
				cfg.Cluster.TLS = nodeTLS(authority)
			}
			c.start(i)
			before := c.reads.Load()
			c.until("clients have read", func() bool { return c.reads.Load() > before+reads })
			for other, cfg := range c.configs {
				want := http.StatusOK
				if encrypt && i == len(c.configs)-1 {
					want = http.StatusUnauthorized
				}
				c.until(fmt.Sprintf("plaintext from a node gets %d at %s", want, cfg.Node.Name),
					func() bool { return c.callAsNode(other) == want })
			}
		}
	}
}

func newRollingCluster(t *testing.T) *rollingCluster {
	redis := redistest.Start(t)
	c := &rollingCluster{stack: &stack{
		T: t, redis: redis, logs: new(node.LogBuffer), client: &http.Client{Transport: &http.Transport{}},
	}}
	t.Cleanup(c.client.CloseIdleConnections)
	origin := httptest.NewServer(samplewrapper.New(samplewrapper.Config{Tenants: 20}))
	t.Cleanup(origin.Close)
	address := func() config.Address {
		return config.Address(net.JoinHostPort("127.0.0.1", redistest.FreePort(t)))
	}
	for i := range c.configs {
		cfg := localConfig(fmt.Sprint("n", i+1), redis.Addr(), origin.URL, patientReads)
		cfg.Listen.RPC, cfg.Listen.Gossip, cfg.Cluster.DrainLinger = address(), address(), rollingLinger
		cfg.Cluster.PeerSecret = secret
		c.configs[i] = cfg
	}
	for _, cfg := range c.configs {
		for _, other := range c.configs {
			cfg.Cluster.Join = append(cfg.Cluster.Join, other.Listen.Gossip)
		}
	}
	for i := range c.configs {
		c.start(i)
	}
	return c
}

// start starts a node, and sends it requests when it is ready and knows all others.
func (c *rollingCluster) start(i int) {
	c.Helper()
	n, err := node.New(c.configs[i], "test", c.logs.Logger(), node.Environment{})
	if err != nil {
		c.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	c.stops[i] = sync.OnceFunc(func() {
		cancel()
		c.stopped[i].Add(1)
		if err := <-ended; err != nil {
			c.Errorf("%s ended with %v", c.configs[i].Node.Name, err)
		}
	})
	c.Cleanup(c.stops[i])
	c.until(c.configs[i].Node.Name+" is ready", func() bool {
		ready, _, _ := n.Readiness()
		return ready
	})
	c.serving[i].Store(true)
}

// read reads entries of all tenants from a node while it serves. Most of them belong to others.
func (c *rollingCluster) read(ctx context.Context, i int) {
	url := "http://" + string(c.configs[i].Listen.RPC) + creditPath
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	pace := time.NewTicker(c.pause)
	defer pace.Stop()
	for tenant := 0; ctx.Err() == nil; tenant++ {
		<-pace.C
		began, stopped := time.Now(), c.stopped[i].Load()
		if !c.serving[i].Load() {
			continue
		}
		req, err := http.NewRequestWithContext(context.WithoutCancel(ctx), http.MethodGet, url, nil)
		if err != nil {
			c.Error(err)
			return
		}
		req.Header.Set("X-Tenant-Id", fmt.Sprintf("tenant-%04d", tenant%20+1))
		res, err := client.Do(req)
		if err != nil && c.stopped[i].Load() > stopped && time.Since(began) > rollingLinger {
			continue // a busy machine has delayed the request beyond the end of the node
		}
		if err != nil {
			c.Errorf("read from %s: %v", c.configs[i].Node.Name, err)
			return
		}
		_, _ = io.Copy(io.Discard, res.Body)
		_ = res.Body.Close()
		if res.StatusCode != http.StatusOK {
			c.Errorf("read from %s: %d", c.configs[i].Node.Name, res.StatusCode)
			return
		}
		c.reads.Add(1)
	}
}

// callAsNode calls a node in plaintext with the secret of the cluster, and returns the status.
func (c *rollingCluster) callAsNode(i int) int {
	req, err := http.NewRequestWithContext(c.Context(), http.MethodPost,
		"http://"+string(c.configs[i].Listen.RPC)+"/tenantry.v1.PeerService/Activity",
		strings.NewReader("{}"))
	if err != nil {
		c.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set(peers.SecretHeader, secret)
	return c.do(req).status
}
