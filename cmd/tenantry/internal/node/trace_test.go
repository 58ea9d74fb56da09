package node_test

import (
	"cmp"
	"compress/gzip"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	gocmp "github.com/google/go-cmp/cmp"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/traces"
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestOriginReadsKeepTrace sends requests with a traceparent over several protocols to a node that
// records no spans. The origin must receive it.
func TestOriginReadsKeepTrace(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient)
	parents := s.origin.recordParents()
	const get = "/tenantry.v1.CacheService/Get"
	for i, req := range []*http.Request{
		request(t, http.MethodGet, s.node.RPC()+"/api/users/user-1", ""),
		request(t, http.MethodGet, s.node.RPC()+"/api/history/user-1", ""),
		request(t, http.MethodPost, s.node.RPC()+get,
			`{"tenant":"123","kind":"hierarchy","key":"team-1"}`),
	} {
		id := fmt.Sprint("4bf92f3577b34da6a3ce929d0e0e473", i+1)
		parent := "00-" + id + "-00f067aa0ba902b7-01"
		req.Header.Set("Traceparent", parent)
		if a := s.do(req); a.status != http.StatusOK {
			t.Fatalf("%s: %d %s", req.URL, a.status, a.body)
		}
		if got := parents(id); got != parent {
			t.Errorf("%s: the origin got %v, want %s", req.URL.Path, got, parent)
		}
	}
}

func request(t *testing.T, method, at, body string) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+at, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Tenant-Id", "123")
	r.Header.Set("Content-Type", "application/json")
	return r
}

// recordParents returns a function that returns the origin's last traceparent of a trace.
func (r *recorder) recordParents() func(traceID string) string {
	var mu sync.Mutex
	last := make(map[string]string)
	inner := r.handler
	r.replace(func(w http.ResponseWriter, req *http.Request) {
		parent := req.Header.Get("Traceparent")
		if fields := strings.Split(parent, "-"); len(fields) > 1 {
			mu.Lock()
			last[fields[1]] = parent
			mu.Unlock()
		}
		inner.ServeHTTP(w, req)
	})
	return func(traceID string) string {
		mu.Lock()
		defer mu.Unlock()
		return last[traceID]
	}
}

// collector receives spans with OTLP, over HTTP and gRPC.
type collector struct {
	mu    sync.Mutex
	spans []collectedSpan
}

type collectedSpan struct {
	*tracepb.Span

	node string
}

// start returns the URL of the collector.
func (c *collector) start(t *testing.T) config.URL {
	const method = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
	mux := http.NewServeMux()
	mux.Handle(method, connect.NewUnaryHandlerSimple(method, c.export))
	mux.HandleFunc("POST /v1/traces", func(w http.ResponseWriter, r *http.Request) {
		data := new(tracepb.TracesData)
		unzipped, err := gzip.NewReader(r.Body)
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		body, err := io.ReadAll(unzipped)
		if err != nil || proto.Unmarshal(body, data) != nil ||
			r.Header.Get("Content-Type") != "application/x-protobuf" {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		_, _ = c.export(r.Context(), data)
	})
	server := httptest.NewUnstartedServer(mux)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	return config.URL(server.URL)
}

func (c *collector) export(_ context.Context, data *tracepb.TracesData) (*emptypb.Empty, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range data.GetResourceSpans() {
		node := ""
		for _, a := range resource.GetResource().GetAttributes() {
			if a.GetKey() == "service.instance.id" {
				node = a.GetValue().GetStringValue()
			}
		}
		for _, scope := range resource.GetScopeSpans() {
			for _, span := range scope.GetSpans() {
				c.spans = append(c.spans, collectedSpan{span, node})
			}
		}
	}
	return new(emptypb.Empty), nil
}

// tree returns the spans below a parent, in the order of their start, and the ID of the last one.
// Each line has the node, the name, and the attributes of the product.
func (c *collector) tree(traceID, parent string) (lines []string, last string) {
	c.mu.Lock()
	all := slices.Clone(c.spans)
	c.mu.Unlock()
	slices.SortFunc(all, func(a, b collectedSpan) int {
		return cmp.Compare(a.GetStartTimeUnixNano(), b.GetStartTimeUnixNano())
	})
	for _, s := range all {
		if hex.EncodeToString(s.GetTraceId()) != traceID ||
			hex.EncodeToString(s.GetParentSpanId()) != parent {
			continue
		}
		line := s.node + " " + s.GetName()
		for _, a := range s.GetAttributes() {
			if key, ok := strings.CutPrefix(a.GetKey(), "tenantry."); ok && key != "tenant" {
				line += " " + key + "=" + a.GetValue().GetStringValue()
			}
		}
		id := hex.EncodeToString(s.GetSpanId())
		below, lastBelow := c.tree(traceID, id)
		lines, last = append(lines, line), cmp.Or(lastBelow, id)
		for _, line := range below {
			lines = append(lines, "  "+line)
		}
	}
	return lines, last
}

// TestTraceAcrossNodes sends reads of a tenant to a node that does not own it. One trace leads from
// the application over both nodes to the origin. A caller that does not want a trace gets none,
// although the nodes record all other requests.
func TestTraceAcrossNodes(t *testing.T) {
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "20")
	t.Setenv("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
	redis := redistest.Start(t)
	for _, protocol := range []string{config.OTLPOverHTTP, config.OTLPOverGRPC} {
		t.Run(protocol, func(t *testing.T) {
			spans := new(collector)
			telemetry := config.Telemetry{
				OTLPEndpoint: spans.start(t), OTLPProtocol: protocol, TraceSampleRatio: 1,
			}
			s := newTracedPair(t, redis, telemetry)
			parent := s.origin.recordParents()
			application := newProvider(t, telemetry)
			c, err := client.New(client.Config{
				Nodes: []string{"http://" + s.node.RPC()}, TracerProvider: application,
			})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			tenant := s.foreignTenant(c)

			readUser := func(attempt int) (id, atOrigin string) {
				ctx, root := application.Tracer("test").Start(t.Context(), "work")
				defer root.End()
				if _, err := c.Get(ctx, tenant, "user", fmt.Sprint("user-", attempt%20+1)); err != nil {
					t.Fatal(err)
				}
				id = root.SpanContext().TraceID().String()
				return id, parent(id)
			}
			s.expectTrace(spans, "", readUser,
				"application work",
				"  application tenantry.v1.CacheService/Get",
				"    n1 tenantry.v1.CacheService/Get kind=user freshness=fresh source=origin",
				"      n1 tenantry.v1.PeerService/Get peer=n2",
				"        n2 tenantry.v1.PeerService/Get kind=user deferred=",
				"        n2 tenantry.v1.PeerService/Get kind=user freshness=fresh source=origin",
				"          n2 GET user kind=user")

			const caller = "00f067aa0ba902b7"
			get := func(path, id, flags string) {
				req := request(t, http.MethodGet, s.node.RPC()+path, "")
				req.Header.Set("X-Tenant-Id", tenant)
				req.Header.Set("Traceparent", "00-"+id+"-"+caller+"-"+flags)
				if a := s.do(req); a.status != http.StatusOK {
					t.Fatalf("%s: %+v", path, a)
				}
			}
			unwanted := strings.Repeat("a", 32)
			get("/api/hierarchy/team-1", unwanted, "00")
			if p := parent(unwanted); !strings.HasSuffix(p, "-00") {
				t.Errorf("the origin got %s for a trace that nobody records", p)
			}
			readHistory := func(attempt int) (id, atOrigin string) {
				id = fmt.Sprintf("b%031d", attempt)
				get("/api/history/user-1", id, "01")
				return id, parent(id)
			}
			s.expectTrace(spans, caller, readHistory,
				"n1 /api/history/{path...}", "  n1 GET history kind=history")
			if lines, _ := spans.tree(unwanted, caller); len(lines) > 0 {
				t.Errorf("recorded without the caller's consent: %v", lines)
			}
		})
	}
}

// newProvider returns a provider that works as in a node.
func newProvider(t *testing.T, telemetry config.Telemetry) *traces.Provider {
	t.Helper()
	p, err := traces.New(&telemetry, "application", "", slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	started := make(chan struct{})
	go func() { close(started); ended <- p.Run(ctx) }()
	<-started
	t.Cleanup(func() { cancel(); <-ended })
	return p
}

// newTracedPair starts two nodes that share the tenants. The stack's node is n1.
func newTracedPair(t *testing.T, redis *redistest.Server, telemetry config.Telemetry) *stack {
	t.Helper()
	s := &stack{
		T: t, redis: redis, origin: &recorder{}, logs: new(node.LogBuffer),
		client: &http.Client{Transport: &http.Transport{}},
	}
	s.origin.handler = samplewrapper.New(samplewrapper.Config{Tenants: 20})
	origin := httptest.NewServer(s.origin)
	t.Cleanup(origin.Close)
	var seed config.Address
	for _, name := range []string{"n2", "n1"} {
		cfg := localConfig(name, redis.Addr(), origin.URL, patientReads)
		cfg.Listen.Gossip = config.Address(net.JoinHostPort("127.0.0.1", redistest.FreePort(t)))
		cfg.Cluster.Expect, cfg.Cluster.DrainLinger, cfg.Ring.Replicas = 2, 0, 1
		cfg.Telemetry = telemetry
		if seed != "" {
			cfg.Cluster.Join = []config.Address{seed}
		}
		seed = cfg.Listen.Gossip
		var err error
		s.node, err = node.New(cfg, "test", s.logs.Logger(), node.Environment{})
		if err != nil {
			t.Fatal(err)
		}
		s.run()
	}
	s.until("both nodes are in the ring",
		func() bool { return s.ready() && s.node.RingMembers() == 2 })
	return s
}

// foreignTenant returns a tenant that only the other node owns.
func (s *stack) foreignTenant(c *client.Client) (tenant string) {
	s.Helper()
	s.until("a tenant of the other node answers", func() bool {
		for i := range 20 {
			tenant = fmt.Sprintf("tenant-%04d", i+1)
			entry, err := c.Get(s.Context(), tenant, "credit-config", "crm.leads.create")
			if err == nil && entry.Freshness.GetNode() == "n2" {
				return true
			}
		}
		return false
	})
	return tenant
}

// expectTrace calls read, and waits for its trace below a parent. The origin must have got the last
// span. On a busy machine, a read may be repeated or pass by a slow owner, which gives other spans.
// So there is a new attempt every few seconds.
func (s *stack) expectTrace(c *collector, parent string,
	read func(attempt int) (id, atOrigin string), want ...string) {
	s.Helper()
	var id, atOrigin, diff string
	defer func() {
		if diff != "" {
			s.Errorf("trace, and traceparent at the origin (-want +got):\n%s", diff)
		}
	}()
	attempts, next := 0, time.Time{}
	s.until("the collector has the trace", func() bool {
		if time.Now().After(next) {
			id, atOrigin = read(attempts)
			attempts, next = attempts+1, time.Now().Add(3*time.Second)
		}
		got, last := c.tree(id, parent)
		diff = gocmp.Diff(want, got) + gocmp.Diff("00-"+id+"-"+last+"-01", atOrigin)
		return diff == ""
	})
}

// TestFrozenCollector records more requests than may wait for a collector that never answers. The
// node drops some spans, and neither its answers nor its end wait.
func TestFrozenCollector(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0") // nobody accepts
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	redis := redistest.Start(t)
	var stopping time.Time
	t.Run("node", func(t *testing.T) {
		s := newStack(t, redis, patient, func(cfg *config.Config) {
			cfg.Telemetry.OTLPEndpoint = config.URL("http://" + l.Addr().String())
			cfg.Telemetry.TraceSampleRatio = 1
		})
		s.activate("123")
		const dropped = `tenantry_trace_spans_total{outcome="dropped"}`
		s.until("spans are dropped", func() bool {
			for range 200 {
				s.expectCost("2.5", "fresh")
			}
			return s.metric(dropped) != "0"
		})
		stopping = time.Now()
	})
	if took := time.Since(stopping); took > 9*time.Second { // one batch would take 10 s
		t.Errorf("the node ended after %v", took)
	}
}

// TestExemplars reads the metrics in the format of OpenMetrics.
func TestExemplars(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient)
	id := strings.Repeat("c", 32)
	for flags, kind := range map[string]string{"00": "users", "01": "hierarchy"} {
		req := request(t, http.MethodGet, s.node.RPC()+"/api/"+kind+"/x-1", "")
		req.Header.Set("Traceparent", "00-"+id+"-00f067aa0ba902b7-"+flags)
		s.do(req)
	}
	req := request(t, http.MethodGet, s.node.Admin()+"/metrics", "")
	req.Header.Set("Accept", "application/openmetrics-text")
	page := s.do(req).body
	for series, want := range map[string]int{
		`tenantry_request_seconds_bucket{method="/api/hierarchy/{entityId}"`: 1,
		`tenantry_request_seconds_bucket{method="/api/users/{userId}"`:       0,
		`tenantry_origin_seconds_bucket{`:                                    1,
	} {
		got := 0
		for line := range strings.Lines(page) {
			if strings.HasPrefix(line, series) && strings.Contains(line, `# {trace_id="`+id+`"}`) {
				got++
			}
		}
		if got != want {
			t.Errorf("%s has %d exemplars, want %d", series, got, want)
		}
	}
}
