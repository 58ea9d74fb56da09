package node_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/node"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// specEvent is the example event of the specification.
const specEvent = `{"eventId":"change-123","eventType":"credit-config-changed","tenantId":"123",
 "data":{"operationCode":"crm.leads.create","changedFields":["credit_cost"],
  "newValue":3.0,"oldValue":2.5}}`

const creditURI = "/api/tenants/123/credit-configs/crm.leads.create"

// TestSpecificationEvent publishes the event on both names of the topic. Its value is provisional
// at once. After confirm_after, one read of an origin that never lags replaces it.
func TestSpecificationEvent(t *testing.T) {
	for _, channel := range []string{"crm:123:credit-config-changed", "crm:123:credit-configs"} {
		t.Run(channel, func(t *testing.T) {
			s := newStack(t, redistest.Start(t), patient, withoutRereads)
			s.activate("123")
			s.expectCost("2.5", "fresh")
			gate := s.origin.block(creditURI)
			before, began := s.origin.count(creditURI), time.Now()
			s.publishEvent(channel, specEvent)
			s.until("the event sets the cost", func() bool { cost, _ := s.cost(); return cost == "3.0" })
			s.expectCost("3.0", "provisional")
			gate.open()
			s.until("the origin replaces the cost", func() bool {
				cost, freshness := s.cost()
				return cost == "2.5" && freshness == "fresh"
			})
			if n := s.origin.count(creditURI) - before; n != 1 {
				s.Errorf("%d reads of the origin, want 1", n)
			}
			last := s.origin.last(creditURI)
			if last.etag != "" {
				s.Errorf("the confirming request is conditional: %+v", last)
			}
			if wait := last.at.Sub(began); wait < 150*time.Millisecond {
				s.Errorf("confirmed after only %v", wait)
			}
		})
	}
}

// TestVersionedEventNeedsNoConfirmation publishes an event with a version, and one without. Only
// the second value is confirmed at the origin.
func TestVersionedEventNeedsNoConfirmation(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, withoutRereads)
	s.activate("123")
	before := s.origin.count(creditURI)
	s.publishEvent("crm:123:credit-configs", strings.Replace(specEvent, "{", `{"version":9,`, 1))
	s.publishEvent("crm:123:credit-configs",
		strings.Replace(specEvent, "crm.leads.create", "crm.leads.update", 1))
	s.until("the second value is confirmed", func() bool {
		return s.origin.count("/api/tenants/123/credit-configs/crm.leads.update") > 0
	})
	s.expectCost("3.0", "fresh")
	if n := s.origin.count(creditURI) - before; n != 0 {
		s.Errorf("%d reads of the origin for a value that is known to be current", n)
	}
}

func TestDecimalTextIsKept(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, withoutRereads)
	s.activate("123")
	for i, text := range []string{"3.10", "3", "0.000", "12345678901234567890.10", "1e2", "-0.5"} {
		s.publishEvent("crm:123:credit-configs", fmt.Sprintf(
			`{"version":%d,"data":{"operationCode":"crm.leads.create","newValue":%s}}`, i+10, text))
		s.until("the answer contains "+text, func() bool {
			return strings.Contains(s.get(creditPath, "123").body, `"creditCost":`+text+`,`)
		})
	}
}

// TestBadEventsAreRefused publishes invalid events. Each raises a doubt, and the next read returns
// the value of the origin.
func TestBadEventsAreRefused(t *testing.T) {
	t.Parallel()
	s := newStack(t, redistest.Start(t), patient)
	s.activate("123")
	s.activate("tenant-0001")
	deep := strings.Repeat(`{"a":`, 3000) + "1" + strings.Repeat("}", 3000)
	data := `"data":{"operationCode":"crm.leads.create","newValue":9}`
	withMember := func(member string) string {
		return `{"data":{"operationCode":"crm.leads.create","newValue":9,"x":` + member + `}}`
	}
	for _, test := range []struct{ name, event, reason string }{
		{"no JSON", `hello`, "malformed"},
		{"empty", ``, "malformed"},
		{"list", `[1]`, "malformed"},
		{"truncated", `{"data":{"operationCode":"crm.leads.create","newValue":9}`, "malformed"},
		{"two objects", `{` + data + `}{` + data + `}`, "malformed"},
		{"duplicate member", `{` + data + `,` + data + `}`, "malformed"},
		{"version is a word", `{"version":"seven",` + data + `}`, "wrong_type"},
		{"version is a fraction", `{"version":7.0,` + data + `}`, "wrong_type"},
		{"version is negative", `{"version":-1,` + data + `}`, "wrong_type"},
		{"version is too large", `{"version":18446744073709551616,` + data + `}`, "wrong_type"},
		{"data is a list", `{"data":[1]}`, "wrong_type"},
		{"no data", `{"eventType":"credit-config-changed"}`, "no_key"},
		{"no key", `{"data":{"newValue":9}}`, "no_key"},
		{"key is a fraction", `{"data":{"operationCode":5.5,"newValue":9}}`, "wrong_type"},
		{"key with NUL", `{"data":{"operationCode":"crm.leads.create\u0000","newValue":9}}`, "bad_key"},
		{"raw NUL", "{\"data\":{\"operationCode\":\"crm.leads.create\x00\",\"newValue\":9}}",
			"malformed"},
		{"another tenant", `{"tenantId":"tenant-0001",` + data + `}`, "foreign_tenant"},
		{"3,000 levels", withMember(deep), "too_deep"},
		{"10 MB", withMember(`"` + strings.Repeat("x", 10<<20) + `"`), "oversized"},
	} {
		t.Run(test.name, func(t *testing.T) {
			series := fmt.Sprintf(`tenantry_events_total{effect="refused",kind="",reason=%q}`, test.reason)
			if !strings.Contains(s.metrics(), series) {
				t.Error("the series is missing, so a rate would miss the first refusal")
			}
			before := s.metric(series)
			s.publishEvent("crm:123:credit-configs", test.event)
			s.until("the refusal is counted", func() bool { return s.metric(series) != before })
			s.expectCost("2.5", "fresh")
			other := s.get("/v1/tenants/tenant-0001/entries/credit-config/crm.leads.create", "")
			if other.status != http.StatusOK || other.freshness != "fresh" {
				t.Errorf("another tenant: %+v", other)
			}
		})
	}
}

func TestEventWithoutUsableValueInvalidates(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, withoutRereads)
	s.activate("123")
	for _, value := range []string{`"nine"`, `null`, `{}`, `[9]`, `true`} {
		before := s.origin.count(creditURI)
		s.publishEvent("crm:123:credit-configs",
			`{"data":{"operationCode":"crm.leads.create","newValue":`+value+`}}`)
		s.until("a read asks the origin", func() bool {
			if cost, _ := s.cost(); cost != "2.5" {
				s.Fatalf("newValue %s became the cost %s", value, cost)
			}
			return s.origin.count(creditURI) > before
		})
	}
}

// TestKeysStayOnePathSegment reads keys that could lead to another path of the origin.
func TestKeysStayOnePathSegment(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, withoutRereads)
	for _, key := range []string{
		"..%2Fx", "a%2Fb", "%252e%252e", "..%2F..%2Ftenant-0001%2Froles%2Fadmin", "a%3Fb", "a%23b",
		"a%5Cb",
	} {
		a := s.get("/v1/tenants/123/entries/user/"+key, "")
		if a.status != http.StatusNotFound {
			s.Errorf("%s: %+v", key, a)
		}
		if n := s.origin.count("/api/tenants/123/users/" + key); n != 1 {
			s.Errorf("%s: %d requests for the unchanged key; all: %v", key, n, s.origin.all())
		}
	}
	for _, path := range []string{
		"/v1/tenants/123/entries/user/%2e%2e", "/v1/tenants/123/entries/user/..",
		"/v1/tenants/%2e%2e/entries/user/a", "/v1/tenants/a%2Fb/entries/user/a",
		"/v1/tenants/123/entries/user/a%00b",
		"/v1/tenants/123/entries/user/" + strings.Repeat("k", 513),
	} {
		if a := s.get(path, ""); a.status != http.StatusBadRequest {
			s.Errorf("%s: %+v", path, a)
		}
	}
	for _, r := range s.origin.all() {
		if !strings.HasPrefix(r.uri, "/api/tenants/123/") {
			s.Errorf("the origin got a request for %s", r.uri)
		}
	}
}

func TestRedisStartsAfterNode(t *testing.T) {
	redis := redistest.New(t)
	s := newStack(t, redis, patient)
	s.expectCost("2.5", "fresh")
	s.until("the node reports the reason", func() bool {
		ready, reasons, _ := s.node.Readiness()
		return !ready && strings.Contains(strings.Join(reasons, " "), "refused")
	})
	redis.Restart()
	s.expectEvents()
}

func TestRedisRestarts(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient)
	s.activate("123")
	s.redis.Stop()
	s.until("the node notices the lost bus", func() bool {
		ready, degraded := s.readiness()
		return ready && len(degraded) > 0
	})
	s.expectCost("2.5", "fresh")
	s.redis.Restart()
	s.expectEvents()
}

// expectEvents waits until the node is ready, and then for the effect of an event.
func (s *stack) expectEvents() {
	s.Helper()
	s.until("the node is ready", s.ready)
	s.activate("123")
	s.untilEventSetsCost()
}

// untilEventSetsCost repeats an event until a read has its value. The origin replaces that value
// after confirm_after, so a slow test may miss it.
func (s *stack) untilEventSetsCost() {
	s.Helper()
	s.until("an event sets the cost", func() bool {
		s.publishEvent("crm:123:credit-configs", specEvent)
		cost, _ := s.cost()
		return cost == "3.0"
	})
}

func TestConcurrentReadsShareOneOriginRequest(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, withoutRereads)
	s.activate("123")
	const uri = "/api/tenants/123/users/user-1"
	gate := s.origin.block(uri)
	var reading, started sync.WaitGroup
	started.Add(1000)
	for range 1000 {
		reading.Go(func() {
			started.Done()
			if a := s.get("/v1/tenants/123/entries/user/user-1", ""); a.status != http.StatusOK {
				t.Errorf("%+v", a)
			}
		})
	}
	started.Wait()
	time.AfterFunc(300*time.Millisecond, gate.open) // gives most reads the time to join the first
	reading.Wait()
	if n := s.origin.count(uri); n != 1 {
		s.Errorf("%d requests to the origin", n)
	}
}

// TestChangeAtOriginReachesNode changes items at the sample origin. Its events have versions, so
// the new values are fresh at once.
func TestChangeAtOriginReachesNode(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient)
	s.activate("123")
	s.get("/api/users/user-1", "123")
	for path, body := range map[string]string{
		"credit-configs/crm.leads.create": `{"creditCost":3.10}`,
		"users/user-1":                    `{"userId":"user-1","name":"Changed"}`,
	} {
		req := httptest.NewRequestWithContext(s.Context(), http.MethodPut, "/api/tenants/123/"+path,
			strings.NewReader(body))
		s.origin.handler.ServeHTTP(httptest.NewRecorder(), req)
	}
	s.until("the cost has changed", func() bool {
		cost, freshness := s.cost()
		return cost == "3.10" && freshness == "fresh"
	})
	s.until("the profile has changed", func() bool {
		return strings.Contains(s.get("/api/users/user-1", "123").body, "Changed")
	})
}

func TestOnDemandKindsPassThrough(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient)
	const path = "/api/history/users/user-1/a%20b?page=2"
	for range 2 { // the second read must reach the origin too
		a := s.get(path, "123")
		if a.status != http.StatusOK || !strings.HasPrefix(a.body, "{") {
			s.Errorf("%+v", a)
		}
	}
	if n := s.origin.count("/api/tenants/123/history/users/user-1/a%20b?page=2"); n != 2 {
		s.Errorf("%d requests for the unchanged path; all: %v", n, s.origin.all())
	}
	const series = `tenantry_reads_total{class="on-demand",kind="history",result="passthrough"}`
	if n := s.metric(series); n != "2" {
		s.Errorf("%s reads are counted", n)
	}
	if a := s.get("/api/history/%2e%2e/roles/admin", "123"); a.status != http.StatusBadRequest {
		s.Errorf("%+v", a)
	}
}

// TestHangingTenantDelaysNoOther has a hundred reads of one tenant hang at the origin until all
// reads of another tenant have succeeded.
func TestHangingTenantDelaysNoOther(t *testing.T) {
	t.Parallel()
	s := newStack(t, redistest.Start(t), patient)
	s.activate("123")
	gate := s.origin.block("/api/tenants/tenant-0001/")
	var hanging sync.WaitGroup
	for i := range 100 {
		hanging.Go(func() { s.get(fmt.Sprint("/v1/tenants/tenant-0001/entries/user/u", i), "") })
	}
	s.until("the origin hangs", func() bool { return gate.waiting.Load() > 0 })
	for i := range 200 {
		a := s.get(fmt.Sprintf("/v1/tenants/123/entries/user/user-%d", i%20+1), "")
		if a.status != http.StatusOK {
			s.Errorf("%+v", a)
		}
	}
	gate.open()
	hanging.Wait()
}

func TestPortInUse(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient)
	cfg := config.Default()
	cfg.Listen = config.Listen{
		RPC: config.Address(s.node.RPC()), Admin: "127.0.0.1:0", Gossip: "127.0.0.1:0",
	}
	_, err := node.New(cfg, "test", slog.New(slog.DiscardHandler), node.Environment{})
	if err == nil || !strings.Contains(err.Error(), "listen.rpc") {
		s.Errorf("%v", err)
	}
}

// While the origin may lag, its old value does not replace the value of an event.
func TestEventOutlastsLateOrigin(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, node.WithoutAudits, func(cfg *config.Config) {
		cfg.Origin.MaxLag = time.Minute
	})
	s.activate("123")
	before := s.origin.count(creditURI)
	s.publishEvent("crm:123:credit-configs", specEvent)
	s.until("the node asks again", func() bool { return s.origin.count(creditURI) >= before+3 })
	s.expectCost("3.0", "provisional")
}
