package node

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const crmLive = "kinds: {preset: crm-live}\n"

// hotCluster has three nodes. The front node gets the questions, and is no owner.
type hotCluster struct {
	*testCluster

	service              *crmService
	front, owner, second *testNode
	tenant               string
}

// withHotCluster runs a test with a loaded tenant that is not hot yet.
func withHotCluster(t *testing.T, file string, users int, test func(h *hotCluster)) {
	t.Helper()
	withCRM(t, 3, file, func(c *testCluster, s *crmService) {
		h := &hotCluster{
			testCluster: c, service: s, front: c.nodes[0], owner: c.nodes[1], second: c.nodes[2],
		}
		h.tenant = tenantOf(h.owner, h.second)
		s.warmUp(c, users, h.tenant)
		test(h)
	})
}

// foreignTenants returns the names of some tenants that the front node does not own.
func (h *hotCluster) foreignTenants(n int) (names []string) {
	for i := 0; len(names) < n; i++ {
		if name := fmt.Sprint("other", i); !h.front.shard.Owns(name) {
			names = append(names, name)
		}
	}
	return names
}

// reply is a response of the front node.
type reply struct {
	status int
	header http.Header
	body   string
}

func (r reply) isYes() bool { return strings.Contains(r.body, `"allowed":true`) }

// send calls the front node without a library, which would go to the owner. A body makes it a POST.
// The headers are pairs of a name and a value.
func (h *hotCluster) send(tenant, path, body string, headers ...string) reply {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	url := "http://" + h.front.RPC() + path
	req, _ := http.NewRequestWithContext(h.Context(), method, url, strings.NewReader(body))
	req.Header.Set("X-Tenant-Id", tenant)
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res, err := h.transport.RoundTrip(req)
	if err != nil {
		return reply{body: err.Error()}
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return reply{res.StatusCode, res.Header, string(text)}
}

// authorize asks over REST. Options are further parameters, such as "&current=true".
func (h *hotCluster) authorize(user, operation int, options string) reply {
	return h.authorizeIn(h.tenant, user, operation, options)
}

func (h *hotCluster) authorizeIn(tenant string, user, operation int, options string) reply {
	path := "/api/authorize/" + crmOperationName(operation) + "?userId=" + crmUserName(user)
	return h.send(tenant, path+options, "")
}

// redis returns a client of the front node.
func (h *hotCluster) redis() *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: h.front.RESP(), Dialer: h.outside.dial})
	h.cleanups = append(h.cleanups, func() { c.Close() })
	return c
}

// heat repeats a question until the front node has copies for it.
func (h *hotCluster) heat(ask func()) {
	h.Helper()
	h.await(10*time.Second, "copies answer", func() bool { return h.forwardsDuring(ask) == 0 })
}

// heatUser makes copies for operation 1 of a user, which is allowed.
func (h *hotCluster) heatUser(user int) {
	h.Helper()
	h.heat(func() { h.authorize(user, 1, "") })
}

func (h *hotCluster) forwardsDuring(run func()) int {
	before := h.front.metric("tenantry_forwards_total")
	run()
	return h.front.metric("tenantry_forwards_total") - before
}

func (h *hotCluster) suspend(user int, isSuspended bool) {
	h.service.changeUser(h.tenant, user, func(u *crmUser) { u.isSuspended = isSuspended })
}

// reload changes the configuration of a node.
func (h *hotCluster) reload(n *testNode, change func(*config.Config)) {
	h.Helper()
	cfg := n.settings.Load().cfg
	change(&cfg)
	if err := n.ReloadWhole(h.Context(), &cfg); err != nil {
		h.Fatal(err)
	}
}

// metric returns the sum of all series of a counter or a gauge, or the sum of a histogram.
func (n *testNode) metric(name string) int {
	families, _ := n.registry.Gather()
	for _, family := range families {
		if family.GetName() != name {
			continue
		}
		sum := 0.0
		for _, m := range family.GetMetric() {
			sum += m.GetCounter().GetValue() + m.GetGauge().GetValue() + m.GetHistogram().GetSampleSum()
		}
		return int(sum)
	}
	panic("no metric " + name)
}

// delayFeeds makes a node wait for feedDelay before each message of its feeds.
func (n *testNode) delayFeeds(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "FeedPeerService/") {
			delay := &n.feedDelay
			if n.delaysNextFeed.Load() {
				delay = new(atomic.Int64)
				delay.Store(int64(100 * time.Millisecond))
			}
			w = slowWriter{w, delay, r.Context().Done()}
		}
		next.ServeHTTP(w, r)
	})
}

type slowWriter struct {
	http.ResponseWriter

	delay *atomic.Int64
	ended <-chan struct{}
}

func (w slowWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w slowWriter) Flush() {
	select {
	case <-time.After(time.Duration(w.delay.Load())):
	case <-w.ended:
	}
	_ = http.NewResponseController(w.ResponseWriter).Flush()
}
