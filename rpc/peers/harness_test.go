package peers

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/durationpb"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// transit is the duration of a call in a bubble.
const transit = time.Millisecond

// fakeNode is a node that owns the tenant.
type fakeNode struct {
	tenantryv1connect.UnimplementedPeerServiceHandler
	*rpctest.Host
	peer     shard.Peer
	isTooOld bool
	handler  http.Handler // replaces the methods of fakeNode, if set

	mu     sync.Mutex
	answer answerFunc
	calls  []getCall
}

// answerFunc returns the result of one read.
type answerFunc func(context.Context, *tenantryv1.PeerServiceGetRequest) *tenantryv1.PeerResult

// getCall is one call of Get.
type getCall struct {
	*tenantryv1.PeerServiceGetRequest
	header  http.Header
	timeout time.Duration // until its deadline; 0 without a deadline
}

func (n *fakeNode) answerWith(f answerFunc) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.answer = f
}

func (n *fakeNode) alwaysAnswer(r *tenantryv1.PeerResult) {
	n.answerWith(func(context.Context, *tenantryv1.PeerServiceGetRequest) *tenantryv1.PeerResult {
		return r
	})
}

func (n *fakeNode) Get(ctx context.Context,
	req *tenantryv1.PeerServiceGetRequest) (*tenantryv1.PeerServiceGetResponse, error) {
	call := getCall{PeerServiceGetRequest: req}
	if info, ok := connect.CallInfoForHandlerContext(ctx); ok {
		call.header = info.RequestHeader()
	}
	if deadline, ok := ctx.Deadline(); ok {
		call.timeout = time.Until(deadline)
	}
	n.mu.Lock()
	n.calls = append(n.calls, call)
	answer := n.answer
	n.mu.Unlock()
	res := &tenantryv1.PeerServiceGetResponse{Node: n.peer.Name, Epoch: 7, Rules: decision.Rules}
	for range req.GetReads() {
		res.Results = append(res.Results, answer(ctx, req))
	}
	return res, ctx.Err()
}

func (n *fakeNode) Activity(context.Context,
	*tenantryv1.ActivityRequest) (*tenantryv1.ActivityResponse, error) {
	return &tenantryv1.ActivityResponse{}, nil
}

// takeCalls returns the calls of Get since the last time.
func (n *fakeNode) takeCalls() []getCall {
	n.mu.Lock()
	defer n.mu.Unlock()
	calls := n.calls
	n.calls = nil
	return calls
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, h := tenantryv1connect.NewPeerServiceHandler(n)
	if n.handler != nil {
		h = n.handler
	}
	if !n.isTooOld {
		h = asNode(h)
	}
	h.ServeHTTP(w, r)
}

// asNode adds the header of each node's responses.
func asNode(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(ProcessHeader, "1")
		h.ServeHTTP(w, r)
	})
}

func valueResult(text string) *tenantryv1.PeerResult {
	return &tenantryv1.PeerResult{Result: &tenantryv1.BatchGetResult{
		Value: []byte(text), Freshness: memoryFreshness(),
	}}
}

func memoryFreshness() *tenantryv1.Freshness {
	return &tenantryv1.Freshness{
		State: tenantryv1.Freshness_FRESH, Source: tenantryv1.Freshness_MEMORY,
		Age: durationpb.New(time.Second),
	}
}

func errorResult(code connect.Code) *tenantryv1.PeerResult {
	r := &tenantryv1.BatchGetResult{Error: &tenantryv1.BatchGetError{
		Code: code.String(), Message: "because",
	}}
	if code == connect.CodeNotFound {
		r.Freshness = memoryFreshness()
	}
	return &tenantryv1.PeerResult{Result: r}
}

func deferredResult() *tenantryv1.PeerResult {
	return &tenantryv1.PeerResult{Deferred: true}
}

// originValue defers reads from memory. Other reads take the given time.
func originValue(text string, took time.Duration) answerFunc {
	return func(ctx context.Context,
		req *tenantryv1.PeerServiceGetRequest) *tenantryv1.PeerResult {
		if req.GetNoWait() {
			return deferredResult()
		}
		sleep(ctx, took)
		return valueResult(text)
	}
}

// sleep returns early if ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// cluster has the nodes o1, o2, and so on, and Peers that call them. By default, each node
// answers with its name.
type cluster struct {
	*Peers
	t        *testing.T
	network  *rpctest.Network
	nodes    []*fakeNode
	owners   []shard.Peer // the nodes
	registry *prometheus.Registry
	stop     func() // ends Run and waits for it
}

// completed fills the required fields that a test has left empty.
func completed(cfg Config) Config {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Spelling == nil {
		cfg.Spelling = func() Spelling { return "exact" }
	}
	if cfg.Members == nil {
		cfg.Members = func() []shard.Peer { return nil }
	}
	if cfg.CPUWait == nil {
		cfg.CPUWait = func() time.Duration { return 0 }
	}
	return cfg
}

// inBubble runs a test with n nodes.
func inBubble(t *testing.T, n int, test func(t *testing.T, c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, n, func(*Config) {})
		test(t, c)
		c.stop()
	})
}

func newCluster(t *testing.T, n int, configure func(*Config)) *cluster {
	c := &cluster{t: t, network: new(rpctest.Network), registry: prometheus.NewRegistry()}
	for i := range n {
		name := fmt.Sprintf("o%d", i+1)
		node := &fakeNode{peer: shard.Peer{
			ID: "id-" + name, Name: name, URL: "http://" + name, Token: "token-" + name,
		}}
		node.alwaysAnswer(valueResult(name))
		node.Host = c.network.Serve(name, node)
		node.Work(transit)
		c.nodes, c.owners = append(c.nodes, node), append(c.owners, node.peer)
	}
	cfg := Config{
		Self: "self", Epoch: func() uint64 { return 5 }, Transport: c.network, Registerer: c.registry,
	}
	configure(&cfg)
	c.Peers = New(completed(cfg))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	c.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return c
}

func newRead() *tenantryv1.PeerRead {
	return &tenantryv1.PeerRead{Tenant: "acme", Kind: "role", Key: "a"}
}

// get reads from the owners in order.
func (c *cluster) get(ctx context.Context) string {
	return answerText(c.Get(ctx, c.owners, newRead()))
}

// answerText returns the value, or the error and the node that returned it.
func answerText(a Answer, err error) string {
	switch {
	case err != nil:
		return err.Error()
	case a.Result.GetError() != nil:
		return a.Result.GetError().GetCode() + " from " + a.Node
	}
	return string(a.Result.GetValue())
}

// wantAnswer checks the answer of a read and its maximum duration.
func (c *cluster) wantAnswer(want string, within time.Duration) {
	c.t.Helper()
	start := time.Now()
	got := c.get(c.t.Context())
	if took := time.Since(start); got != want || took > within {
		c.t.Errorf("got %q after %v, want %q within %v", got, took, want, within)
	}
}

// warmUp reads until the latency of o1 is known and the hedge budget is full enough.
func (c *cluster) warmUp() {
	c.t.Helper()
	for range 100 {
		c.wantAnswer("o1", 2*transit)
	}
}
