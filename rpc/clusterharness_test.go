package rpc_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/shard"
)

// clusterSecret authenticates the nodes of a test.
const clusterSecret = handlertest.Secret

// logBuffer is safe for concurrent use.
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

// member is a node of a cluster.
type member struct {
	*rpctest.Host
	node    *rpctest.Node
	handler *rpc.Handler
	peer    shard.Peer
	url     string
	http    *http.Client
	log     *logBuffer
}

// members are the nodes n1, n2, … on one network. All except n1 own every tenant.
type members struct {
	network rpctest.Network
	all     []*member
}

// newMembers starts n nodes. Change may change the configuration of each.
func newMembers(t *testing.T, n int, change func(name string, c *rpc.Config)) *members {
	t.Helper()
	ms := new(members)
	var all []shard.Peer
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		all = append(all, shard.Peer{ID: "id-" + name, Name: name, URL: "http://" + name, BusLive: true})
	}
	for i, p := range all {
		m := &member{
			node: rpctest.NewNode(t), peer: p, url: p.URL,
			http: &http.Client{Transport: &ms.network}, log: new(logBuffer),
		}
		log := slog.New(slog.NewTextHandler(m.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		epoch := func() uint64 { return uint64(40 + i) }
		calls := handlertest.PeersConfig(p.Name, &ms.network)
		calls.Epoch = epoch
		calls.Logger = log
		p2p := peers.New(calls)
		runPeers(t, p2p)
		cfg := handlertest.Config(m.node, p.Name)
		cfg.Cluster.Epoch = epoch
		cfg.Cluster.Peers = p2p
		cfg.Logger = log
		if change != nil {
			change(p.Name, &cfg)
		}
		m.handler = rpc.NewHandler(cfg)
		m.Host = ms.network.Serve(p.Name, m.handler)
		others := slices.Delete(slices.Clone(all), i, i+1)
		v := rpctest.View{Peers: others, Others: others}
		if i > 0 {
			v.Owns, v.Others = func(string) bool { return true }, others[1:]
		}
		m.node.SetView(v)
		ms.all = append(ms.all, m)
	}
	return ms
}

// previousRules is the version of the rules in release 0.8.0.
const previousRules = 3

// changeAnswers lets a function change what a member answers to the reads of other nodes.
func (ms *members) changeAnswers(m *member, change func(*tenantryv1.PeerServiceGetResponse)) {
	ms.network.Serve("inner-"+m.peer.Name, m.handler)
	inner := tenantryv1connect.NewPeerServiceClient(m.http, "http://inner-"+m.peer.Name)
	get := func(ctx context.Context,
		req *tenantryv1.PeerServiceGetRequest) (*tenantryv1.PeerServiceGetResponse, error) {
		served, _ := connect.CallInfoForHandlerContext(ctx)
		served.ResponseHeader().Set(peers.ProcessHeader, "1")
		ctx, call := connect.NewClientContext(ctx)
		call.RequestHeader().Set(peers.SecretHeader, clusterSecret)
		res, err := inner.Get(ctx, req)
		if err == nil {
			change(res)
		}
		return res, err
	}
	m.Host = ms.network.Serve(m.peer.Name,
		connect.NewUnaryHandlerSimple(tenantryv1connect.PeerServiceGetProcedure, get))
}

// withOlderRules gives a member the rules of 0.8.0, by which each question gets a yes.
func (ms *members) withOlderRules(m *member) {
	ms.changeAnswers(m, func(res *tenantryv1.PeerServiceGetResponse) {
		res.Rules = previousRules
		for _, r := range res.GetResults() {
			for _, v := range r.GetVerdicts() {
				v.Reasons = nil
			}
		}
	})
}

// makeTooOld removes the header from a member's responses that each supported release sends.
func (ms *members) makeTooOld(m *member) {
	withoutHeader := func(w http.ResponseWriter, r *http.Request) {
		whole := httptest.NewRecorder()
		m.handler.ServeHTTP(whole, r)
		maps.Copy(w.Header(), whole.Header())
		w.Header().Del(peers.ProcessHeader)
		w.WriteHeader(whole.Code)
		w.Write(whole.Body.Bytes())
	}
	m.Host = ms.network.Serve(m.peer.Name, http.HandlerFunc(withoutHeader))
}

// runPeers runs peers until the end of the test.
func runPeers(t *testing.T, p *peers.Peers) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// bubble runs a test with n nodes in a bubble.
func bubble(t *testing.T, n int, test func(t *testing.T, ms *members)) {
	t.Helper()
	bubbleWith(t, n, nil, test)
}

func bubbleWith(t *testing.T, n int, change func(name string, c *rpc.Config),
	test func(t *testing.T, ms *members)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newMembers(t, n, change)) })
}

// hang is a Wait for an origin that never answers. Shared reads outlive their callers.
func hang(t *testing.T) func(context.Context, rpctest.Entry) {
	return func(ctx context.Context, _ rpctest.Entry) {
		select {
		case <-ctx.Done():
		case <-t.Context().Done():
		}
	}
}

// set sets an entry on all owners.
func (ms *members) set(kind, key string, a cache.Answer) {
	for _, m := range ms.all[1:] {
		m.node.Set("acme", kind, key, a)
	}
}

func (m *member) cache(options ...connect.ClientOption) tenantryv1connect.CacheServiceClient {
	return tenantryv1connect.NewCacheServiceClient(m.http, m.url, options...)
}

func (m *member) entitlement() tenantryv1connect.EntitlementServiceClient {
	return tenantryv1connect.NewEntitlementServiceClient(m.http, m.url)
}

func (m *member) get(t *testing.T, req *tenantryv1.GetRequest) *tenantryv1.GetResponse {
	t.Helper()
	if req.Tenant == "" {
		req.Tenant = "acme"
	}
	res, err := m.cache().Get(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// rest sends a GET.
func (m *member) rest(t *testing.T, path string, headers ...string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, m.url+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("X-Tenant-Id", "acme")
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res, err := m.http.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res, string(body)
}
