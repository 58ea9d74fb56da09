package node

import (
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/rpc/peers"
	"github.com/tenantry/tenantry/rpc/resp"
	"github.com/tenantry/tenantry/rpc/server"
)

const (
	// refusalLine is the time between two lines about the same limit and client. About another client
	// there is a line after nextRefusal.
	refusalLine = 10 * time.Second
	nextRefusal = time.Second
	// refusalMemory is how long a node is degraded after it has refused work.
	refusalMemory = 10 * time.Second
)

// Limits that a tenant reaches.
const (
	limitTenantRate    server.Limit = "tenant_rate"      // requests per second
	limitSlowReceivers server.Limit = "slow_receivers"   // bytes that wait for slow receivers
	limitResponses     server.Limit = "unread_responses" // bytes of values in them
	limitTenantReads   server.Limit = "tenant_reads"     // concurrent origin reads
	limitWatches       server.Limit = "watches"          // open watches
	limitActivations   server.Limit = "activations"      // active tenants, and new ones
)

// knownLimits returns all limits, by who reaches them.
func knownLimits() map[string][]server.Limit {
	return map[string][]server.Limit{
		"tenant": {
			limitTenantRate, limitSlowReceivers, limitResponses, limitTenantReads, limitWatches,
			limitActivations,
		},
		"client": {
			server.LimitCalls, server.LimitArriving, server.LimitBodies, server.LimitConnections,
			server.LimitHeaders, server.LimitFiles, server.LimitResets, server.LimitCPU,
			resp.LimitCommands, resp.LimitPushes,
		},
	}
}

// refusals counts and logs what a node refuses because of a limit.
type refusals struct {
	log   *slog.Logger
	total *prometheus.CounterVec // by limit

	mu     sync.Mutex // guards limits and their values
	limits map[server.Limit]*refused
}

// refused is about one limit.
type refused struct {
	who     string // reaches it; never changes
	last    time.Time
	named   time.Time // when the client was last looked up
	logged  time.Time
	client  string // in the last line
	refused int    // since then
}

func newRefusals(log *slog.Logger, reg prometheus.Registerer) *refusals {
	r := &refusals{
		log: log, limits: make(map[server.Limit]*refused),
		total: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_refused_total",
			Help: "Requests and connections that this node refused, by the limit that was reached.",
		}, []string{"limit"}),
	}
	for who, limits := range knownLimits() {
		for _, limit := range limits {
			r.total.WithLabelValues(string(limit))
			r.limits[limit] = &refused{who: who}
		}
	}
	reg.MustRegister(r.total)
	return r
}

// tenant returns a function that reports a tenant at a limit.
func (r *refusals) tenant(limit server.Limit) func(tenant string) {
	return func(tenant string) { r.report(limit, func() string { return tenant }) }
}

// report is a [server.RefusedFunc].
func (r *refusals) report(limit server.Limit, client func() string) {
	r.total.WithLabelValues(string(limit)).Inc()
	if limit == server.LimitCPU { // it hits clients at random, and [cpuWatch] reports the shortage
		return
	}
	now := time.Now()
	r.mu.Lock()
	l := r.limits[limit]
	if l == nil {
		l = &refused{who: "client"}
		r.limits[limit] = l
	}
	l.last = now
	l.refused++
	due := now.Sub(l.named) >= nextRefusal
	if due {
		l.named = now
	}
	r.mu.Unlock()
	if !due {
		return
	}
	name := client()
	if count := r.line(l, name, now); count > 0 {
		r.log.Warn("limit reached, refusing work", l.who, name, "limit", limit, "refused", count)
	}
}

// line returns the number of refusals for the next line in the log, or 0 without a line.
func (r *refusals) line(l *refused, client string, now time.Time) (count int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if client == l.client && now.Sub(l.logged) < refusalLine {
		return 0
	}
	count = l.refused
	l.logged, l.client, l.refused = now, client, 0
	return count
}

// degraded returns a text for each limit that was reached lately.
func (r *refusals) degraded() (all []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for limit, l := range r.limits {
		if time.Since(l.last) < refusalMemory {
			all = append(all, fmt.Sprintf("refusing work: limit of %s reached", limit))
		}
	}
	slices.Sort(all)
	return all
}

// clientKey tells clients apart before their requests are authenticated. A wrong token holds no
// capacity, because its calls end at once. Where tokens do not count, a client is a host.
func (n *Node) clientKey(r *http.Request) string {
	if !strings.HasPrefix(r.URL.Path, "/grpc.") {
		if secret := r.Header[peers.SecretHeader]; len(secret) == 1 {
			return secret[0]
		}
		if token := r.Header["Authorization"]; len(token) == 1 && n.usesTokens() {
			return token[0]
		}
	}
	return server.Host(r.Context())
}

// clientName describes the client of a request for operators.
func (n *Node) clientName(r *http.Request) string {
	host := server.Host(r.Context())
	if !n.usesTokens() {
		return host
	}
	c, err := n.auth.Recognize(r.Context(), r.Header)
	if err != nil {
		return host
	}
	return c.Name + " at " + host
}
