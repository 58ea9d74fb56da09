package node_test

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// subscriptions returns the number of channels with a subscriber, except for heartbeats. It also
// returns the number of clients, and of their subscriptions in the server's list of clients.
func (s *stack) subscriptions() (channels, clients, subscribed int) {
	s.Helper()
	names, err := s.redis.Client().PubSubChannels(s.Context(), "*").Result()
	if err != nil {
		s.Fatal(err)
	}
	for _, name := range names {
		if !strings.Contains(name, "~") {
			channels++
		}
	}
	list, err := s.redis.Client().ClientList(s.Context()).Result()
	if err != nil {
		s.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m) sub=(\d+) `).FindAllStringSubmatch(list, -1) {
		var n int
		_, _ = fmt.Sscan(m[1], &n)
		subscribed += n
		clients++
	}
	return channels, clients, subscribed
}

// goroutines returns the number of goroutines, except for pooled HTTP connections.
func goroutines() (n int) {
	stacks := make([]byte, 8<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	for stack := range strings.SplitSeq(string(stacks), "\n\n") {
		if !strings.Contains(stack, "net/http.(*persistConn)") &&
			!strings.Contains(stack, "net/http.(*conn).serve") &&
			!strings.Contains(stack, "net/http.(*connReader)") {
			n++
		}
	}
	return n
}

// anyTenant is an origin where every tenant exists.
func anyTenant(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if strings.HasSuffix(r.URL.Path, "/users/u") {
		_, _ = io.WriteString(w, `{"userId":"u"}`)
		return
	}
	_, _ = io.WriteString(w, `[]`)
}

// TestDeactivationReleasesEverything activates 100 tenants, three times. It drops half of them, and
// the others become idle. No subscription, goroutine, or byte may remain.
func TestDeactivationReleasesEverything(t *testing.T) {
	const tenants = 100
	s := newStack(t, redistest.Start(t), patient, func(c *config.Config) {
		c.Tenants.IdleTimeout = time.Second
	})
	s.origin.replace(anyTenant)
	s.until("the node is ready", s.ready)
	operator := newClient(t, "http://"+s.node.RPC())
	activate := func(tenant string) {
		s.until(tenant+" is live", func() bool {
			if s.node.TenantState(tenant) == "cold" { // at first, or idle on a very slow machine
				s.get("/v1/tenants/"+tenant+"/entries/user/u", "")
			}
			return s.node.TenantState(tenant) == "live"
		})
	}
	round := func(prefix string) {
		for i := range tenants {
			tenant := fmt.Sprint(prefix, i)
			activate(tenant)
			if i%2 == 0 {
				continue // becomes idle
			}
			s.until(tenant+" is dropped", func() bool {
				activate(tenant)
				nodes, err := operator.Drop(s.Context(), tenant)
				return err == nil && slices.Equal(nodes, []string{"test-node"})
			})
		}
		s.until("Redis has subscribers for all topics of a tenant", func() bool {
			activate(prefix + "0")
			channels, _, subscribed := s.subscriptions()
			return channels >= 12 && subscribed >= channels
		})
		s.until("nothing is subscribed", func() bool {
			channels, _, subscribed := s.subscriptions()
			return channels == 0 && subscribed == 4 // the heartbeats and marks of both connections
		})
	}
	round("first") // fills pools
	_, clientsBefore, _ := s.subscriptions()
	goroutinesBefore := goroutines()
	round("second")
	round("third")
	// Either count may include the short connection that checks the address.
	s.until("no channel and no new client is left", func() bool {
		channels, clients, _ := s.subscriptions()
		return channels == 0 && clients <= clientsBefore
	})
	for series, want := range map[string]string{
		"tenantry_bytes": "0", "tenantry_active_tenants": "0", "tenantry_subscribed_channels": "2",
	} {
		// Redis ends a subscription before the node has the reply.
		s.until(series+" is "+want, func() bool { return s.metric(series) == want })
	}
	s.until("the goroutines have ended", func() bool { return goroutines() <= goroutinesBefore })
}

// TestMetricNames checks the metrics of a single node that clients and dashboards depend on.
func TestMetricNames(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient)
	s.activate("123")
	s.get(creditPath, "123")
	s.publishEvent("crm:123:roles", `{"eventType":"role-changed","data":{"roleId":"admin"},`+
		`"occurredAt":"2026-01-02T03:04:05Z"}`)
	s.publishEvent("crm:123:roles", `no JSON`)
	s.until("both events are counted", func() bool {
		return s.metric(`tenantry_events_total{effect="refused",kind="",reason="malformed"}`) == "1" &&
			s.metric(`tenantry_events_total{effect="invalidated",kind="role",reason=""}`) == "1"
	})
	page := s.metrics()
	for _, name := range []string{
		"tenantry_requests_total{", "tenantry_request_seconds_bucket{", "tenantry_reads_total{",
		"tenantry_origin_requests_total{", "tenantry_origin_seconds_bucket{",
		"tenantry_events_total{", "tenantry_event_lag_seconds_bucket{", "tenantry_doubts_total{",
		"tenantry_doubtful_tenants ", "tenantry_version_regressions_total ",
		"tenantry_provisional_seconds_bucket{", "tenantry_active_tenants ",
		"tenantry_subscribed_channels ", "tenantry_entries{", "tenantry_bytes ",
		"tenantry_evictions_total ", "tenantry_members{",
	} {
		if !strings.Contains(page, "\n"+name) {
			t.Errorf("no %s", name)
		}
	}
	if strings.Contains(page, `"123"`) {
		t.Error("a label contains a tenant")
	}
}
