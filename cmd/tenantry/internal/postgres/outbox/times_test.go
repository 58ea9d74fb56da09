package outbox

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

const addTimes = `; alter table members add ends_at timestamptz, add "startsAt" timestamp;
	create index on members (ends_at); create index on members ("startsAt")`

var kindsWithTimes = strings.Replace(appKinds, "key: changed.id",
	`key: changed.id, times: [ends_at, '"startsAt"']`, 1)

func newTimedRig(t *testing.T) *rig { return newRigWith(t, appSchema+addTimes, kindsWithTimes) }

// unnoted writes rows, and removes what their triggers note. A time of now() then passes between
// two looks, as if the row had been written long ago. So no calm may go on.
func (r *rig) unnoted(sql string) {
	r.Helper()
	r.exec("set timezone = 'UTC'; " + sql +
		"; delete from tenantry_outbox.outbox where xid = txid_current()" +
		"; insert into tenantry_outbox.written select round + 1, 'infinity' from tenantry_outbox.latest")
}

const endFirst = "update members set ends_at = now() where id = 1"

func TestTimePasses(t *testing.T) {
	t.Parallel()
	const partitions = `
		create domain moment as timestamp; create domain start as moment;
		drop table members cascade;
		create table members (id int, org text, status text, ends_at timestamptz, "startsAt" start)
			partition by range (ends_at);
		create table others partition of members default;
		insert into members values (1, 'a'), (2, 'b')`
	const policy = `; alter table members enable row level security;
		create policy every_row on members for select to tenantry using (true)`
	for name, schema := range map[string]string{
		"table": addTimes, "partitions and domains": ";" + partitions, "policy": addTimes + policy,
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigWith(t, appSchema+schema, kindsWithTimes)
			r.exec(fmt.Sprintf(`alter database %[1]s set timezone = 'Asia/Tokyo';
				alter database %[1]s set datestyle = 'SQL, DMY'`, r.database))
			n := r.node()
			r.unnoted(endFirst)
			n.expect("a/member/1")
			n.expect()
			r.unnoted(`update members set "startsAt" = now() where id = 2`)
			n.expect("b/member/2")
			for _, never := range []string{"null", "'infinity'", "'-infinity'", "now() + '9 h'"} {
				r.unnoted(fmt.Sprintf(`update members set ends_at = %s, "startsAt" = %[1]s`, never))
				n.expect()
			}
			if problems := r.check(); problems != "" {
				t.Error(problems)
			}
		})
	}
}

// TestTimeOfTheLookItself has a row for which "ends_at >= now()" held during the last look.
func TestTimeOfTheLookItself(t *testing.T) {
	t.Parallel()
	r := newTimedRig(t)
	n := r.node()
	r.unnoted(fmt.Sprintf("update members set ends_at = '%s' where id = 1",
		n.lastLook.At.Format(time.RFC3339Nano)))
	n.expect("a/member/1")
}

func TestTimePassesBeforeItsCommit(t *testing.T) {
	t.Parallel()
	r := newTimedRig(t)
	n, long := r.node(), r.connect("app")
	long.exec("begin; " + endFirst)
	n.expect()
	long.exec("commit")
	n.expect("a/member/1")
}

func TestNodesNoteATimeOnce(t *testing.T) {
	t.Parallel()
	r := newTimedRig(t)
	nodes := []*testNode{r.node(), r.node(), r.node()}
	r.unnoted(endFirst)
	var looks errgroup.Group
	for _, n := range nodes {
		looks.Go(func() error { return n.passTimes(t.Context(), n.kinds.Load()) })
	}
	if err := looks.Wait(); err != nil {
		t.Fatal(err)
	}
	if rows := r.exec("select count(*) from tenantry_outbox.outbox"); rows != "1" {
		t.Errorf("the outbox has %s rows, want 1", rows)
	}
	for _, n := range nodes {
		n.expect("a/member/1")
	}
	id := r.connect("tenantry").exec(`select tenantry_outbox.look(now(), 1);
		select pg_current_xact_id_if_assigned()`)
	if id != "" {
		t.Error("an idle look writes")
	}
}

// TestNewNodeHidesNoTime starts a node while another one pauses.
func TestNewNodeHidesNoTime(t *testing.T) {
	t.Parallel()
	r := newTimedRig(t)
	paused := r.node()
	r.unnoted(endFirst)
	started := r.node()
	r.unnoted("update members set ends_at = now() where id = 2")
	started.expect("b/member/2")
	paused.expect("a/member/1", "b/member/2")
}

func TestOldLooksAreForgotten(t *testing.T) {
	t.Parallel()
	r := newTimedRig(t)
	n := r.node()
	r.exec("insert into tenantry_outbox.looks (until) values (now() - interval '1 day')")
	r.unnoted(endFirst)
	n.expect("a/member/1")
	if rows := r.exec("select count(*) from tenantry_outbox.looks"); rows != "1" {
		t.Errorf("%s looks are left, want 1", rows)
	}
}

func TestManyRowsEndTogether(t *testing.T) {
	t.Parallel()
	r := newTimedRig(t)
	n := r.node()
	r.unnoted(fmt.Sprintf(`insert into members (id, org, ends_at)
		select 10 + i, 'many', now() from generate_series(0, %d) i`, maxRows))
	n.expect("*/member")
	n.expect()
}

// lock locks tables until the session commits.
func (r *rig) lock(tables string) session {
	r.Helper()
	app := r.connect("app")
	app.exec("begin; lock table " + tables)
	return app
}

func TestLockedTablesWithoutADueTime(t *testing.T) {
	t.Parallel()
	file := strings.Replace(kindsWith(`ends_at, ends_at + 3 days, '"startsAt"', each year`),
		"key: changed.member", "key: changed.member, times: [at = now() - 14 days]", 1)
	const addAt = "; alter table grants add at timestamptz default now()"
	r := newRigWith(t, appSchema+addTimes+addAt, file)
	nodes := []*testNode{r.node(), r.node()}
	expect := func(want ...string) {
		t.Helper()
		for _, n := range nodes {
			n.expect(want...)
		}
	}
	r.unnoted("update members set ends_at = now() + '30 min'")
	expect()

	// No look sees these rows. One of them still waits when the lock begins.
	r.exec(endFirst + "; insert into grants values (1, 'guest')")
	nodes[1].relayAll()
	r.exec("update members set ends_at = now() + '20 min' where id = 2")
	app := r.lock("members, grants")
	r.exec("insert into prices values ('p', 1)")
	expect("*/price/p", "a/member/1", "b/member/2")
	expect()
	app.exec("commit")
	expect()

	r.lock("grants")
	r.exec("update members set status = 'gone' where id = 2")
	expect("b/member/2")
	r.exec("truncate prices")
	expect("*/price")
	expect()
}

// movableClock puts the clock of looks ahead by the interval in the table clock.
var movableClock = fakeClock("interval '0' as ahead", "clock_timestamp() + (table public.clock)")

// fakeClock returns SQL that creates the table clock with one column, and makes the outbox take the
// time from an expression.
func fakeClock(column, expression string) string {
	return `create table clock as select ` + column + `;
		grant select on clock to tenantry;
		do $$ begin
			execute string_agg(replace(pg_get_functiondef(('tenantry_outbox.' || name)::regproc),
				'clock_timestamp()', '(` + expression + `)'), ';')
			from unnest(array['look', 'survey', 'calm']) as name;
		end $$`
}

func TestTimePassesDuringALock(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, appSchema+addTimes, kindsWith(`ends_at, ends_at + 72 hours, '"startsAt"'`))
	r.exec(movableClock)
	n := r.node()
	other := r.node()
	app := r.connect("app")
	app.exec("set timezone = 'Asia/Kolkata'; set datestyle = 'SQL, DMY'")
	for _, change := range []string{
		"ends_at = due", "ends_at = due - interval '72 h'", `"startsAt" = due at time zone 'UTC'`,
	} {
		for _, atLock := range []string{"seen by a look", "relayed by another node", "waiting"} {
			t.Logf("%s, %s", change, atLock)
			app.exec("begin; update members set " + change +
				" from (select now() + ahead + '15 min' from clock) as t(due) where id = 1")
			n.expect()
			app.exec("commit")
			if atLock != "waiting" {
				other.relayAll()
			}
			if atLock == "seen by a look" {
				if err := n.try(); err != nil {
					t.Fatal(err)
				}
			}
			app.exec("begin; lock table members")
			n.expect("a/member/1")
			r.exec("update clock set ahead = ahead + '10 min'")
			n.expect()
			r.exec("update clock set ahead = ahead + '10 min'")
			n.expect("*/member")
			if !slices.Equal(n.old, []string{"member"}) {
				t.Errorf("the kinds %q are old, want member", n.old)
			}
			n.old = nil
			app.exec("commit")
		}
	}
}

func TestLockAfterUnknownTimes(t *testing.T) {
	t.Parallel()
	for name, sql := range map[string]string{
		"rewritten table": "alter table members alter ends_at type timestamptz using now() + '30 min'",
		"crash":           "truncate tenantry_outbox.counter",
		"shed rows":       "insert into tenantry_outbox.outbox (xid) values (1)",
		"forgotten rounds": `insert into tenantry_outbox.counter (round, life, done)
			select round + 5000, life, done from tenantry_outbox.latest`,
	} {
		t.Run(name, func(t *testing.T) {
			r := newTimedRig(t)
			n := r.node()
			n.expect()
			r.exec(sql)
			r.lock("members")
			if err := n.try(); err != nil { // finds the change
				t.Fatal(err)
			}
			n.take()
			n.old = nil
			n.lastLook.Calm = "" // as after 10 s
			n.expect("*/member")
			if n.old != nil {
				t.Errorf("the kinds %q are old, want none", n.old)
			}
		})
	}
}

func TestOldWrittenTimesAreForgotten(t *testing.T) {
	t.Parallel()
	r := newTimedRig(t)
	n := r.node()
	r.exec("insert into tenantry_outbox.written (round) values (-5000), (-4000); " + endFirst)
	n.expect("a/member/1")
	if oldest := r.exec("select min(round) from tenantry_outbox.written"); oldest != "-4000" {
		t.Errorf("the oldest round is %s, want -4000", oldest)
	}
}

// TestManyLockedTables has so many tables that a wait for each would make the look time out.
func TestManyLockedTables(t *testing.T) {
	// Not parallel: one look at all tables must end within queryTimeout.
	var schema, tables, locks strings.Builder
	for i := range 64 {
		fmt.Fprintf(&schema, "; create table t%d (ends_at timestamptz)", i)
		fmt.Fprintf(&tables, "\n        t%d: {times: [ends_at]}", i)
		fmt.Fprintf(&locks, "; lock table t%d", i)
	}
	r := newRigWith(t, appSchema+schema.String(),
		strings.Replace(appKinds, "tables:", "tables:"+tables.String(), 1))
	n := r.node()
	r.connect("app").exec("begin" + locks.String())
	n.expect()
	if problem := n.lastLook.Problem; problem != "" {
		t.Error(problem)
	}
}

func TestLockedLookUpOfATime(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, appSchema+"; alter table grants add ends_at timestamptz",
		strings.Replace(appKinds, "key: changed.member", "key: changed.member, times: [ends_at]", 1))
	n := r.node()
	r.unnoted("update grants set ends_at = now()")
	n.expect("a/member/1")
	r.unnoted("update grants set ends_at = now()")
	r.connect("app").exec("begin; lock table members")
	n.expect("*/member")
}

func TestUnreadableTimes(t *testing.T) {
	t.Parallel()
	for sql, reason := range map[string]string{
		"alter table members enable row level security":    "row-level security",
		"revoke select (ends_at) on members from tenantry": "permission denied",
		"alter table members alter ends_at type date":      "no column ends_at of the type",
		"alter table members drop ends_at":                 "no column ends_at of the type",
	} {
		r := newTimedRig(t)
		n := r.node()
		r.exec(sql)
		n.expect("*/member")
		n.expect("*/member")
		for _, got := range []string{r.check(), strings.Join(n.Degraded(), "\n")} {
			if !strings.Contains(got, reason) {
				t.Errorf("%s: %q lacks %q", sql, got, reason)
			}
		}
	}
}

func TestClockStepsBack(t *testing.T) {
	t.Parallel()
	r := newTimedRig(t)
	n := r.node()
	r.unnoted(endFirst)
	n.expect("a/member/1")
	n.lastLook.At = n.lastLook.At.Add(time.Hour)
	r.exec("update tenantry_outbox.looks set until = until + '1 h'")
	n.expect("*/member")
	r.unnoted(endFirst)
	n.expect("a/member/1")

	// The clock has made up for the step before the next look.
	n.lastLook.received = n.lastLook.received.Add(-time.Minute)
	n.expect("*/member")
	if n.old != nil {
		t.Errorf("the kinds %q are old, want none", n.old)
	}
}

func TestTimesNeedTheirMigration(t *testing.T) {
	t.Parallel()
	old := newRigAfter(t, migrationOfFormat1)
	for _, r := range []*rig{old, newRig(t)} {
		r.exec(addTimes)
		n, without := r.node(), r.node()
		r.set = parseKinds(t, kindsWithTimes)
		n.SetKinds(r.set)
		n.expectNoProof("lacks times [ends_at, startsAt]")
		if problems := r.check(); !strings.Contains(problems, "lacks times") {
			t.Errorf("the check finds %q", problems)
		}
		r.migrate()
		without.expect("*/*")
		if err := n.try(); err != nil || !slices.Contains(n.take(), "*/*") {
			t.Errorf("after the migration: %v, or no doubt", err)
		}
		without.SetKinds(r.set)
		without.expect("*/member")
		r.unnoted(endFirst)
		n.expect("a/member/1")
	}
}

func TestFailedLookGivesNoProof(t *testing.T) {
	t.Parallel()
	r := newTimedRig(t)
	n, other := r.node(), r.connect("app")
	r.unnoted(endFirst)
	other.exec("begin; lock table tenantry_outbox.looks")
	n.expectNoProof("cannot look for times")
	other.exec("commit")
	n.expect("a/member/1")
}

func TestMigrationRefusesOtherTypes(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.set = parseKinds(t, kindsWithTimes)
	for _, typ := range []string{"date", "bigint", "text", "timestamptz[]", "time"} {
		_, err := r.connect("app").try("alter table members add ends_at " + typ + ";" + r.migration())
		if err == nil || !strings.Contains(err.Error(), "no column ends_at of the type timestamptz") {
			t.Errorf("%s: %v", typ, err)
		}
	}
}

// TestNoTimeIsMissed has rows that end around their commits. Each node keeps the members that were
// active when it last heard of them. None of them may have ended before a proof.
func TestNoTimeIsMissed(t *testing.T) {
	t.Parallel()
	r := newTimedRig(t)
	random := rand.New(rand.NewPCG(7, 1))
	nodes := []*testNode{r.node(), r.node(), r.node()}
	active := []map[string]bool{{}, {}, {}}
	writer, reader := r.connect("app"), r.connect("app")
	members := func(condition string) []string {
		return strings.Fields(reader.exec(
			"select string_agg(org || '/member/' || id, ' ') from members where " + condition))
	}
	for id := 10; id < 200; id++ {
		writer.exec(fmt.Sprintf(`begin; insert into members (id, org, ends_at)
			values (%d, 't%[1]d', clock_timestamp() + '%d ms')`, id, random.IntN(200)-20))
		if random.IntN(2) == 0 {
			writer.exec("commit")
		}
		i, ended := random.IntN(len(nodes)), members("ends_at < now()")
		if err := nodes[i].try(); err != nil {
			t.Fatal(err)
		}
		running := members("ends_at >= now()")
		for _, item := range nodes[i].take() {
			active[i][item] = slices.Contains(running, item)
		}
		for _, item := range ended {
			if isActive, isKnown := active[i][item]; isActive || !isKnown {
				t.Fatalf("node %d has a proof without the end of %s", i, item)
			}
		}
	}
}
