package node_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// TestFaultsAreVisible follows a fault of the origin through the log, the answer of a client,
// /readyz, and the description of the tenant.
func TestFaultsAreVisible(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, func(c *config.Config) { c.Origin.Retries = 0 })
	s.activate("123")
	s.until("no fault is left from the start", func() bool {
		return !strings.Contains(s.readyz(), `"faults"`)
	})
	healthy := s.origin.handler
	s.origin.replace(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "database is down", http.StatusInternalServerError)
	})
	a := s.get("/api/users/user-1", "123")
	if a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, `"reason":"status"`) ||
		strings.Contains(a.body, "database") {
		t.Errorf("the client got %d %s", a.status, a.body)
	}
	if log := s.logs.String(); strings.Count(log, `msg="origin reads fail"`) != 1 ||
		!strings.Contains(log, `body="database is down\n"`) {
		t.Errorf("the log is\n%s", log)
	}
	if body := s.readyz(); !strings.Contains(body, `"ready":true`) ||
		!strings.Contains(body, `"tenant":"123","kind":"user","reason":"status"`) {
		t.Errorf("/readyz is %s", body)
	}
	tenant, err := newClient(t, "http://"+s.node.RPC()).Tenant(t.Context(), "123")
	if err != nil || len(tenant.GetFaults()) != 1 || tenant.GetFaults()[0].GetReason() != "status" ||
		!strings.Contains(tenant.GetFaults()[0].GetText(), "database is down") {
		t.Errorf("%v, %v", err, tenant)
	}

	s.origin.replace(healthy.ServeHTTP)
	if a := s.get("/api/users/user-1", "123"); a.status != http.StatusOK {
		t.Errorf("after the end: %d %s", a.status, a.body)
	}
	if log := s.logs.String(); strings.Count(log, `msg="origin answers again"`) != 1 {
		t.Errorf("the log is\n%s", log)
	}
	if body := s.readyz(); !strings.Contains(body, `"over":true`) {
		t.Errorf("/readyz is %s", body)
	}
}

func (s *stack) readyz() string {
	s.Helper()
	return s.getURL("http://"+s.node.Admin()+"/readyz", "").body
}

// TestRefusedEventsAreVisible publishes an event that no kind can use, and then a valid one.
func TestRefusedEventsAreVisible(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient)
	s.activate("123")
	s.publishEvent("crm:123:roles", `{"data":`)
	s.until("the log has the refused event", func() bool {
		return strings.Contains(s.logs.String(), `msg="events refused" tenant=123 topic=roles reason=`)
	})
	if body := s.readyz(); !strings.Contains(body, "event on topic roles refused") {
		t.Errorf("/readyz is %s", body)
	}
	s.publishEvent("crm:123:roles", `{"data":{"roleId":"admin"}}`)
	s.until("the log has the end", func() bool {
		return strings.Contains(s.logs.String(), `msg="events accepted again" tenant=123 topic=roles`)
	})
}
