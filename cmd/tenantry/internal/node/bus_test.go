package node_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// shortTimes configures the shortest bound that a node accepts.
func shortTimes(c *config.Config) {
	c.Redis.Heartbeat = 100 * time.Millisecond
	c.Coherence.ProofTTL, c.Coherence.Bound = 300*time.Millisecond, 1300*time.Millisecond
}

// publishAt makes the origin publish its changes at a server.
func (s *stack) publishAt(cfg subscriber.Config) {
	s.Helper()
	p, err := subscriber.NewPublisher(cfg)
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = p.Close() })
	s.origin.replace(samplewrapper.New(samplewrapper.Config{
		Tenants: 3, Publisher: publisher{p},
	}).ServeHTTP)
}

// changeCost changes the cost from 2.5 to 3.10. Then it reads the cost until the bound has passed
// twice, and checks that no answer breaks the promise.
func (s *stack) changeCost(bound time.Duration) {
	s.Helper()
	s.until("the old cost is fresh", func() bool { // one read may take longer than the bound
		cost, freshness := s.cost()
		return cost == "2.5" && freshness == "fresh"
	})
	req := httptest.NewRequestWithContext(s.Context(), http.MethodPut, creditURI,
		strings.NewReader(`{"creditCost":3.10}`))
	res := httptest.NewRecorder()
	s.origin.handler.ServeHTTP(res, req)
	if res.Code/100 != 2 {
		s.Fatalf("the origin answers %d: %s", res.Code, res.Body)
	}
	changed := time.Now()
	for began := changed; began.Sub(changed) < 2*bound; began = time.Now() {
		cost, freshness := s.cost()
		if cost != "3.10" && freshness == "fresh" && began.Sub(changed) > bound {
			s.Fatalf("%v after the change, the cost is still %s and fresh", began.Sub(changed), cost)
		}
		<-time.After(5 * time.Millisecond) // sleep: paces the reads of a real node
	}
}

// reports waits until the node gives a reason for not being ready or being degraded.
func (s *stack) reports(reason string) {
	s.Helper()
	s.until("the node reports: "+reason, func() bool {
		_, reasons, degraded := s.node.Readiness()
		return strings.Contains(strings.Join(append(reasons, degraded...), "\n"), reason)
	})
}

// TestDemotedMaster demotes the master under a live tenant. Publishers use the new master, which
// refuses to replicate.
func TestDemotedMaster(t *testing.T) {
	t.Parallel()
	other := redistest.Start(t)
	if err := other.Client().ConfigSet(t.Context(), "requirepass", "secret").Err(); err != nil {
		t.Fatal(err)
	}
	s := newStack(t, redistest.Start(t), patient, withoutRereads, shortTimes)
	s.publishAt(subscriber.Config{Addresses: []string{other.Addr()}, Password: "secret"})
	s.activate("123")
	replicate := func(host, port string) {
		if err := s.redis.Client().ReplicaOf(t.Context(), host, port).Err(); err != nil {
			t.Fatal(err)
		}
	}
	host, port, _ := strings.Cut(other.Addr(), ":")
	replicate(host, port)
	s.changeCost(1300 * time.Millisecond)
	s.reports("is a replica")
	replicate("NO", "ONE")
	s.until("the node is ready", s.ready)
	s.until("the tenant is live", func() bool { return s.node.TenantState("123") == "live" })
	s.untilEventSetsCost()
}

// TestWrongServers starts nodes with the address of a server that is not the bus.
func TestWrongServers(t *testing.T) {
	t.Parallel()
	master := redistest.Start(t)
	gone := redistest.FreePort(t)
	for reason, server := range map[string]*redistest.Server{
		"is a sentinel": redistest.StartSentinel(t, master),
		"is a replica":  redistest.Start(t, "--replicaof", "127.0.0.1", gone),
	} {
		t.Run(reason, func(t *testing.T) {
			s := newStack(t, server, patient, shortTimes)
			s.publishAt(subscriber.Config{Addresses: []string{master.Addr()}})
			s.changeCost(1300 * time.Millisecond)
			s.reports(reason)
			if ready, _, _ := s.node.Readiness(); ready {
				t.Error("the node is ready")
			}
		})
	}
}

// TestForbiddenTenant takes the channels of a live tenant out of the ACL, and grants them again.
func TestForbiddenTenant(t *testing.T) {
	t.Parallel()
	r := redistest.Start(t, "--user", "node", "on", ">hunter2", "allchannels", "+@all")
	allow := func(rules ...string) {
		if err := r.Client().ACLSetUser(t.Context(), "node", rules...).Err(); err != nil {
			t.Fatal(err)
		}
	}
	s := newStack(t, r, patient, func(c *config.Config) {
		shortTimes(c)
		c.Redis.Addresses = []config.RedisAddress{config.RedisAddress("redis://node:hunter2@" + r.Addr())}
		c.Redis.Connections = 1
	})
	s.activate("123")
	allow("resetchannels", "&crm:~*", "&crm:tenant-*")
	s.reports("channels of 1 of the tenants")
	s.until("/readyz names the tenant", func() bool {
		return strings.Contains(s.getURL("http://"+s.node.Admin()+"/readyz", "").body, "of tenant 123")
	})
	s.get("/v1/tenants/tenant-0001/entries/credit-config/crm.leads.create", "")
	s.until("another is live", func() bool { return s.node.TenantState("tenant-0001") == "live" })
	s.changeCost(1300 * time.Millisecond)
	if state := s.node.TenantState("123"); state != "subscribing" {
		t.Errorf("the forbidden tenant is %s", state)
	}
	allow("&crm:123:*")
	s.until("the tenant is live", func() bool { return s.node.TenantState("123") == "live" })
	log := s.logs.String()
	if !strings.Contains(log, "tenant=123") || strings.Contains(log, "hunter2") {
		t.Errorf("the log must name the tenant, and not the password:\n%s", log)
	}
}

// TestEncryptedCluster checks the certificate of each server by its own name.
func TestEncryptedCluster(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, redistest.Options{Masters: 2, TLS: true})
	url := "rediss://" + strings.Replace(cluster.Addrs()[0], "127.0.0.1", "localhost", 1)
	start := func(serverName string) *stack {
		return newStack(t, cluster.Servers[0], patient, func(c *config.Config) {
			c.Redis.Mode, c.Redis.Sharded = "cluster", true
			c.Redis.Addresses = []config.RedisAddress{config.RedisAddress(url)}
			c.Redis.TLS.CA, c.Redis.TLS.ServerName = config.File(cluster.CAFile), serverName
		})
	}
	start("other").reports("not other")
	start("").activate("123")
}
