package outbox

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	seatSchema = `
		create table "User" (id int primary key, "logCount" int default 0);
		create table seats (id serial, org text, person int);
		create index on seats (person);
		create view people as table "User";
		insert into seats (org, person) values ('a', 1), ('b', 1), (null, 1);
		insert into "User" select generate_series(1, 200);
		insert into seats (org, person)
			select 'd', n from generate_series(10, 200) n, generate_series(1, 75);
		insert into seats (org, person) select 'c', 3 from generate_series(1, 500);
		insert into seats (org, person) select n, 4 from generate_series(1, 30000) n`
	seatKinds = `
kinds:
  - name: seat
    class: critical
    ttl: 1h
    postgres:
      query: select org as tenant, person as key from seats
      tables:
        seats: {tenant: changed.org}
        %s`
	orgsOfUser = "select org from seats where person = changed.id"
)

func TestLookUpWithSeveralRows(t *testing.T) {
	t.Parallel()
	for _, form := range []string{
		"(%s)", "%s", "((%s))", "(%s)::text", "(with o as (%s) table o)", "(%s) union (values ('a'))",
		"unnest(array(%s))", "(%s order by 1 limit 5)",
	} {
		entry := `'"User"': {key: changed.id, tenant: "` + fmt.Sprintf(form, orgsOfUser) + `"}`
		r := newRigWith(t, strings.Replace(seatSchema, "30000", "1", 1), fmt.Sprintf(seatKinds, entry))
		n := r.node()
		r.exec(`update "User" set "logCount" = 1 where id = 1`)
		n.expect("a/seat/1", "b/seat/1")
	}
}

func TestLargeLookUpsNameMore(t *testing.T) {
	// Not parallel: a round with large look-ups must end within queryTimeout.
	r := newRigWith(t, seatSchema, fmt.Sprintf(seatKinds, `'"User"': {tenant: (`+orgsOfUser+
		`), key: (select id from seats where person = changed.id and id <> 3)}`))
	n := r.node()
	for id, want := range map[int][]string{
		1: {"a/seat/1", "a/seat/2", "b/seat/1", "b/seat/2"}, 2: nil, 3: {"c/seat"}, 4: {"*/seat"},
	} {
		r.exec(fmt.Sprint(`update "User" set "logCount" = 1 where id = `, id))
		n.expect(want...)
	}
	r.exec(`delete from "User" where id >= 10`)
	n.expect("d/seat")
	if faults := n.Degraded(); strings.Contains(strings.Join(faults, ""), "names no item") {
		t.Error(faults)
	}
}

func TestErrorsOfTheMigration(t *testing.T) {
	t.Parallel()
	r := newRigWith(t, seatSchema, fmt.Sprintf(seatKinds, ""))
	for entry, want := range map[string]string{
		`"User": {}`:                        `"user": it does not exist; correct`,
		`people: {}`:                        `"people": people is not a table`,
		`'"User"': {key: changed.logCount}`: `"User": it has no stored column "logcount"`,
		`'"User"': {times: [id]}`:           `"User": table "User" has no column id of the type`,
		`'"User"': {key: (select from)}`:    `"User": syntax error`,
		`'"User"': {key: "(select 1, 2)"}`:  `"User": subquery must return only one column`,
		`'"User"': {key: (select 1 from seats where org = changed.id)}`: `"User": operator does not`,
	} {
		r.set = parseKinds(t, fmt.Sprintf(seatKinds, entry))
		_, err := r.connect("app").try(r.migration())
		got, _ := errors.AsType[*pgconn.PgError](err)
		if got == nil || !strings.HasPrefix(got.Message, "kinds.yaml:10: kind seat, table "+want) ||
			got.InternalQuery != "" || strings.Contains(got.Where, "\n") {
			t.Errorf("%s: %#v", entry, got)
		}
	}
}

func TestCheckWritesNothing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	if problems := r.check(); problems != "" {
		t.Error(problems)
	}
	if size := r.exec("select pg_relation_size('tenantry_outbox.counter')"); size != "0" {
		t.Errorf("the counter has %s bytes", size)
	}
}
