package node_test

import (
	"context"
	"encoding/json"
	"io"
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
	"github.com/tenantry/tenantry/rpc/client"
	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// stack is a node with a real Redis and a sample origin.
type stack struct {
	*testing.T

	redis     *redistest.Server
	origin    *recorder
	node      *node.Node
	logs      *node.LogBuffer
	publisher *subscriber.Publisher // of the origin
	client    *http.Client
}

// newStack starts a stack. Redis need not run yet.
func newStack(t *testing.T, redis *redistest.Server, options ...node.Option) *stack {
	t.Helper()
	s := &stack{
		T: t, redis: redis, origin: &recorder{}, logs: &node.LogBuffer{},
		client: &http.Client{Transport: &http.Transport{}},
	}
	var err error
	s.publisher, err = subscriber.NewPublisher(subscriber.Config{Addresses: []string{redis.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.publisher.Close() })
	s.origin.handler = samplewrapper.New(samplewrapper.Config{
		Tenants: 3, Publisher: publisher{s.publisher},
	})
	server := httptest.NewServer(s.origin)
	t.Cleanup(server.Close)

	cfg := localConfig("test-node", redis.Addr(), server.URL, options...)
	s.node, err = node.New(cfg, "test", s.logs.Logger(), node.Environment{})
	if err != nil {
		t.Fatal(err)
	}
	s.run()
	return s
}

// localConfig returns the default configuration of a node on free ports of the loopback interface.
func localConfig(name, redis, origin string, options ...node.Option) *config.Config {
	cfg := config.Default()
	cfg.Node.Name = name
	cfg.Listen = config.Listen{RPC: "127.0.0.1:0", Admin: "127.0.0.1:0", Gossip: "127.0.0.1:0"}
	cfg.Redis.Addresses = []config.RedisAddress{config.RedisAddress(redis)}
	cfg.Origin.URL = config.URL(origin)
	for _, option := range options {
		option(cfg)
	}
	return cfg
}

// patient keeps a busy machine from failing a read, and its late heartbeats from raising doubts.
func patient(cfg *config.Config) {
	patientReads(cfg)
	cfg.Coherence.ProofTTL, cfg.Coherence.Bound = time.Minute, 2*time.Minute
}

func patientReads(cfg *config.Config) { cfg.Origin.Timeout = time.Minute }

// withoutRereads is for tests that count the requests to the origin, or publish an event that the
// origin never shows.
func withoutRereads(cfg *config.Config) {
	node.WithoutAudits(cfg)
	cfg.Origin.MaxLag = 0
}

func (s *stack) run() {
	ctx, cancel := context.WithCancel(context.Background())
	ended, n := make(chan error, 1), s.node
	go func() { ended <- n.Run(ctx) }()
	s.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			s.Errorf("the node ended with %v", err)
		}
		s.client.CloseIdleConnections()
	})
}

// newClient returns a client of the node at a URL.
func newClient(tb testing.TB, url string) *client.Client {
	tb.Helper()
	c, err := client.New(client.Config{Nodes: []string{url}})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(c.Close)
	return c
}

type publisher struct{ *subscriber.Publisher }

func (p publisher) Publish(ctx context.Context, tenant, topic string, payload []byte) error {
	_, err := p.Publisher.Publish(ctx, tenant, topic, payload)
	return err
}

// answer is the response to a REST request.
type answer struct {
	status    int
	body      string
	freshness string
	header    http.Header
}

func (s *stack) get(path, tenant string) answer {
	s.Helper()
	return s.getURL("http://"+s.node.RPC()+path, tenant)
}

func (s *stack) getURL(url, tenant string) answer {
	s.Helper()
	req, err := http.NewRequestWithContext(s.Context(), http.MethodGet, url, nil)
	if err != nil {
		s.Fatal(err)
	}
	if tenant != "" {
		req.Header.Set("X-Tenant-Id", tenant)
	}
	return s.do(req)
}

func (s *stack) do(req *http.Request) answer {
	s.Helper()
	res, err := s.client.Do(req)
	if err != nil {
		s.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		s.Fatal(err)
	}
	return answer{res.StatusCode, string(body), res.Header.Get("Tenantry-Freshness"), res.Header}
}

const creditPath = "/api/credits/check/crm.leads.create"

// cost reads the cost of crm.leads.create for tenant 123.
func (s *stack) cost() (cost, freshness string) {
	s.Helper()
	a := s.get(creditPath, "123")
	var credits struct{ CreditCost json.Number }
	if err := json.Unmarshal([]byte(a.body), &credits); err != nil {
		s.Fatalf("%d %s: %v", a.status, a.body, err)
	}
	return credits.CreditCost.String(), a.freshness
}

func (s *stack) expectCost(cost, freshness string) {
	s.Helper()
	if c, f := s.cost(); c != cost || f != freshness {
		s.Errorf("the cost is %s and %s, want %s and %s", c, f, cost, freshness)
	}
}

// until waits for a condition for at most a minute. Its pauses grow, because a scrape is expensive.
func (s *stack) until(what string, condition func() bool) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	for pause := 10 * time.Millisecond; !condition(); pause = min(pause*9/8, 100*time.Millisecond) {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			s.Fatalf("timed out waiting until %s\n%s", what, s.logs)
		}
	}
}

func (s *stack) ready() bool {
	ready, degraded := s.readiness()
	return ready && len(degraded) == 0
}

// readiness leaves out a lack of CPU time, because the node shares its process with other tests.
func (s *stack) readiness() (ready bool, degraded []string) {
	ready, _, all := s.node.Readiness()
	for _, text := range all {
		if !strings.HasPrefix(text, "this node lacks CPU time") {
			degraded = append(degraded, text)
		}
	}
	return ready, degraded
}

// activate reads an entry of a tenant, and waits until the tenant is live and the node ready.
func (s *stack) activate(tenant string) {
	s.Helper()
	s.get("/v1/tenants/"+tenant+"/entries/credit-config/crm.leads.create", "")
	s.until("tenant "+tenant+" is live", func() bool {
		return s.ready() && s.node.TenantState(tenant) == "live"
	})
}

func (s *stack) metrics() string {
	s.Helper()
	return s.getURL("http://"+s.node.Admin()+"/metrics", "").body
}

// metric returns the value of a series, or "0" without one.
func (s *stack) metric(series string) string {
	s.Helper()
	for line := range strings.Lines(s.metrics()) {
		if value, ok := strings.CutPrefix(line, series+" "); ok {
			return strings.TrimSpace(value)
		}
	}
	return "0"
}

func (s *stack) publishEvent(channel, payload string) {
	s.Helper()
	if err := s.redis.Client().Publish(s.Context(), channel, payload).Err(); err != nil {
		s.Fatal(err)
	}
}

// recorder is an origin that records its requests and can block some.
type recorder struct {
	mu       sync.Mutex
	handler  http.Handler
	requests []originRequest
	gate     *gate
}

type originRequest struct {
	uri, etag string // uri as it was sent
	at        time.Time
}

func (r *recorder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.mu.Lock()
	r.requests = append(r.requests, originRequest{
		req.RequestURI, req.Header.Get("If-None-Match"), time.Now(),
	})
	handler, g := r.handler, r.gate
	r.mu.Unlock()
	if g != nil && strings.HasPrefix(req.RequestURI, g.prefix) {
		g.waiting.Add(1)
		select {
		case <-g.opened:
		case <-req.Context().Done():
		}
	}
	handler.ServeHTTP(w, req)
}

// gate blocks the requests whose URI begins with a prefix.
type gate struct {
	prefix  string
	opened  chan struct{}
	open    func()
	waiting atomic.Int64 // requests that have arrived
}

// block blocks requests until the gate is opened.
func (r *recorder) block(prefix string) *gate {
	g := &gate{prefix: prefix, opened: make(chan struct{})}
	g.open = sync.OnceFunc(func() { close(g.opened) })
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gate = g
	return g
}

func (r *recorder) replace(h http.HandlerFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.handler = h
}

func (r *recorder) all() []originRequest {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]originRequest(nil), r.requests...)
}

func (r *recorder) count(uri string) (n int) {
	for _, request := range r.all() {
		if request.uri == uri {
			n++
		}
	}
	return n
}

// last returns the last request for a URI.
func (r *recorder) last(uri string) (last originRequest) {
	for _, request := range r.all() {
		if request.uri == uri {
			last = request
		}
	}
	return last
}
