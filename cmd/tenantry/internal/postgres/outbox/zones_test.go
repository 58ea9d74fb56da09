package outbox

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
)

func kindsWith(times string) string {
	return strings.Replace(appKinds, "key: changed.id", "key: changed.id, times: ["+times+"]", 1)
}

// setZone gives new sessions a zone, and lets the nodes find it.
func (r *rig) setZone(name string, nodes ...*testNode) {
	r.Helper()
	r.exec(fmt.Sprintf("alter database %s set timezone = '%s'", r.database, name))
	for _, n := range nodes {
		var got string
		n.cfg.SetZone = func(name string) { got = name }
		n.expect("*/member")
		n.expect("*/member")
		if got != name {
			r.Fatalf("reads have the zone %q, want %q", got, name)
		}
	}
}

func TestShiftedTimesPass(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, appSchema+addTimes,
		kindsWith(`ends_at + 3 days, ends_at = now() - 14 days, '"startsAt" - 2 hours'`))
	n := r.node()
	other := r.node()
	for _, change := range []string{
		"ends_at = now() - interval '3 d'", "ends_at = now() - interval '14 d'",
		`"startsAt" = now() + '2 h'`,
	} {
		r.unnoted("update members set " + change + " where id = 1")
		n.expect("a/member/1")
		other.expect("a/member/1")
		n.expect() // the other node has left the row out
	}
	for _, never := range []string{"now()", "'infinity'", "'294276-12-31'", "'4713-01-01 BC'"} {
		r.unnoted("update members set ends_at = " + never)
		n.expect()
	}

	// Daylight saving time has begun yesterday.
	day := time.Now().UTC().AddDate(0, 0, -1).YearDay() - 1
	r.setZone(fmt.Sprintf("WIN0SUM,%d/12,%d", day, (day+100)%365), n)
	r.unnoted("update members set ends_at = now() - interval '71 h' where id = 2")
	n.expect("b/member/2")
	if problems := r.check(); problems != "" {
		t.Error(problems)
	}
}

func TestPeriodBegins(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, appSchema, kindsWith("each month"))
	n := r.node()
	r.setZone("America/Lima", n)
	start, err := time.Parse(`"`+time.RFC3339+`"`,
		r.exec("select to_json(greatest(date_trunc('month', now()), date_trunc('month', now(), 'UTC')))"))
	if err != nil {
		t.Fatal(err)
	}
	n.lastLook.Calm = ""
	n.lastLook.At = start.Add(time.Microsecond)
	n.expect()
	n.lastLook.Calm = ""
	n.lastLook.At = start.Add(-time.Microsecond)
	n.expect("*/member")
	n.expect()
	if problems := r.check(); problems != "" {
		t.Error(problems)
	}
}

// deriveWithView derives a query, and expects the same from its view.
func deriveWithView(t rapid.TB, app session, database *postgres.Database,
	query string) *depend.Derivation {
	t.Helper()
	view := app.exec("create view items as " + query + "; select pg_get_viewdef('items')")
	defer app.exec("drop view items")
	var derived *depend.Derivation
	var got [2][]string
	for i, sql := range []string{"table items", query} {
		var err error
		kind := parseKinds(app.T, "kinds:"+kindOf("k", sql)).Kind("k")
		derived, err = depend.Derive(app.Context(), database, kind)
		if err != nil || len(derived.Uncovered) > 0 {
			t.Fatalf("%s\n%s\n%v, %v", query, view, derived, err)
		}
		for _, e := range derived.Entries {
			got[i] = append(got[i], e.String())
		}
		slices.Sort(got[i])
	}
	if !slices.Equal(got[0], got[1]) {
		t.Errorf("%s\n%s\n view: %q\nquery: %q", query, view, got[0], got[1])
	}
	return derived
}

func TestViewOfAnyShapeDerivesTheSame(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	app := r.connect("app")
	createDrawnTables(app)
	for i := range drawnTables {
		app.exec(fmt.Sprintf("alter table t%d add primary key (c)", i))
	}
	database := &postgres.Database{Pool: r.pool()}
	for seed := range derivedSeeds() {
		d := &drawer{Rand: rand.New(rand.NewPCG(seed, 2)), aliases: int(seed) * 1000}
		inner := d.one(d.query(1+d.IntN(2), nil), shaper{d}.shape(1))
		app.exec("select 1;" + strings.Join(d.views, ";"))
		deriveWithView(t, app, database, "select a as tenant, b as key, c from ("+inner+") q")
	}
}

// drawTimedQuery draws a query whose column is_on compares the table terms with now().
func drawTimedQuery(t *rapid.T) string {
	one := func(of ...string) string { return rapid.SampledFrom(of).Draw(t, "part") }
	step := func() string {
		length := one("1 day", "2 days", "24 hours", "1 day -90 min")
		return one(" + ", " - ") + fmt.Sprintf(one("interval '%s'", "'%s'::interval"), length)
	}
	wrap := func(value string) string {
		form := one("%s"+step(), "%s", "coalesce(%s, 'infinity')", "greatest(%s, b)"+step(),
			"least(b"+step()+", (%s))")
		return fmt.Sprintf(form, value)
	}
	clock := one("now()"+step(), "now()", "now()"+step()+step())
	column := wrap("a")
	inner := wrap("a")
	if one("", "", "", "calendar") != "" {
		clock = one("now()", "now() - interval '1 day'", "now()::date", "date_trunc('hour', now())")
		column = one("a", "a + 1", "a::timestamptz + interval '1 day'")
		inner = "day"
	}
	form := one("%s > %s", "%[2]s <= %[1]s", "%[2]s between b and %[1]s")
	return "with c as (select id, " + inner + " as a, b from terms) " +
		"select 1 as tenant, id as key, " + fmt.Sprintf(form, column, clock) + " as is_on from c"
}

// isNamed returns a condition for the rows that a look between since and until names for a time.
func isNamed(t kinds.Time) string {
	const span = "since, until, current_setting('timezone')"
	if t.Period != "" {
		return fmt.Sprintf("(select tenantry_outbox.begins('%s', %s))", t.Period, span)
	}
	return fmt.Sprintf("%s <@ (select range_agg(tstzrange(low, high)) "+
		"from tenantry_outbox.spans('{%s}', '{%s}', %s))", t.Column,
		strings.Join(t.ColumnShift.Steps(), ","), strings.Join(t.ClockShift.Steps(), ","), span)
}

// TestTimesAcrossDaylightSaving moves the clock of a query through the days around a change of a
// zone's offset. Each look must name the rows whose result has changed since the last one.
func TestTimesAcrossDaylightSaving(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	app := r.connect("app")
	app.exec("create table terms (id int, a timestamptz, b timestamptz, day date)")
	database := &postgres.Database{Pool: r.pool()}
	changes := [][2]string{
		{"Europe/Berlin", "2024-03-31 01:00Z"}, {"CET", "2024-10-27 01:00Z"},
		{"America/Havana", "2024-03-10 05:00Z"}, {"America/Havana", "2024-11-03 05:00Z"},
		{"America/Santiago", "2024-04-07 03:00Z"}, {"Australia/Lord_Howe", "2024-04-06 15:00Z"},
		{"Antarctica/Troll", "2024-03-31 01:00Z"},
	}
	look := func(t rapid.TB, query string, change [2]string, minutes int) (changed, named int) {
		var conditions []string
		for _, at := range deriveWithView(t, app, database, query).Entries[0].Times {
			conditions = append(conditions, isNamed(at))
		}
		resultAt := func(clock string) string { return strings.ReplaceAll(query, "now()", clock) }
		counts := app.exec(fmt.Sprintf(`set jit = off; set timezone = '%s'; truncate terms;
			insert into terms select n, a, case when n %% 5 = 0 then a + '1 h' end,
				case when n %% 50 = 0 then a end
			from generate_series(-250, 250) n,
				lateral (select timestamptz '%s' + n * interval '20 min') t(a);
			select concat_ws(' ', count(*) filter (where has_changed and is_named is not true),
				count(*) filter (where has_changed), count(*) filter (where is_named))
			from generate_series(-2, 2) d, generate_series(-4, 4) n,
				lateral (select timestamptz '%[2]s' + (d * 1440 + n * 30 + %d.5) * interval '1 m') s(since),
				lateral (select since + '30 min') u(until),
				lateral (select bool_or(is_on) <> bool_and(is_on) as has_changed, %s as is_named
					from ((%s) union all (%s)) q join terms on id = key group by id, a, b) looks`,
			change[0], change[1], minutes,
			strings.Join(conditions, " or "), resultAt("since"), resultAt("until")))
		var missed int
		if _, err := fmt.Sscan(counts, &missed, &changed, &named); err != nil || missed > 0 {
			t.Fatalf("%s: %d rows are missed, %v", query, missed, err)
		}
		return changed, named
	}
	rapid.Check(t, func(t *rapid.T) {
		look(t, drawTimedQuery(t), rapid.SampledFrom(changes).Draw(t, "change"),
			rapid.IntRange(0, 29).Draw(t, "minutes"))
	})

	// The plain forms name few other rows.
	for _, isOn := range []string{"a + interval '1 day' > now()", "a > now() - interval '1 day'"} {
		for _, change := range changes {
			query := "select 1 as tenant, id as key, " + isOn + " as is_on from terms"
			changed, named := look(t, query, change, 0)
			if changed == 0 || named > 2*changed {
				t.Errorf("%s, %s: %d rows have changed, and %d are named", isOn, change, changed, named)
			}
		}
	}
}

func TestNewTimesNeedFormat3(t *testing.T) {
	t.Parallel()
	r := newRigAfter(t, migrationOfFormat2)
	r.exec(addTimes)
	n := r.node()
	for _, times := range []string{"each day", "ends_at + 3 days"} {
		n.SetKinds(parseKinds(t, kindsWith(times)))
		n.expectNoProof("lacks times [" + times + "]")
	}
}
