package nodetest

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// Rig describes nodes. It sets their names, addresses, and seeds by environment variables.
type Rig struct {
	Binary string            // default: the command of this tree
	Redis  *redistest.Server // default: a new one
	Origin string            // URL
	Config string            // YAML with the other keys
	Env    []string          // more variables
	Files  int               // that a node may open; default: the limit of this process

	Protection *Protection // default: plaintext without tokens
}

// Start starts a node, and waits until it is ready.
func (r Rig) Start(tb testing.TB) *Process {
	tb.Helper()
	return r.StartCluster(tb, 1)[0]
}

// StartCluster starts nodes, and waits until each is ready and has all in its ring.
func (r Rig) StartCluster(tb testing.TB, size int) (all Cluster) {
	tb.Helper()
	if r.Redis == nil {
		r.Redis = redistest.Start(tb)
	}
	member := func(i int, env ...string) *Process {
		return r.Serve(tb, fmt.Sprint("node-", i), append(env,
			"TENANTRY_CLUSTER_EXPECT="+strconv.Itoa(size), "TENANTRY_REDIS_ADDRESSES="+r.Redis.Addr())...)
	}
	seed := FreeAddress(tb)
	all = Cluster{member(0, "TENANTRY_LISTEN_GOSSIP="+seed)}
	for i := 1; i < size; i++ {
		all = append(all, member(i,
			"TENANTRY_LISTEN_GOSSIP="+FreeAddress(tb), "TENANTRY_CLUSTER_JOIN="+seed))
	}
	all.AwaitRing()
	return all
}

// AsReplica is the variable for a node without Redis.
const AsReplica = "TENANTRY_REDIS_MODE=none"

// StartReplicas starts nodes with redis.mode none, and waits until each is ready.
func (r Rig) StartReplicas(tb testing.TB, size int) (all Cluster) {
	tb.Helper()
	for i := range size {
		all = append(all, r.Serve(tb, fmt.Sprint("node-", i), AsReplica))
	}
	for _, n := range all {
		n.AwaitReady()
	}
	return all
}

// AwaitReady waits until a node is ready.
func (p *Process) AwaitReady() {
	p.TB.Helper()
	Until(p.TB, p.Name+" is ready", p.IsReady)
}

// IsReady reports whether a node is ready.
func (p *Process) IsReady() bool { return p.admin().IsReady(context.Background()) }

func (p *Process) admin() Endpoint { return p.Access.endpoint(p.Admin) }

// Serve starts a node and does not wait. The variables name its bus, and override the rig's.
func (r Rig) Serve(tb testing.TB, name string, env ...string) *Process {
	tb.Helper()
	if r.Binary == "" {
		r.Binary = Binary(tb)
	}
	rpc, admin, resp := FreeAddress(tb), FreeAddress(tb), FreeAddress(tb)
	configFile := WriteFile(tb, "tenantry.yaml", r.Config)
	program := &Program{
		Path: r.Binary, Args: []string{"serve", "--config", configFile}, Files: r.Files,
	}
	own := []string{
		"TENANTRY_NODE_NAME=" + name, "TENANTRY_ORIGIN_URL=" + r.Origin,
		"TENANTRY_LISTEN_RPC=" + rpc, "TENANTRY_LISTEN_ADMIN=" + admin, "TENANTRY_LISTEN_RESP=" + resp,
		"TENANTRY_TELEMETRY_LOG_LEVEL=warn", "TENANTRY_TELEMETRY_PPROF=true",
	}
	scheme := "http://"
	var access Access
	if r.Protection != nil {
		scheme = "https://"
		access = r.Protection.Access
		own = append(own, r.Protection.nodeVariables...)
	}
	n := spawn(tb, program, slices.Concat(own, r.Env, env))
	n.URL = scheme + rpc
	n.Admin = scheme + admin
	n.RESP = resp
	n.Access = access
	n.Name, n.ConfigFile = name, configFile
	n.Client = access.NewClient(tb, client.Config{Nodes: []string{n.URL}})
	return n
}

// Reload replaces a text in the configuration of a node, and sends SIGHUP.
func (p *Process) Reload(old, changed string) {
	text, _ := os.ReadFile(p.ConfigFile)
	p.Deploy(strings.Replace(string(text), old, changed, 1))
}

// Deploy replaces the whole configuration of a node, and sends SIGHUP.
func (p *Process) Deploy(config string) {
	p.TB.Helper()
	RewriteFile(p.TB, p.ConfigFile, config)
	p.Send(syscall.SIGHUP)
}

// Cluster is the nodes of one ring.
type Cluster []*Process

// AwaitRing waits until each node is ready and has all in its ring.
func (c Cluster) AwaitRing() {
	tb := c[0].TB
	tb.Helper()
	var ports []Endpoint
	for _, n := range c {
		n.AwaitReady()
		ports = append(ports, n.Access.endpoint(n.URL))
	}
	if len(c) == 1 {
		return // it may want a token for the next question
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := AwaitWholeRing(ctx, ports); err != nil {
		tb.Fatal(err)
	}
}

// Named returns the node with a name, or nil.
func (c Cluster) Named(name string) *Process {
	for _, n := range c {
		if n.Name == name {
			return n
		}
	}
	return nil
}

// CPU returns the CPU time of all nodes.
func (c Cluster) CPU() (sum time.Duration) {
	for _, n := range c {
		sum += n.CPU()
	}
	return sum
}

// StartOrigin returns the URL of a server in this process.
func StartOrigin(tb testing.TB, h http.Handler) string {
	s := httptest.NewServer(h)
	tb.Cleanup(s.Close)
	return s.URL
}

// WriteFile writes a file into a temporary folder and returns its path.
func WriteFile(tb testing.TB, name, text string) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		tb.Fatal(err)
	}
	return path
}

// RewriteFile replaces a file in one step, because a node may be reading it.
func RewriteFile(tb testing.TB, path, text string) {
	tb.Helper()
	if err := os.Rename(WriteFile(tb, "next", text), path); err != nil {
		tb.Fatal(err)
	}
}

// patience is the longest wait of a test for one thing.
const patience = time.Minute

// Until waits for a condition for at most a minute.
func Until(tb testing.TB, what string, condition func() bool) {
	tb.Helper()
	// The context of the test has ended when its cleanups run.
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if !Await(ctx, 100*time.Millisecond, condition) {
		tb.Fatal("timed out waiting until " + what)
	}
}
