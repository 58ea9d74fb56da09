package outbox

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
)

// stampedFile returns the kind k with a query, its derived entries, and their stamp.
func stampedFile(t *testing.T, database *postgres.Database, query string) string {
	t.Helper()
	draft := parseKinds(t, "kinds:"+kindOf("k", query)).Kind("k")
	derived, err := depend.Derive(t.Context(), database, draft)
	if err != nil {
		t.Fatal(err)
	}
	var entries []string
	for _, e := range derived.Entries {
		entries = append(entries, e.String())
	}
	stamp := kinds.NewStamp(draft.Query(), derived.Tables(), nil)
	return "kinds:" + strings.TrimSuffix(kindOf("k", query, entries...), "}}") +
		",\n  derived: " + string(stamp) + "\n  }}"
}

// The view uses each column, so that no later one needs a migration for its triggers.
const (
	seatsSchema = `
		create table orgs (id int primary key, parent int);
		create table seats (id int primary key, org int, ends_at timestamptz);
		create table perks (seat int);
		create index on orgs (parent);
		create index on seats (ends_at);`
	seatsView = `create or replace view seated as select o.id as tenant, s.id as key, parent, ends_at,
		(select count(*) from perks where seat = s.id) from orgs o join seats s on `
	ownSeats, parentSeats = "s.org = o.id", "s.org in (o.id, o.parent)"
)

func newSeatsRig(t *testing.T) (r *rig, derive func(query string) string) {
	t.Helper()
	r = newRig(t)
	r.exec(seatsSchema + seatsView + ownSeats)
	database := &postgres.Database{Pool: r.pool()}
	return r, func(query string) string { return stampedFile(t, database, query) }
}

func (r *rig) migrateTo(file string) {
	r.Helper()
	r.set = parseKinds(r.T, file)
	r.migrate()
}

func TestReplacedViewOutdatesDerivedTables(t *testing.T) {
	t.Parallel()
	r, derive := newSeatsRig(t)
	r.exec(`create function is_listed(int) returns bool language sql stable security definer
		as 'select exists (select from orgs where parent = $1)'`)
	for _, condition := range []string{
		parentSeats,
		"s.org = o.parent",
		"s.org = o.id or s.org is null",
		ownSeats + " and ends_at > now()",
		ownSeats + " and not exists (select from seats x where x.org = s.org and x.id > s.id)",
		ownSeats + " and is_listed(o.id)",
		ownSeats + " and exists (select from prices)",
	} {
		r.exec(seatsView + ownSeats)
		r.migrateTo(derive("table seated"))
		n := r.node()
		r.exec(seatsView + condition)
		n.expectNoProof("would miss changes")
		r.migrate()
		n.expectNoProof("tenantry postgres tables")
		if got := r.check(); !strings.Contains(got, "would miss changes") {
			t.Errorf("%s: the check finds %q", condition, got)
		}

		n.take()
		r.migrateTo(derive("table seated"))
		n.SetKinds(r.set)
		n.expect("*/*", "*/k")
		n.cfg.Pool.Close()
	}
}

func TestUnclearViewCostsTheProof(t *testing.T) {
	t.Parallel()
	r, derive := newSeatsRig(t)
	r.migrateTo(derive("table seated"))
	n := r.node()
	r.exec(seatsView + ownSeats + " and exists (select from orgs tablesample system (100))")
	n.expectNoProof("cannot follow the query")
	r.exec(seatsView + ownSeats)
	n.expect("*/k")
}

func TestHarmlessChangesKeepTheProof(t *testing.T) {
	t.Parallel()
	r, derive := newSeatsRig(t)
	r.migrateTo(derive("table seated"))
	n := r.node()
	for _, change := range []string{
		seatsView + "o.id = s.org and ends_at is null",
		"alter table seats drop constraint seats_pkey, add note text",
		"create unique index on seats (org); truncate perks",
	} {
		r.exec(change)
		n.expect("*/k")
	}
}

func TestStampOfAnotherQueryCostsTheProof(t *testing.T) {
	t.Parallel()
	r, derive := newSeatsRig(t)
	file := derive("table seated")
	r.migrateTo(file)
	n := r.node()
	file = strings.Replace(file, "table seated", "select tenant, key from seated", 1)
	n.SetKinds(parseKinds(t, file))
	n.expectNoProof("derived from another query")
	n.take()
	n.SetKinds(parseKinds(t, strings.Replace(file, "derived:", "#", 1)))
	n.expect("*/k")
}

func TestNewKeyRestoresTheProof(t *testing.T) {
	t.Parallel()
	r, derive := newSeatsRig(t)
	r.migrateTo(derive("select org as tenant, org as key, ends_at from seats " +
		"where id in (select max(id) from seats group by org)"))
	n := r.node()
	r.exec("alter table seats drop constraint seats_pkey, add note text")
	n.expectNoProof("would miss changes")
	n.take()
	r.exec("create unique index on seats (id)")
	n.catalog.expires = n.catalog.expires.Add(-coverageRetry - time.Second)
	n.expect("*/k")
}

func TestTablesByHandOnlyWarn(t *testing.T) {
	t.Parallel()
	r, derive := newSeatsRig(t)
	file := derive("table seated")
	for _, edited := range []string{
		strings.Replace(file, "derived:", "#", 1),
		strings.Replace(file, ", key: changed.seat", "", 1),
	} {
		r.exec(seatsView + ownSeats)
		r.migrateTo(edited)
		n := r.node()
		var log strings.Builder
		n.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		for _, step := range []struct {
			condition string
			warnings  int
		}{{ownSeats, 0}, {parentSeats, 1}, {parentSeats, 1}, {ownSeats + " and ends_at > now()", 2}} {
			r.exec(seatsView + step.condition)
			n.expect("*/k")
			got := strings.Count(log.String(), "fewer changes than the derived mapping seats")
			if got != step.warnings {
				t.Errorf("%s: want %d warnings, got\n%s", step.condition, step.warnings, &log)
			}
		}
	}
}

func TestNewBlindSpotWarns(t *testing.T) {
	t.Parallel()
	r, derive := newSeatsRig(t)
	r.migrateTo(derive("table seated"))
	n := r.node()
	var log strings.Builder
	n.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	r.exec("create materialized view paid as select 1 as org;" +
		seatsView + ownSeats + " and o.id in (table paid)")
	r.migrate()
	n.expect("*/*")
	if !strings.Contains(log.String(), "paid can have no trigger") {
		t.Errorf("the log has no warning:\n%s", &log)
	}
}

func TestRefreshOfMaterializedViewIsNoticed(t *testing.T) {
	t.Parallel()
	r, derive := newSeatsRig(t)
	r.exec(`create materialized view paid as select seat from perks;
		create unique index on paid (seat);
		create view paid_seats as table paid`)
	for _, source := range []string{"paid", "paid_seats"} {
		r.migrateTo(derive("select org as tenant, id as key from seats, " + source + " where seat = id"))
		n := r.node()
		for _, how := range []string{"", "concurrently", "concurrently"} {
			r.exec("insert into perks select count(*) from perks")
			n.expect()
			n.old = nil
			r.exec("refresh materialized view " + how + " paid")
			n.expect("*/k")
			if len(n.old) == 0 {
				t.Errorf("refresh %s has declared nothing old", how)
			}
		}
	}
}

// TestDerivedCoverage keeps a file while its view changes. Unless that costs the proof, each proof
// must follow the name of each changed item.
func TestDerivedCoverage(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n, app := r.node(), r.connect("app")
	createDrawnTables(app)
	pool := r.pool()
	var refused, kept int
	for seed := range derivedSeeds() / 10 {
		d := &drawer{Rand: rand.New(rand.NewPCG(seed, 2))}
		inner := d.query(1, nil)
		if seed%3 == 0 {
			inner = shaper{d}.shape(0)
		}
		const view = "create or replace view items as select a as tenant, b as key, c from (%s) q"
		app.exec(d.setUp() + ";" + fmt.Sprintf(view, inner))
		file := stampedFile(t, &postgres.Database{Pool: pool}, "table items")
		r.set = parseKinds(t, file)
		n.SetKinds(r.set)
		for range 3 {
			edited := d.edit(inner)
			if _, err := app.try(fmt.Sprintf(view, edited)); err != nil {
				continue
			}
			app.exec(r.migration())
			if err := n.try(); err != nil {
				refused += strings.Count(err.Error(), "would miss changes")
				continue
			}
			kept++
			n.take()
			d.updateColumns(app, n, "table items")
			if t.Failed() {
				t.Fatalf("seed %d\n%s\n%s\n%q\n%s", seed, inner, edited, d.views, file)
			}
		}
		app.exec("drop view items")
		for _, view := range slices.Backward(d.views) {
			app.exec("drop view " + strings.Fields(view)[2])
		}
	}
	t.Logf("%d edits cost the proof, and %d did not", refused, kept)
	if refused == 0 || kept == 0 {
		t.Error("the changes are too alike to show anything")
	}
}
