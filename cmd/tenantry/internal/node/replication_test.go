package node_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// The working set: a tenth of the tenants is active, with a quarter of their users.
const (
	allTenants, activeTenants = 100, 10
	allUsers, activeUsers     = 20, 5
	changesPerTenant          = 10
	maxShare                  = 0.2 // of the bytes of full replication
)

// byteCounter counts the bytes of response bodies.
type byteCounter struct {
	handler http.Handler
	bytes   atomic.Int64
}

func (c *byteCounter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.handler.ServeHTTP(&countedWriter{w, c}, r)
}

type countedWriter struct {
	http.ResponseWriter

	counter *byteCounter
}

func (w *countedWriter) Write(p []byte) (int, error) {
	w.counter.bytes.Add(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

// countedPublisher counts the bytes of events, for active tenants and for all others.
type countedPublisher struct {
	publisher

	active, others atomic.Int64
}

func (b *countedPublisher) Publish(ctx context.Context, tenant, topic string,
	payload []byte) error {
	if n, _ := strconv.Atoi(strings.TrimPrefix(tenant, "tenant-")); n <= activeTenants {
		b.active.Add(int64(len(payload)))
	} else {
		b.others.Add(int64(len(payload)))
	}
	return b.publisher.Publish(ctx, tenant, topic, payload)
}

// TestBytesComparedToFullReplication compares a node with a consumer that copies all documents and
// receives each changed one. It counts the bytes of JSON that both transfer and hold. For the node,
// it counts the complete memory of its entries.
func TestBytesComparedToFullReplication(t *testing.T) {
	s := newStack(t, redistest.Start(t), patient, withoutRereads)
	bus := &countedPublisher{publisher: publisher{s.publisher}}
	origin := &byteCounter{handler: samplewrapper.New(samplewrapper.Config{
		Tenants: allTenants, Publisher: bus,
	})}
	s.origin.replace(origin.ServeHTTP)

	var whole int64
	for n := 1; n <= allTenants; n++ {
		for _, path := range allPaths() {
			whole += documentBytes(t, origin.handler, samplewrapper.TenantName(n), path)
		}
	}
	var changed int64 // bytes of the changed documents
	for n := 1; n <= activeTenants; n++ {
		s.activate(samplewrapper.TenantName(n))
		s.readWorkingSet(samplewrapper.TenantName(n))
	}
	for n := 1; n <= allTenants; n++ {
		changed += s.changeProfiles(origin.handler, samplewrapper.TenantName(n))
	}
	for n := 1; n <= activeTenants; n++ {
		s.readWorkingSet(samplewrapper.TenantName(n))
	}
	held, err := strconv.ParseFloat(s.metric("tenantry_bytes"), 64)
	if err != nil {
		t.Fatal(err)
	}
	moved := origin.bytes.Load() + bus.active.Load()
	replicated := whole + changed + bus.active.Load() + bus.others.Load()
	t.Logf("memory: %.0f bytes instead of %d, %.1f %% less", held, whole,
		100*(1-held/float64(whole)))
	t.Logf("memory of one active tenant: %.1f %% less",
		100*(1-held/activeTenants/(float64(whole)/allTenants)))
	t.Logf("transfer: %d bytes instead of %d, %.1f %% less", moved, replicated,
		100*(1-float64(moved)/float64(replicated)))
	if float64(moved) > maxShare*float64(replicated) ||
		held > maxShare*float64(whole) {
		t.Error("more than a fifth of full replication")
	}
}

// allPaths returns the paths of all data of a tenant: the lists of critical kinds, the items of
// reference kinds, and a page of the history and audit log of each user.
func allPaths() []string {
	paths := []string{"credit-configs", "roles", "user-status", "configs"}
	for n := range allUsers {
		user := fmt.Sprint("users/user-", n+1)
		paths = append(paths, user, user+"/credits", "history/"+user, "audit-logs/"+user)
	}
	for _, entity := range []string{
		"org-1", "division-1", "division-2", "team-1", "team-2", "team-3", "team-4",
	} {
		paths = append(paths, "hierarchy/"+entity)
	}
	return paths
}

func documentBytes(t *testing.T, h http.Handler, tenant, path string) int64 {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet,
		"/api/tenants/"+tenant+"/"+path, nil))
	if w.Code != http.StatusOK {
		t.Fatalf("%s of %s: %d", path, tenant, w.Code)
	}
	return int64(w.Body.Len())
}

// readWorkingSet reads the data that an application needs of an active tenant.
func (s *stack) readWorkingSet(tenant string) {
	s.Helper()
	for n := range activeUsers {
		user := fmt.Sprint("user-", n+1)
		for _, path := range []string{
			"/api/authorize/crm.leads.create?userId=" + user, "/api/users/" + user,
			"/api/users/" + user + "/status",
		} {
			if a := s.get(path, tenant); a.status != http.StatusOK {
				s.Fatalf("%s of %s: %+v", path, tenant, a)
			}
		}
	}
	for _, path := range []string{
		"/api/hierarchy/team-1", "/api/hierarchy/org-1", "/api/roles/admin/permissions",
		"/api/history/users/user-1",
	} {
		if a := s.get(path, tenant); a.status != http.StatusOK {
			s.Fatalf("%s of %s: %+v", path, tenant, a)
		}
	}
}

// changeProfiles changes profiles of a tenant and returns the size of the changed documents.
func (s *stack) changeProfiles(h http.Handler, tenant string) (size int64) {
	s.Helper()
	for n := range changesPerTenant {
		path := fmt.Sprintf("users/user-%d", n+1)
		req := httptest.NewRequestWithContext(s.Context(), http.MethodPut,
			"/api/tenants/"+tenant+"/"+path,
			strings.NewReader(`{"name":"Changed","team":"team-1","email":"changed@example.com"}`))
		w := httptest.NewRecorder()
		h.ServeHTTP(w, req)
		if w.Code != http.StatusOK {
			s.Fatalf("PUT %s: %d %s", path, w.Code, w.Body)
		}
		size += documentBytes(s.T, h, tenant, path)
	}
	return size
}
