package origin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

// newTables fills the tables of a new server. The function runs SQL there as a superuser.
func newTables(t *testing.T) (*origin.Tables, *history.Log, func(sql string)) {
	t.Helper()
	server := postgrestest.New(t)
	exec := func(sql string) {
		t.Helper()
		if err := server.Exec("postgres", sql); err != nil {
			t.Fatal(err)
		}
	}
	exec(origin.Schema(postgrestest.Password))
	log := history.NewLog(origin.Kinds(time.Minute, time.Minute, true))
	tables, err := origin.New(log, 1, 1, 0).NewTables(t.Context(), server.URL("app", "postgres"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tables.Close)
	return tables, log, exec
}

func TestHistoryFollowsTheTables(t *testing.T) {
	tables, log, exec := newTables(t)
	const cost, role, user = 0, 1, 2 // their first commits are #1, #2, and #3
	want := func(when string, item int, number uint32, absent bool) {
		t.Helper()
		if c := log.Items[item].Current(); c.Number != number || c.Absent != absent {
			t.Errorf("%s: %+v, want #%d, absent %t", when, c, number, absent)
		}
	}

	tables.Write(t.Context(), origin.Transaction{Items: []int{cost, user}}) // #6 and #7
	tables.Write(t.Context(), origin.Transaction{Items: []int{user}, Rollback: true})
	tables.Truncate(t.Context(), "roles")
	exec("update costs set n = 1")
	if err := tables.Interrupt(t.Context(), func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	want("lost", cost, 1, false)
	want("rolled back", user, 7, false)
	want("truncated", role, 9, true)

	exec("alter table costs add constraint refusing check (n = 1)")
	tables.Write(t.Context(), origin.Transaction{Items: []int{cost}})
	want("failed", cost, 1, false)
	if got := tables.Failures(); len(got) != 1 || !strings.Contains(got[0], "refusing") {
		t.Errorf("failures: %q, want one by the constraint", got)
	}
}

func TestVisitChangesNoItem(t *testing.T) {
	tables, log, exec := newTables(t)
	const user = 2
	before := log.Items[user].Current().Number
	tables.Visit(t.Context(), user)
	exec("do $$ begin assert (select visits from members) = 1; end $$")
	if after := log.Items[user].Current().Number; after != before {
		t.Errorf("the history has commit #%d, want #%d", after, before)
	}
}

func TestBallastLeavesDeadRows(t *testing.T) {
	tables, _, exec := newTables(t)
	exec("set role app;" + origin.Migration(1))
	release, err := tables.HoldSnapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer release()

	tables.Write(t.Context(), origin.Transaction{Before: origin.Ballast(100), Await: func() {
		exec("set lock_timeout = '2s';" + origin.Ballast(20))
	}})
	if got := tables.Failures(); len(got) > 0 {
		t.Errorf("failures: %q", got)
	}
	exec(`do $$ begin
		assert (select count(*) from tenantry_outbox.outbox) = 120, 'the outbox lacks changes';
		assert (select count(*) from costs) = 1, 'the ballast has stayed';
		assert exists (select from pg_stat_activity where usename = 'app' and backend_xmin is not null),
			'no snapshot is held';
	end $$`)
}
