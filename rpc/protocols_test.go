package rpc_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/resp"
	"github.com/tenantry/tenantry/rpc/rpctest"
	"github.com/tenantry/tenantry/rpc/server"
	"github.com/tenantry/tenantry/shard"
)

// TestSameRulesOnEveryWay sends the same cases through every protocol and stream. The client must
// see the same outcome, and the node must count what the client saw.
func TestSameRulesOnEveryWay(t *testing.T) {
	for _, c := range []rule{
		{name: "served", tenant: "t", want: "ok", wantStream: "canceled"},
		{name: "bad arguments", tenant: "t!", want: "invalid_argument", aboutTenant: true},
		{name: "other tenant", tenant: "other", want: "permission_denied", aboutTenant: true},
		{name: "revoked token", tenant: "t", want: "unauthenticated", change: (*site).revoke},
		{name: "over the rate", tenant: "greedy", want: "resource_exhausted", aboutTenant: true},
		{name: "origin down", tenant: "down", want: "unavailable", aboutTenant: true},
		{name: "node stops", tenant: "slow", want: "ok", change: (*site).stopSoon},
	} {
		for _, w := range allWays() {
			if c.aboutTenant && (strings.HasSuffix(w.method, "WatchRing") || w.isSession()) ||
				c.change != nil && w.isSessionRead() || // the whole session ends
				c.tenant == "down" && strings.HasSuffix(w.method, "BatchGet") { // only its items fail
				continue
			}
			t.Run(c.name+"/"+w.protocol+" "+w.method, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { c.check(newSite(t), w) })
			})
		}
	}
}

// rule is a case with its outcome, which is a code.
type rule struct {
	name, tenant     string
	aboutTenant      bool
	change           func(*site) // runs while the client is connected
	want, wantStream string      // default for streams: want
}

func (c rule) check(s *site, w way) {
	isStream := strings.Contains(strings.ToLower(w.method), "watch") || w.isSession()
	if isStream && c.wantStream != "" {
		c.want = c.wantStream
	}
	counts, refusals := map[string]int{c.want: 1}, 0
	var changing sync.WaitGroup
	defer changing.Wait()
	switch {
	case c.change != nil && isStream:
		changing.Go(func() { time.Sleep(time.Second); c.change(s) })
	case c.change != nil:
		counts[w.call(s, c.tenant)]++
		c.change(s)
	case c.tenant == "greedy":
		// Use up the requests and the quick refusals. Tenants that share a stream must not wait then.
		for range 2 {
			s.get("/api/users/u", c.tenant)
		}
		refusals = 2
	}
	start := time.Now()
	if got := w.call(s, c.tenant); got != c.want {
		s.Errorf("the client got %s, want %s", got, c.want)
	}
	shared := w.protocol == "redis" || w.isSessionRead()
	if took := time.Since(start); refusals > 0 && (took == 0) != shared {
		s.Errorf("the refusal took %v", took)
	}
	synctest.Wait()
	if diff := cmp.Diff(counts, s.requests(w.method)); diff != "" {
		s.Errorf("tenantry_requests_total (-want +got):\n%s", diff)
	}
	if got := int(s.refusals.Load()); got != refusals {
		s.Errorf("reported %d refusals, want %d", got, refusals)
	}
}

// way is a call in a protocol.
type way struct {
	protocol, method string // method is a label of the metrics
	call             func(s *site, tenant string) (outcome string)
}

func (w way) isSession() bool     { return strings.HasSuffix(w.method, "/Session") }
func (w way) isSessionRead() bool { return strings.HasSuffix(w.method, "/Read") }

func allWays() (all []way) {
	for method, path := range map[string]string{
		"/v1/tenants/{tenant}/entries/{kind}/{key}": "/v1/tenants/TENANT/entries/role/rep",
		"/v1/tenants/{tenant}/watch":                "/v1/tenants/TENANT/watch",
		"/api/authorize/{operation}":                "/api/authorize/op?userId=ann",
		"/api/credits/check/{operation}":            "/api/credits/check/op?userId=ann",
	} {
		all = append(all, way{"rest", method, func(s *site, tenant string) string {
			return s.get(strings.ReplaceAll(path, "TENANT", tenant), tenant)
		}})
	}
	all = append(all, way{"gateway", "/v1/gateway", (*site).guard})
	for _, endpoint := range []string{"evaluation", "evaluations"} {
		method := "/v1/tenants/{tenant}/access/v1/" + endpoint
		all = append(all, way{"authzen", method, func(s *site, tenant string) string {
			return s.evaluate(strings.ReplaceAll(method, "{tenant}", tenant))
		}})
	}
	for name, args := range map[string]string{
		"GET": ":role:rep", "MGET": ":role:rep", "TENANTRY.GET": ":role:rep",
		"TENANTRY.AUTHORIZE": " op ann", "TENANTRY.CHECK": " op ann",
	} {
		all = append(all, way{"redis", "resp/" + name, func(s *site, tenant string) string {
			return s.command(name + " " + tenant + args)
		}})
	}
	for protocol, option := range map[string]connect.ClientOption{
		"connect": connect.WithClientOptions(), "json": connect.WithProtoJSON(),
		"grpc": connect.WithGRPC(), "grpc-web": connect.WithGRPCWeb(),
	} {
		for _, method := range []string{
			"CacheService/Get", "CacheService/BatchGet", "CacheService/Watch", "ClusterService/WatchRing",
			"EntitlementService/Authorize", "EntitlementService/CheckCredits",
			"SessionService/Session", "SessionService/Read",
		} {
			all = append(all, way{protocol, "tenantry.v1." + method, func(s *site, tenant string) string {
				if err := s.procedure(method, tenant, option); err != nil {
					return connect.CodeOf(err).String()
				}
				return "ok"
			}})
		}
	}
	return all
}

// site is a node with both of its ports in a bubble, and a client that leaves after 20 s.
type site struct {
	*testing.T

	patience  context.Context //nolint:containedctx // of the client
	stop      context.CancelFunc
	transport *http.Transport
	redisPort *pipePort
	redis     net.Conn
	registry  *prometheus.Registry
	revoked   atomic.Bool
	refusals  atomic.Int64
}

func newSite(t *testing.T) *site {
	s := &site{T: t, registry: prometheus.NewRegistry(), redisPort: newPipePort()}
	node, port := rpctest.NewNode(t), newPipePort()
	routes, _ := rpc.NewRoutes([]rpc.Route{{Pattern: "/", Operation: "op"}})
	gateway := rpc.Gateway{Proxy: "envoy", TenantHeader: "Org", UserHeader: "User", Routes: routes}
	cfg := handlertest.Config(node, "n1")
	cfg.Node = siteNode{node}
	cfg.Registerer = s.registry
	cfg.Authenticate = s.authenticate
	cfg.Gateway = func() *rpc.Gateway { return &gateway }
	cfg.Limits.TenantRate = func(tenant string) (int, int) {
		return map[string]int{"greedy": 1}[tenant], 1
	}
	cfg.Limits.TenantRefused = func(string) { s.refusals.Add(1) }
	h := rpc.NewHandler(cfg)
	s.transport = &http.Transport{
		Protocols:   new(http.Protocols),
		DialContext: func(context.Context, string, string) (net.Conn, error) { return port.dial() },
	}
	s.transport.Protocols.SetUnencryptedHTTP2(true)
	serving, stop := context.WithCancel(t.Context())
	patience, leave := context.WithCancel(t.Context())
	s.stop, s.patience = stop, patience
	time.AfterFunc(20*time.Second, leave)
	var running sync.WaitGroup
	running.Go(func() { server.New(port, h, nil).Run(serving) })
	running.Go(func() { resp.New(s.redisPort, h.Redis(), nil).Run(serving) })
	t.Cleanup(func() { s.transport.CloseIdleConnections(); running.Wait() })
	return s
}

func (s *site) authenticate(_ context.Context, h http.Header) (*auth.Caller, error) {
	if s.revoked.Load() || h.Get("Authorization") != "Bearer token" {
		return nil, auth.ErrUnknown
	}
	tenants, err := auth.ParseTenants([]string{"t", "greedy", "down", "slow"})
	return &auth.Caller{Name: "app", Scope: auth.ScopeRead, Tenants: tenants}, err
}

// revoke removes the token, and waits until open connections must have noticed.
func (s *site) revoke() {
	s.revoked.Store(true)
	time.Sleep(10 * time.Second)
}

// stopSoon stops the node while the next call waits for the origin.
func (s *site) stopSoon() { time.AfterFunc(50*time.Millisecond, s.stop) }

// requests returns the counted requests of a method by their code.
func (s *site) requests(method string) map[string]int {
	counts := make(map[string]int)
	families, _ := s.registry.Gather()
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if n := int(m.GetCounter().GetValue()); f.GetName() == "tenantry_requests_total" && n > 0 &&
				m.GetLabel()[1].GetValue() == method {
				counts[m.GetLabel()[0].GetValue()] = n
			}
		}
	}
	return counts
}

// Do sends a request with the token.
func (s *site) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("Authorization", "Bearer token")
	res, err := s.transport.RoundTrip(r)
	if err == nil && strings.HasSuffix(r.URL.Path, "/Session") { // net/http waits for the request
		context.AfterFunc(r.Context(), func() { res.Body.Close() })
	}
	return res, err
}

func (s *site) procedure(method, tenant string, o connect.ClientOption) (err error) {
	ctx, url := s.patience, "http://node"
	entries := tenantryv1connect.NewCacheServiceClient(s, url, o)
	decisions := tenantryv1connect.NewEntitlementServiceClient(s, url, o)
	switch _, name, _ := strings.Cut(method, "/"); name {
	case "Get":
		_, err = entries.Get(ctx, &tenantryv1.GetRequest{Tenant: tenant, Kind: "role", Key: "rep"})
	case "BatchGet":
		_, err = entries.BatchGet(ctx, &tenantryv1.BatchGetRequest{
			Tenant: tenant, Items: []*tenantryv1.BatchGetItem{{Kind: "role", Key: "rep"}},
		})
	case "Authorize":
		_, err = decisions.Authorize(ctx,
			&tenantryv1.AuthorizeRequest{Tenant: tenant, Operation: "op", UserId: "ann"})
	case "CheckCredits":
		_, err = decisions.CheckCredits(ctx,
			&tenantryv1.CheckCreditsRequest{Tenant: tenant, Operation: "op", UserId: "ann"})
	case "Watch":
		err = untilEnd(entries.Watch(ctx, &tenantryv1.WatchRequest{Tenant: tenant}))
	case "Session":
		err = s.holdSession(o)
	case "Read":
		err = readInSession(ctx, s, url, tenant, "rep", o)
	case "WatchRing":
		err = untilEnd(tenantryv1connect.NewClusterServiceClient(s, url, o).WatchRing(ctx,
			&tenantryv1.WatchRingRequest{}))
	}
	return err
}

// holdSession keeps a copy until the session ends.
func (s *site) holdSession(o connect.ClientOption) error {
	stream, err := tenantryv1connect.NewSessionServiceClient(s, "http://node", o).Session(s.patience)
	if err != nil {
		return err
	}
	defer stream.CloseResponse()
	defer stream.CloseRequest()
	for stream.Send(readsOf("t", "rep")); err == nil; {
		_, err = stream.Receive()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// readInSession returns the error of a read, or of its session.
func readInSession(ctx context.Context, c connect.HTTPClient, url, tenant, role string,
	o ...connect.ClientOption) error {
	stream, err := tenantryv1connect.NewSessionServiceClient(c, url, o...).Session(ctx)
	if err != nil {
		return err
	}
	defer stream.CloseResponse()
	defer stream.CloseRequest()
	for stream.Send(readsOf(tenant, role)); ; {
		res, err := stream.Receive()
		if err != nil {
			return err
		}
		for _, e := range res.GetEvents() {
			var code connect.Code
			if code.UnmarshalText([]byte(e.GetResult().GetResult().GetError().GetCode())) == nil {
				return connect.NewError(code, nil)
			} else if e.GetResult() != nil {
				return nil
			}
		}
	}
}

func untilEnd[M any](stream *connect.ServerStreamForClient[M], err error) error {
	if err != nil {
		return err
	}
	defer stream.Close()
	for stream.Receive() {
	}
	return stream.Err()
}

// get sends a REST request. The last comment of an event stream has the reason of its error.
func (s *site) get(path, tenant string) string {
	req, _ := http.NewRequestWithContext(s.patience, http.MethodGet, "http://node"+path, nil)
	req.Header.Set("X-Tenant-Id", tenant)
	return s.outcome(req)
}

func (s *site) evaluate(path string) string {
	req, _ := http.NewRequestWithContext(s.patience, http.MethodPost, "http://node"+path,
		strings.NewReader(objectOf(subject("ann"), action("op"), lead)))
	return s.outcome(req)
}

// guard asks as a proxy does. The gateway has few statuses, so the reason tells the outcome.
func (s *site) guard(tenant string) string {
	req, _ := http.NewRequestWithContext(s.patience, http.MethodGet, "http://node/v1/gateway/", nil)
	req.Header = http.Header{"Tenantry-Token": {"token"}, "Org": {tenant}, "User": {"ann"}}
	res, err := s.transport.RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	return map[string]string{
		"403 operation_not_permitted": "ok", "403 invalid_argument": "invalid_argument",
		"401 proxy_token": "unauthenticated", "403 permission_denied": "permission_denied",
		"503 tenant_rate": "resource_exhausted", "503 unavailable": "unavailable",
	}[res.Status[:4]+res.Header.Get("Tenantry-Reasons")]
}

func (s *site) outcome(req *http.Request) string {
	res, err := s.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return strings.TrimPrefix(err.Error(), "context ")
	}
	if _, comment, ok := strings.Cut(string(body), "\n: "); ok {
		reason, _, _ := strings.Cut(comment, ":")
		return strings.ReplaceAll(reason, "tenant_rate", "resource_exhausted")
	}
	return map[int]string{
		200: "ok", 400: "invalid_argument", 401: "unauthenticated", 403: "permission_denied",
		429: "resource_exhausted", 503: "unavailable",
	}[res.StatusCode]
}

// command sends a command of the Redis protocol. It connects again if the node has hung up.
func (s *site) command(text string) string {
	send := func(text string) (reply string, err error) {
		fmt.Fprint(s.redis, text+"\r\n")
		return bufio.NewReader(s.redis).ReadString('\n') // takes the whole reply from the pipe
	}
	reply, err := "", io.EOF
	if s.redis != nil {
		reply, err = send(text)
	}
	if err != nil {
		if s.redis, err = s.redisPort.dial(); err != nil {
			return err.Error()
		}
		send("AUTH token")
		if reply, err = send(text); err != nil {
			return err.Error()
		}
	}
	if reply[0] != '-' {
		return "ok"
	}
	return map[string]string{
		"-ERR": "invalid_argument", "-NOAUTH": "unauthenticated", "-NOPERM": "permission_denied",
		"-THROTTLED": "resource_exhausted", "-TRYAGAIN": "unavailable",
	}[strings.Fields(reply)[0]]
}

// siteNode has every entry. The origin fails for the tenant "down", and is slow for "slow".
type siteNode struct{ *rpctest.Node }

func (siteNode) ReadCached(_, _, _ string, _ cache.ReadOptions) (cache.Answer, bool, error) {
	return cache.Answer{}, false, nil
}

func (siteNode) Read(ctx context.Context, tenant, _, _ string,
	_ cache.ReadOptions) (cache.Answer, error) {
	switch tenant {
	case "down":
		return cache.Answer{}, down
	case "slow":
		time.Sleep(100 * time.Millisecond)
	}
	return fresh(`{"status":"active","roles":[],"cost":1,"availableCredits":1}`), ctx.Err()
}

func (siteNode) Watch(ctx context.Context, tenant string, _ shard.WatchOptions,
	send func(*shard.Update) error) error {
	if tenant == "down" {
		return down
	}
	_ = send(&shard.Update{Proven: true})
	<-ctx.Done()
	return ctx.Err()
}

// pipePort is a listener in memory.
type pipePort struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newPipePort() *pipePort {
	return &pipePort{conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (p *pipePort) dial() (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case p.conns <- far:
		return near, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipePort) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipePort) Close() error   { p.once.Do(func() { close(p.closed) }); return nil }
func (p *pipePort) Addr() net.Addr { return &net.TCPAddr{} }
