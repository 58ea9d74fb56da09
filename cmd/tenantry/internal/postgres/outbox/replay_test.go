package outbox

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

func (n *testNode) pollNow() {
	n.t.Helper()
	if _, err := n.pollOnce(n.t.Context(), n.relay.outbox.Load()); err != nil {
		n.t.Fatal(err)
	}
}

func (n *testNode) expectPoll(want ...string) {
	n.t.Helper()
	n.pollNow()
	n.shared.apply(n)
	if got := n.take(); !slices.Equal(got, want) {
		n.t.Errorf("a poll applies %q, want %q", got, want)
	}
}

func TestReplicasApplyEachRoundOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	first := r.replica()
	second := r.replica()
	second.cfg.Tenants = "upper"
	r.exec("update members set status = 'x' where id = 1; insert into prices values ('p', 1)")
	first.expectPoll("*/price/p", "a/member/1")
	r.exec("update members set status = 'x' where id = 2")
	second.expectPoll("*/price/p", "A/member/1") // it leaves the next round to the first
	second.expectPoll("B/member/2")
	first.expectPoll("b/member/2")
	first.expectPoll()
	first.expect()
	second.expect()
}

func TestOwnRoundFollowsThoseOfOthers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n := r.replica()
	other := r.replica()
	r.exec("update members set status = 'x' where id = 1")
	other.relayAll()
	r.exec("update members set status = 'x' where id = 2")
	n.expect("a/member/1", "b/member/2")
}

func TestReplayInAnotherEpoch(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n := r.replica()
	r.exec("update members set status = 'x' where id = 1; truncate tenantry_outbox.counter")
	r.exec("select tenantry_outbox.status(); select tenantry_outbox.take(1e15::bigint, 10, 10)")
	if _, err := n.pollOnce(t.Context(), n.relay.outbox.Load()); err == nil {
		t.Error("the rounds of another epoch count")
	}
}

func TestKeptKeysHaveABound(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.exec(strings.Replace(r.migration(), "16 * 1024 * 1024", "16 * 4096", 1)) // 16 small rounds
	n := r.replica()
	other := r.replica()
	app := r.connect("app")
	want := []string{"t10/member", "t11/member"}
	for id := 10; id < 28; id++ {
		app.exec(fmt.Sprintf("insert into members values (%d, 't%[1]d')", id))
		other.relayAll()
		if id >= 12 {
			want = append(want, fmt.Sprintf("t%d/member/%[1]d", id))
		}
	}
	n.expect(want...)

	app.exec("insert into prices select repeat(i::text, 1000) from generate_series(1, 5) i")
	other.relayAll()
	n.expect("*/price")
	if count := app.exec("select count(*) from tenantry_outbox.kept"); count != "16" {
		t.Errorf("%s rounds keep their keys, want 16", count)
	}
}

func TestRestoredKeysDoNotCount(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n := r.replica()
	other := r.replica()
	r.exec("update members set status = 'x' where id = 1")
	other.relayAll()
	r.exec(`update tenantry_outbox.kept set changes = '[]';
		insert into tenantry_outbox.counter (round, xid) select round, 5 from tenantry_outbox.kept`)
	n.expect("a/member")
}

func TestReplicasOnOlderFormats(t *testing.T) {
	t.Parallel()
	for _, migration := range []string{migrationOfFormat1, migrationOfFormat2, migrationOfFormat3} {
		r := newRigAfter(t, migration)
		n := r.replica()
		other := r.replica()
		r.exec("update members set status = 'x' where id = 1")
		other.expectPoll("a/member/1")
		n.expect("a/member")
		if faults := n.Degraded(); !slices.Contains(faults, harmOfNoKeys) {
			t.Errorf("/readyz says %q", faults)
		}
		note := postgres.Finding{Text: harmOfNoKeys, IsNote: true}
		for _, forReplicas := range []bool{true, false} {
			found, err := Check(t.Context(), n.db.pool, r.set, DefaultSchema, forReplicas)
			if err != nil || slices.Contains(found, note) != forReplicas {
				t.Errorf("for replicas %t: the check finds %v, %v", forReplicas, found, err)
			}
		}
	}
}

// TestSlowReplayEnds has a link that brings only a part of the rounds in time.
func TestSlowReplayEnds(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n := r.replica()
	other := r.replica()
	r.exec("update members set status = 'x' where id = 1")
	other.relayAll()
	r.exec(`create or replace function tenantry_outbox.epoch() returns text language plpgsql
		as 'begin raise query_canceled; end'`)
	n.expectPoll("*/*", "a/member/1")
	n.expectPoll()
}
