package client_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/shard/ring"
)

// documents let ann of acme run leads.create.
var documents = map[client.Item]string{
	{Kind: "user-status", Key: "ann"}:            `{"status":"active","roles":["rep"]}`,
	{Kind: "role", Key: "rep"}:                   `{"permissions":["leads.*"]}`,
	{Kind: "credit-config", Key: "leads.create"}: `{"cost":3.10}`,
	{Kind: "credit-balance", Key: "ann"}:         `{"availableCredits":12}`,
}

var everyTenant = client.NearCache{Tenants: []string{"*"}}

// fresh returns an answer that a client may keep. An empty value is absent.
func fresh(value string) cache.Answer {
	return cache.Answer{
		Value: []byte(value), Absent: value == "", TTL: time.Hour, Version: 7, Versioned: true,
	}
}

func liveNode(t *testing.T, name string) (*rpctest.Node, rpc.Config) {
	n := rpctest.NewNode(t)
	seed(n)
	config := handlertest.Config(n, name)
	config.Process.ID = name
	config.Cluster.Epoch = func() uint64 { return 0 } // it has no ring yet
	return n, config
}

func seed(n *rpctest.Node) {
	for item, value := range documents {
		n.Set("acme", item.Kind, item.Key, fresh(value))
	}
}

func liveHandler(t *testing.T) http.Handler {
	_, config := liveNode(t, "n0")
	return rpc.NewHandler(config)
}

func exampleNode() (_ http.Handler, stop func()) {
	n, stop := rpctest.StartNode()
	seed(n)
	config := handlertest.Config(n, "n0")
	config.Cluster = nil
	return rpc.NewHandler(config), stop
}

func allProtocols() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return p
}

// ringView returns the view of a node that answers for all tenants, but announces a ring.
func ringView(members ...shard.Peer) rpctest.View {
	builder, _ := ring.NewBuilder(ring.Settings{
		Partitions: 31, VirtualNodes: 10, Load: 1.25, Replicas: 2,
	})
	var names []ring.Member
	for _, m := range members {
		names = append(names, ring.Member{Name: m.Name})
	}
	return rpctest.View{
		Owns: func(string) bool { return true }, Ring: builder.Build(names), Members: members,
	}
}

// cluster has the nodes n0, n1, … in memory.
type cluster struct {
	*testing.T
	network rpctest.Network
	nodes   map[string]*rpctest.Node
	hosts   map[string]*rpctest.Host
	ring    atomic.Pointer[ring.Ring]
	log     logBuffer
}

// inCluster runs a test in a bubble, which fails if a goroutine is left. Change may be nil.
func inCluster(t *testing.T, size int, change func(*rpc.Config), test func(*cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{T: t, nodes: map[string]*rpctest.Node{}, hosts: map[string]*rpctest.Host{}}
		var names []string
		for i := range size {
			n, config := liveNode(t, fmt.Sprint("n", i))
			config.Cluster.Epoch = func() uint64 { return c.ring.Load().Epoch() }
			if change != nil {
				change(&config)
			}
			names, c.nodes[config.Process.Name] = append(names, config.Process.Name), n
			c.hosts[config.Process.Name] = c.network.Serve(config.Process.Name, rpc.NewHandler(config))
		}
		c.setRing(names...)
		test(c)
	})
}

func (c *cluster) setRing(names ...string) {
	var members []shard.Peer
	for _, name := range names {
		members = append(members, shard.Peer{Name: name, URL: "http://" + name, ProcessID: name})
	}
	view := ringView(members...)
	for _, n := range c.nodes {
		n.SetView(view)
	}
	c.ring.Store(view.Ring)
}

func (c *cluster) owners(tenant string) []string {
	r := c.ring.Load()
	return r.Names(r.Lookup(tenant))
}

// client returns a client that knows n0, unless the configuration has nodes.
func (c *cluster) client(config client.Config) *client.Client {
	if config.Transport = &c.network; config.Nodes == nil {
		config.Nodes = []string{"http://n0"}
	}
	return c.log.client(c.T, config)
}

// publish changes an entry of acme, and waits until clients know it.
func (c *cluster) publish(kind, key string, a cache.Answer) {
	for _, n := range c.nodes {
		n.Publish("acme", kind, key, a)
	}
	time.Sleep(time.Millisecond)
}

// authorize asks for ann, and expects an answer.
func (c *cluster) authorize(lib *client.Client, allowed, near bool) client.Authorization {
	c.Helper()
	a, err := lib.Authorize(c.Context(), "acme", "leads.create", "ann")
	if err != nil || a.Allowed != allowed || isNear(a.Freshness) != near {
		c.Fatalf("got %v, %v; want allowed %v, near %v", a, err, allowed, near)
	}
	return a
}

func isNear(f *tenantryv1.Freshness) bool { return f.GetSource() == tenantryv1.Freshness_NEAR }

type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// client returns a client that logs to l.
func (l *logBuffer) client(t *testing.T, config client.Config) *client.Client {
	t.Helper()
	config.Logger = slog.New(slog.NewTextHandler(l, nil))
	c, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func (l *logBuffer) expectOneLine(t *testing.T, part string) {
	t.Helper()
	if text := l.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, part) {
		t.Errorf("want one line with %q, got:\n%s", part, text)
	}
}
