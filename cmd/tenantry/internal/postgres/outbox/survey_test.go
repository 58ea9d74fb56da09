package outbox

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

// stoppedClock gives looks and surveys a clock that only the test moves.
var stoppedClock = fakeClock("timestamptz '2100-01-31 23:59 UTC' as at", "table public.clock")

// TestSurveyOfAQuietServer has a server on which no other transaction ends.
func TestSurveyOfAQuietServer(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t, "autovacuum=off")
	r := copyDatabase(t, server, appTemplate, appKinds)
	r.exec(stoppedClock + `; create schema other; create table other.prices (code text);
		grant usage on schema other to tenantry`)
	n := r.replica()
	n.expect()
	n.expectPoll()

	app := r.lock("tenantry_outbox.outbox") // neither reads a row
	n.expect()
	n.expectPoll()
	app.exec("commit")
	r.exec("update members set status = 'x' where id = 1")
	n.expect("a/member/1")
	r.exec("update members set status = 'x' where id = 2")
	n.expectPoll("b/member/2")
	n.expect()

	// Neither a crash nor a new session needs a commit.
	r.admin("checkpoint")
	n.expect()
	if err := server.Restart(); err != nil {
		t.Fatal(err)
	}
	n.db.pool.Reset()
	n.expect("*/*")
	n.expect()
	r.url = server.URL("tenantry", r.database) + "&search_path=other,public"
	n.db.pool.Reset()
	n.expectNoProof("trigger of table")
}

func TestOutdatedFootprintOutlastsAFailedProof(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n := r.node()
	r.exec("truncate prices")
	if _, _, err := n.survey(t.Context()); err != nil { // the inspection then fails
		t.Fatal(err)
	}
	n.expect("*/price")
}

// TestSwappedSchemas changes what a name means, but no row about a table.
func TestSwappedSchemas(t *testing.T) {
	t.Parallel()
	const schema = `create schema a; create schema b;
		create table a.one (code text); create table b.one (code text);
		create table a.two (code text); create table b.two (code text)`
	const kind = `
  - {name: %s, class: reference, ttl: 1h, origin: {one: "/{tenant}/{key}"},
     postgres: {tables: {%s: {key: changed.code}}}}`
	r := newRigWith(t, schema, fmt.Sprintf("kinds:"+kind+kind, "one", "a.one", "two", "b.two"))
	n := r.node()
	n.expect()
	r.exec("alter schema a rename to c; alter schema b rename to a; alter schema c rename to b")
	n.expectNoProof("trigger of table")
}

// calmRig has a node whose database has a stopped clock.
type calmRig struct {
	*rig
	node *testNode
	app  session
}

func newCalmRig(t *testing.T, times string) calmRig {
	t.Helper()
	r := newRigWith(t, appSchema+addTimes, kindsWith(times))
	calm := calmRig{r, r.node(), r.connect("app")}
	r.exec(stoppedClock)
	calm.node.lastLook = &look{At: time.Date(2100, 1, 31, 23, 59, 0, 0, time.UTC)}
	calm.proveAfter(0)
	return calm
}

// proveAfter moves the clock, and returns the changes before a proof, and whether it had a look.
func (r calmRig) proveAfter(seconds int) (heard []string, hasLooked bool) {
	r.Helper()
	r.app.exec(fmt.Sprintf("update clock set at = at + '%d s'", seconds))
	last := r.node.lastLook
	last.sent = time.Now().Add(time.Hour) // the speed of the test must not matter
	last.received = last.sent
	if err := r.node.try(); err != nil {
		r.Fatal(err)
	}
	return r.node.take(), r.node.lastLook != last
}

func TestCalmHidesNoTime(t *testing.T) {
	t.Parallel()
	r := newCalmRig(t, "ends_at, ends_at + 1 minute")
	random := rand.New(rand.NewPCG(5, 8))
	due := make(map[int][]string) // by second
	skipped := 0
	for second := range 150 {
		if random.IntN(12) == 0 {
			id := 10 + second
			wait := random.IntN(15)
			r.app.exec(fmt.Sprintf(`insert into members (id, org, ends_at)
				select %d, 'a', at + '%d.5 s' from clock`, id, wait))
			for _, at := range []int{second, second + wait, second + wait + 60} {
				due[at] = append(due[at], fmt.Sprint("a/member/", id))
			}
			if random.IntN(2) == 0 {
				r.node.relayAll()
			}
		}
		want := slices.Compact(slices.Sorted(slices.Values(due[second])))
		heard, hasLooked := r.proveAfter(1)
		if !slices.Equal(heard, want) {
			t.Fatalf("second %d: the proof follows %q, want %q", second, heard, want)
		}
		if !hasLooked {
			skipped++
		}
	}
	if skipped == 0 {
		t.Error("no proof has skipped its look")
	}
}

func TestCalmEnds(t *testing.T) {
	t.Parallel()
	const rewrite = `alter table members alter ends_at type timestamptz
		using case id when 1 then timestamptz '2100-01-31 23:59:04.5 UTC' end`
	const newZone = `do $$ begin
		execute format('alter database %I set timezone = %L', current_database(), 'Asia/Tokyo'); end $$`
	for name, c := range map[string]struct {
		sql     string
		seconds []int
		want    string
	}{
		"a month begins":       {"select 1", []int{55, 2, 2}, ",,*/member"},
		"the clock jumps":      {"select 1", []int{100}, "*/member"},
		"the clock steps back": {"select 1", []int{-7200}, "*/member"},
		"another zone":         {newZone, []int{1}, "*/member"},
		"a rewritten table":    {rewrite, []int{1, 1, 1}, "*/member,,a/member/1"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newCalmRig(t, "ends_at, each month")
			r.proveAfter(1)
			if _, hasLooked := r.proveAfter(1); hasLooked {
				t.Fatal("there is no calm")
			}
			r.exec(c.sql)
			var got []string
			for _, seconds := range c.seconds {
				heard, _ := r.proveAfter(seconds)
				got = append(got, strings.Join(heard, " "))
			}
			if strings.Join(got, ",") != c.want {
				t.Errorf("the proofs follow %q, want %q", got, c.want)
			}
		})
	}
}
