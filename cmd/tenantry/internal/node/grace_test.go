package node_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/tenantry/tenantry/subscriber/redistest"
)

// untilLevel waits until the member of a tenant has a level of freshness.
func (s *databaseStack) untilLevel(tenant, level string) {
	s.Helper()
	s.until(tenant+" is "+level, func() bool {
		return s.get("/v1/tenants/"+tenant+"/entries/member/u1", "").freshness == level
	})
}

// untilUnavailable waits until the member of a tenant has no answer.
func (s *databaseStack) untilUnavailable(tenant string) {
	s.Helper()
	s.until(tenant+" is unavailable", func() bool {
		a := s.get("/v1/tenants/"+tenant+"/entries/member/u1", "")
		return a.status == http.StatusServiceUnavailable
	})
}

// untilCached waits until the member of a tenant comes from memory. A node that is still starting
// also gives fresh answers, but keeps none.
func (s *databaseStack) untilCached(tenant string) {
	s.Helper()
	const hits = `tenantry_reads_total{class="critical",kind="member",result="hit"}`
	before := s.metric(hits)
	s.until(tenant+" is cached", func() bool {
		s.get("/v1/tenants/"+tenant+"/entries/member/u1", "")
		return s.metric(hits) != before
	})
}

func TestGraceWithPostgres(t *testing.T) {
	t.Parallel()
	redis := redistest.Start(t)
	s := newDatabaseStack(t, fmt.Sprintf("addresses: [%q]", redis.Addr()), outboxQuery)
	s.followChanges()
	s.untilCached("a")
	s.untilCached("b")
	s.until("callers may move", func() bool { return !s.node.KeepsCallers() })

	t.Log("a reload sets the grace during an outage")
	s.exec("revoke select (status) on members from tenantry")
	s.database.Stop()
	s.untilLevel("b", "stale")
	if !s.node.KeepsCallers() {
		t.Error("callers move during the outage")
	}
	s.loaded.Coherence.Grace = 5 * time.Minute
	if err := s.node.Reload(&s.loaded); err != nil {
		t.Fatal(err)
	}
	s.untilLevel("b", "provisional")
	if s.metric(`tenantry_grace_answers_total{kind="member"}`) == "0" {
		t.Error("the metric has not counted the answer")
	}

	t.Log("the database returns, refuses the query, and reports a change of many rows")
	if err := s.database.Restart(); err != nil {
		t.Fatal(err)
	}
	s.until("the proof returns", func() bool { return s.metric("tenantry_outbox_proven") == "1" })
	s.untilLevel("a", "provisional")
	s.exec("insert into members select 'a', n, 'active' from generate_series(1, 200) as n")
	s.untilUnavailable("a")
	s.untilLevel("b", "provisional")

	s.exec("truncate members")
	s.untilUnavailable("b")
}

func TestDeletedRowIsNeverStale(t *testing.T) {
	t.Parallel()
	// Each read outlasts the soft timeout.
	const slowKind = `
  - name: api-key
    class: reference
    ttl: 1h
    postgres:
      query: >-
        select org as tenant, id as key from api_keys
        where (select pg_sleep(0.3)::text) = '' and expires > now()
      tables: {api_keys: {tenant: changed.org, key: changed.id, times: [expires]}}`
	redis := redistest.Start(t)
	s := newDatabaseStack(t, fmt.Sprintf("addresses: [%q]", redis.Addr()), outboxQuery+slowKind)
	s.exec(`create table api_keys (org text, id int, expires timestamptz, primary key (org, id));
		create index on api_keys (expires)`)
	s.followChanges()
	for tenant, change := range map[string]string{
		"one-row":   "delete from api_keys where id = 1",
		"many-rows": "delete from api_keys",
		"truncate":  "truncate api_keys",
		"expiry":    "update api_keys set expires = now() + interval '1 s' where id = 1",
	} {
		path := "/v1/tenants/" + tenant + "/entries/api-key/1"
		s.exec("insert into api_keys select '" + tenant + "', generate_series(1, 200), 'infinity'")
		s.until(tenant+": the key exists", func() bool { return s.get(path, "").status == http.StatusOK })
		s.exec(change)
		s.until(tenant+": the key is gone", func() bool {
			a := s.get(path, "")
			if a.freshness == "stale" {
				t.Fatalf("%s: got %+v", tenant, a)
			}
			return a.status == http.StatusNotFound
		})
	}
}
