package node_test

import (
	"fmt"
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

func TestGraceWithPostgres(t *testing.T) {
	t.Parallel()
	redis := redistest.Start(t)
	s := newDatabaseStack(t, fmt.Sprintf("addresses: [%q]", redis.Addr()), outboxQuery)
	s.followChanges()

	t.Log("a reload sets the grace during an outage")
	s.exec("revoke select (status) on members from tenantry")
	s.database.Stop()
	s.untilLevel("b", "stale")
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
	s.untilLevel("a", "stale")
	s.untilLevel("b", "provisional")

	s.exec("truncate members")
	s.untilLevel("b", "stale")
}
