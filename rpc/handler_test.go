package rpc_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpcreflect"
	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/tenantry/tenantry/cache/faults"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc"
	"github.com/tenantry/tenantry/rpc/auth"
	"github.com/tenantry/tenantry/rpc/handlertest"
	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/rpctest"
)

func refuse(context.Context, http.Header) (*auth.Caller, error) { return nil, errors.New("secret") }

func scopeless(context.Context, http.Header) (*auth.Caller, error) {
	return &auth.Caller{Name: "x", Tenants: auth.AllTenants()}, nil
}

func patterns(all ...string) auth.Tenants {
	tenants, err := auth.ParseTenants(all)
	if err != nil {
		panic(err)
	}
	return tenants
}

func only(tenants ...string) auth.Authenticate {
	return func(context.Context, http.Header) (*auth.Caller, error) {
		return &auth.Caller{Name: "x", Tenants: patterns(tenants...), Scope: auth.ScopeRead}, nil
	}
}

func TestCallsNeedAuthorization(t *testing.T) {
	for name, test := range map[string]struct {
		authenticate auth.Authenticate
		code         connect.Code
	}{
		"no authentication": {nil, connect.CodeUnauthenticated},
		"refused":           {refuse, connect.CodeUnauthenticated},
		"other tenant":      {only("a"), connect.CodePermissionDenied},
		"scope":             {scopeless, connect.CodePermissionDenied},
	} {
		t.Run(name, func(t *testing.T) {
			h := serve(t, func(c *rpc.Config) { c.Authenticate = test.authenticate })
			everyProtocol(t, h, func(t *testing.T, c tenantryv1connect.CacheServiceClient,
				e tenantryv1connect.EntitlementServiceClient) {
				_, err := c.Get(t.Context(), &tenantryv1.GetRequest{Tenant: "b", Kind: "user", Key: "u"})
				wantCode(t, err, test.code, "")
				_, err = c.BatchGet(t.Context(), &tenantryv1.BatchGetRequest{Tenant: "b"})
				wantCode(t, err, test.code, "")
				_, err = e.CheckCredits(t.Context(), &tenantryv1.CheckCreditsRequest{
					Tenant: "b", Operation: "o",
				})
				wantCode(t, err, test.code, "")
			})
			if reads := h.node.Reads(); len(reads) != 0 {
				t.Errorf("read %v", reads)
			}
		})
	}
}

func TestPanicIsInternalError(t *testing.T) {
	h := serve(t, nil)
	h.node.Wait = func(context.Context, rpctest.Entry) { panic("secret") }
	everyProtocol(t, h, func(t *testing.T, c tenantryv1connect.CacheServiceClient,
		_ tenantryv1connect.EntitlementServiceClient) {
		_, err := c.Get(t.Context(), &tenantryv1.GetRequest{Tenant: "t", Kind: "user", Key: "u"})
		wantCode(t, err, connect.CodeInternal, "internal error")
		res, err := c.BatchGet(t.Context(), &tenantryv1.BatchGetRequest{
			Tenant: "t", Items: []*tenantryv1.BatchGetItem{{Kind: "user", Key: "u"}},
		})
		if err != nil || res.GetResults()[0].GetError().GetCode() != "internal" {
			t.Errorf("batch: %v, %v", res, err)
		}
	})
	res, body := h.get(t, "/v1/tenants/t/entries/user/u")
	if res.StatusCode != http.StatusInternalServerError ||
		strings.Contains(body, "secret") {
		t.Errorf("REST: %d %s", res.StatusCode, body)
	}
}

func TestDeadlineExceeded(t *testing.T) {
	h := serve(t, nil)
	h.node.Wait = func(ctx context.Context, _ rpctest.Entry) { <-ctx.Done() }
	everyProtocol(t, h, func(t *testing.T, c tenantryv1connect.CacheServiceClient,
		_ tenantryv1connect.EntitlementServiceClient) {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := c.Get(ctx, &tenantryv1.GetRequest{Tenant: "t", Kind: "user", Key: "u"})
		wantCode(t, err, connect.CodeDeadlineExceeded, "")
	})
}

func healthClient(c connect.HTTPClient, url string, options ...connect.ClientOption,
) *connect.Client[healthv1.HealthCheckRequest, healthv1.HealthCheckResponse] {
	return connect.NewClient[healthv1.HealthCheckRequest, healthv1.HealthCheckResponse](c, url,
		options...)
}

func TestHealth(t *testing.T) {
	h := serve(t, nil)
	for _, w := range protocols() {
		c := healthClient(w.http(t), h.url+healthv1.Health_Check_FullMethodName, w.options...)
		check := func(service string) (healthv1.HealthCheckResponse_ServingStatus, error) {
			res, err := c.CallUnary(t.Context(),
				connect.NewRequest(&healthv1.HealthCheckRequest{Service: service}))
			if err != nil {
				return healthv1.HealthCheckResponse_UNKNOWN, err
			}
			return res.Msg.GetStatus(), nil
		}
		h.node.SetReadiness(nil, nil)
		for _, service := range []string{"", "tenantry.v1.CacheService"} {
			if status, err := check(service); status != healthv1.HealthCheckResponse_SERVING {
				t.Errorf("%s %q: %v, %v", w.name, service, status, err)
			}
		}
		_, err := check("x")
		wantCode(t, err, connect.CodeNotFound, "service")
		h.node.SetReadiness([]string{"bus"}, nil)
		if status, err := check(""); status != healthv1.HealthCheckResponse_NOT_SERVING {
			t.Errorf("%s not ready: %v, %v", w.name, status, err)
		}
	}
}

func TestStopEndsStreams(t *testing.T) {
	h := serve(t, nil)
	c := healthClient(h2c(t), h.url+healthv1.Health_Watch_FullMethodName, connect.WithGRPC())
	stream, err := c.CallServerStream(t.Context(), connect.NewRequest(&healthv1.HealthCheckRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	if !stream.Receive() || stream.Msg().GetStatus() != healthv1.HealthCheckResponse_SERVING {
		t.Fatalf("got %v, %v", stream.Msg(), stream.Err())
	}
	start := time.Now()
	h.stop()
	if took := time.Since(start); took >= stopTimeout {
		t.Errorf("stopping took %v", took)
	}
	if stream.Receive() {
		t.Error("received more")
	}
	_ = stream.Close()
}

func TestMetrics(t *testing.T) {
	h := serve(t, nil)
	h.node.Set("t", "user", "u", fresh("{}"))
	c := tenantryv1connect.NewCacheServiceClient(h1(t), h.url)
	_, _ = c.Get(t.Context(), &tenantryv1.GetRequest{Tenant: "t", Kind: "user", Key: "u"})
	_, _ = c.Get(t.Context(), &tenantryv1.GetRequest{Tenant: "t", Kind: "user", Key: "none"})
	h.get(t, "/v1/tenants/t/entries/user/u")
	h.get(t, "/nonsense")
	count, err := testutil.GatherAndCount(h.registry, "tenantry_request_seconds")
	if err != nil || count == 0 {
		t.Error(count, err)
	}
	families, err := h.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := make(map[string]float64)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if v := m.GetCounter().GetValue(); v > 0 {
				got[m.GetLabel()[1].GetValue()+" "+m.GetLabel()[0].GetValue()] = v
			}
		}
	}
	want := map[string]float64{
		"tenantry.v1.CacheService/Get ok": 1, "tenantry.v1.CacheService/Get not_found": 1,
		"/v1/tenants/{tenant}/entries/{kind}/{key} ok": 1, "memory fresh": 2, "origin fresh": 1,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestStopWaitsForActiveCalls(t *testing.T) {
	h := serve(t, nil)
	h.node.Set("t", "user", "u", fresh("{}"))
	begun, release := make(chan struct{}), make(chan struct{})
	h.node.Wait = func(context.Context, rpctest.Entry) { close(begun); <-release }
	status := make(chan int)
	go func() {
		res, _ := h.get(t, "/v1/tenants/t/entries/user/u")
		status <- res.StatusCode
	}()
	<-begun
	time.AfterFunc(50*time.Millisecond, func() { close(release) })
	h.stop()
	if got := <-status; got != 200 {
		t.Errorf("got %d", got)
	}
}

func TestReflection(t *testing.T) {
	h := serve(t, nil)
	stream := grpcreflect.NewClient(h2c(t), h.url, connect.WithGRPC()).NewStream(t.Context())
	names, err := stream.ListServices()
	if err != nil {
		t.Fatal(err)
	}
	got := make([]string, 0, len(names))
	for _, n := range names {
		got = append(got, string(n))
	}
	slices.Sort(got)
	want := []string{
		"grpc.health.v1.Health", "tenantry.v1.AuditService", "tenantry.v1.CacheService",
		"tenantry.v1.ClusterService", "tenantry.v1.DecisionService",
		"tenantry.v1.EntitlementService", "tenantry.v1.KeyService", "tenantry.v1.SessionService",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	_, _ = stream.Close()
}

// The bomb has 16 MiB of zeros in 16 KiB.
func TestRequestSizeIsLimited(t *testing.T) {
	h := serve(t, nil)
	var bomb bytes.Buffer
	z := gzip.NewWriter(&bomb)
	_, _ = z.Write(make([]byte, 16<<20))
	_ = z.Close()
	for name, test := range map[string]struct {
		body     io.Reader
		encoding string
	}{
		"large": {bytes.NewReader(make([]byte, 3<<20)), ""},
		"bomb":  {&bomb, "gzip"},
		"text":  {strings.NewReader("not gzip"), "gzip"},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, h.url+
			"/tenantry.v1.CacheService/Get", test.body)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/proto")
		if test.encoding != "" {
			req.Header.Set("Content-Encoding", test.encoding)
		}
		res, err := h1(t).Do(req)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusBadRequest && res.StatusCode != http.StatusTooManyRequests {
			t.Errorf("%s: got %d", name, res.StatusCode)
		}
	}
}

func TestOnlyLargeResponsesAreCompressed(t *testing.T) {
	h := serve(t, nil)
	h.node.Set("t", "user", "small", fresh(`"`+strings.Repeat("x", 1000)+`"`))
	h.node.Set("t", "user", "large", fresh(`"`+strings.Repeat("x", 8000)+`"`))
	for key, want := range map[string]string{"small": "", "large": "gzip"} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, h.url+
			"/tenantry.v1.CacheService/Get",
			strings.NewReader(`{"tenant":"t","kind":"user","key":"`+key+`"}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Accept-Encoding", "gzip")
		res, err := h1(t).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		if got := res.Header.Get("Content-Encoding"); got != want || res.StatusCode != http.StatusOK {
			t.Errorf("%s: %d %q", key, res.StatusCode, got)
		}
	}
}

func TestConnectJSONShape(t *testing.T) {
	h := serve(t, nil)
	h.node.Set("t", "user", "u", fresh(`{}`))
	res, err := h1(t).Post(h.url+"/tenantry.v1.CacheService/Get", "application/json",
		strings.NewReader(`{"tenant":"t","kind":"user","key":"u"}`))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	var got struct {
		Value     []byte
		Freshness struct{ State, Source, Age, AsOf, Version, Token, Node, Epoch string }
	}
	if err := json.NewDecoder(res.Body).Decode(&got); err != nil {
		t.Fatal(err)
	}
	f := got.Freshness
	if string(got.Value) != "{}" || f.State != "FRESH" || f.Source != "MEMORY" ||
		f.Age != "1.500s" || f.Version != "7" || f.Node != "n1" || f.Epoch != "42" ||
		f.Token == "" || f.AsOf == "" {
		t.Errorf("got %+v", got)
	}
}

func TestAdmin(t *testing.T) {
	node := rpctest.NewNode(t)
	reg := prometheus.NewRegistry()
	services := handlertest.Config(node, "n1")
	services.Registerer = reg
	rpc.NewHandler(services)
	cfg := handlertest.AdminConfig(node)
	cfg.RPCAddress = "127.0.0.1:7070"
	cfg.OperatorMetrics = reg
	cfg.Recognize = refuse
	admin := httptest.NewServer(rpc.NewAdmin(cfg))
	defer admin.Close()
	get := func(path string) (int, string) {
		res, err := admin.Client().Get(admin.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		return res.StatusCode, string(body)
	}
	for _, test := range []struct {
		reasons, degraded []string
		status            int
		body              string
	}{
		{nil, nil, 200, `{"ready":true,"reasons":[],"degraded":[]}`},
		{nil, []string{"the bus is not live"}, 200,
			`{"ready":true,"reasons":[],"degraded":["the bus is not live"]}`},
		{[]string{"the bus has not been live yet"}, nil, 503,
			`{"ready":false,"reasons":["the bus has not been live yet"],"degraded":[]}`},
	} {
		node.SetReadiness(test.reasons, test.degraded)
		if status, body := get("/readyz"); status != test.status || body != test.body {
			t.Errorf("readyz: got %d %s", status, body)
		}
		for path, want := range map[string]int{"/readyz": test.status, "/healthz": 200} {
			res, _ := (&harness{url: admin.URL}).send(t, admin.Client(), http.MethodOptions, path)
			if res.StatusCode != want {
				t.Errorf("OPTIONS %s: got %d", path, res.StatusCode)
			}
		}
		if status, _ := get("/healthz"); status != 200 {
			t.Errorf("healthz: got %d", status)
		}
	}
	if status, body := get("/metrics"); status != 200 ||
		!strings.Contains(body, "tenantry_requests_total") {
		t.Errorf("metrics: got %d %s", status, body)
	}
	for _, path := range []string{"/nonsense", "/debug/pprof/"} {
		if status, _ := get(path); status != 404 {
			t.Errorf("%s: got %d", path, status)
		}
	}
}

func TestAdminNeedsToken(t *testing.T) {
	callers := map[string]*auth.Caller{
		"":         nil,
		"reader":   {Tenants: patterns("a"), Scope: auth.ScopeRead},
		"admin":    {Tenants: patterns("a*"), Scope: auth.ScopeRead | auth.ScopeAdmin},
		"every":    {Tenants: patterns("*"), Scope: auth.ScopeRead},
		"operator": {Tenants: patterns("*"), Scope: auth.ScopeRead | auth.ScopeAdmin},
	}
	authenticate := func(_ context.Context, header http.Header) (*auth.Caller, error) {
		if c := callers[header.Get("Authorization")]; c != nil {
			return c, nil
		}
		return nil, auth.ErrMissing
	}
	latest := faults.New()
	latest.Failed(faults.Fault{Tenant: "a-customer"})
	cfg := handlertest.AdminConfig(rpctest.NewNode(t))
	cfg.Faults = latest
	cfg.Pprof = true
	cfg.Authenticate = authenticate
	cfg.Recognize = authenticate
	h := rpc.NewAdmin(cfg)
	for path, want := range map[string]map[string]int{
		"/healthz": {"": 200, "reader": 200},
		"/readyz":  {"": 200, "reader": 200, "admin": 200, "every": 200, "operator": 200},
		"/metrics": {"": 401, "reader": 200, "admin": 200, "operator": 200},
		"/debug/pprof/goroutine?debug=1": {
			"": 401, "reader": 403, "admin": 403, "every": 403, "operator": 200,
		},
		"/debug/pprof/cmdline": {"": 401, "admin": 403, "operator": 200},
	} {
		for caller, status := range want {
			req := httptest.NewRequest(http.MethodGet, path, nil)
			req.Header.Set("Authorization", caller)
			res := httptest.NewRecorder()
			h.ServeHTTP(res, req)
			challenge := res.Header().Get("WWW-Authenticate")
			if res.Code != status || (challenge == "Bearer") != (status == 401) {
				t.Errorf("%s as %q: got %d %q", path, caller, res.Code, challenge)
			}
			shown := strings.Contains(res.Body.String(), "a-customer")
			if shown != (path == "/readyz" && caller == "operator") {
				t.Errorf("%s as %q: got %s", path, caller, res.Body)
			}
		}
	}
}

// TestAdminServesConsole gets the page, and calls services as the page does.
func TestAdminServesConsole(t *testing.T) {
	node := rpctest.NewNode(t)
	refused := ""
	services := handlertest.Config(node, "n1")
	services.Cluster.Secret = "between nodes"
	services.CORSOrigins = []string{"*"}
	cfg := handlertest.AdminConfig(node)
	cfg.Services = rpc.NewHandler(services)
	cfg.RefuseServices = func(*http.Request) string { return refused }
	h := rpc.NewAdmin(cfg)
	send := func(method, path string, header ...string) *httptest.ResponseRecorder {
		req := httptest.NewRequest(method, path, strings.NewReader("{}"))
		req.Header.Set("Content-Type", "application/json")
		for i := 0; i < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		res := httptest.NewRecorder()
		h.ServeHTTP(res, req)
		return res
	}
	for _, path := range []string{"/", "/assets/console.js", "/assets/index.css"} {
		res := send("GET", path, "Accept-Encoding", "gzip")
		policy := res.Header().Get("Content-Security-Policy")
		if res.Code != 200 || !strings.HasPrefix(policy, "default-src 'self'; ") ||
			strings.Contains(policy, "unsafe") || res.Header().Get("Content-Encoding") != "gzip" {
			t.Errorf("%s: %d %v", path, res.Code, res.Header())
		}
		if again := send("GET", path, "Accept-Encoding", "gzip", "If-None-Match",
			res.Header().Get("ETag")); again.Code != 304 {
			t.Errorf("%s again: %d", path, again.Code)
		}
	}
	const list = "/tenantry.v1.ClusterService/ListMembers"
	for _, test := range []struct {
		method, path string
		header       []string
		status       int
	}{
		{"POST", list, nil, 200},
		{"POST", "/tenantry.v1.PeerService/Activity", []string{peers.SecretHeader, "between nodes"}, 404},
		{"POST", list, []string{peers.SecretHeader, "wrong"}, 200}, // the header does not count
		{"OPTIONS", list,
			[]string{"Origin", "https://a.example", "Access-Control-Request-Method", "POST"},
			405},
		{"GET", "/assets/", nil, 404}, {"GET", "/assets/none", nil, 404},
		{"GET", "/index.html", nil, 404},
	} {
		res := send(test.method, test.path, test.header...)
		if res.Code != test.status || res.Header().Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s %s: got %d %s, want %d", test.method, test.path, res.Code, res.Body, test.status)
		}
	}
	res := send("POST", list, "Origin", "https://a.example")
	if allowed := res.Header().Get("Access-Control-Allow-Origin"); allowed != "" {
		t.Errorf("other pages may read the response: %q", allowed)
	}
	refused = "because"
	if res := send("POST", list); res.Code != 403 || !strings.Contains(res.Body.String(), "because") {
		t.Errorf("got %d %s", res.Code, res.Body)
	}
}
