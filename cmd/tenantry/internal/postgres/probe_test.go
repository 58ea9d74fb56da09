package postgres_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

func TestTry(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	hosttest.Must(t, server.Exec("postgres", hosttest.Schema+`;
		create function peek() returns int language plpgsql
		as 'begin return (select count(*) from private); end'`))
	d := &postgres.Database{
		Pool: hosttest.Open(t, server.URL("node", "postgres")), MaxBytes: 1024,
		SampleTime: time.Minute,
	}
	previous := hosttest.Kind(t, byID, "", "").Kinds()[0]
	try := func(query string) error {
		k := hosttest.Kind(t, query, "", "document: {valid: 'doc.n > 0'}").Kinds()[0]
		return d.Try(t.Context(), k, previous, time.Minute)
	}
	const head, usable = "select org as tenant, id as key, ", "<nil>"
	for query, want := range map[string]string{
		head + "1 as n from members":                         usable,
		head + "1 as n from members where false":             usable,
		head + "1 as n from members, generate_series(1, 2)":  usable,
		head + "n from members, generate_series(1, 2) n":     "several rows",
		head + "n from members":                              `"n" does not exist`,
		head + "1 as n from private":                         "permission denied",
		head + "peek() as n from members":                    "fails: ERROR: permission denied",
		head + "1 as n from guarded":                         "row security",
		head + "1 as m from members":                         "no item of a sample",
		head + "(select id from members) as n from members":  "no item of a sample",
		"select members.* from members":                      "tenant does not exist",
		"select to_json(id) as tenant, id as key from parts": "operator does not exist",
	} {
		if err := try(query); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", query, err, want)
		}
	}

	const absentOrBad = head + "1 as n from members where (case when id <> 5 then 'x' end)::bool"
	if err := try(absentOrBad); !errors.Is(err, postgres.ErrNoUsableItem) {
		t.Errorf("a query whose only good item is absent: %v", err)
	}

	withColumns := func(columns string) *kinds.Kind {
		const document = "document: {value: {roles: 'has(doc.roles)'}}"
		return hosttest.Kind(t, head+columns+" from members", "", document).Kinds()[0]
	}
	for columns, isMisspelled := range map[string]bool{
		"1 as note, 1 as rolse": true, "1 as note": false, "1 as remark, 1 as roles": false,
		"array[1] as role_ids": true, "array[1]": true, "1 as role_id, now() as role_changed_at": false,
	} {
		err := d.Try(t.Context(), withColumns(columns), withColumns("1 as note, 1 as roles"), time.Minute)
		if (err != nil) != isMisspelled {
			t.Errorf("%s: got %v", columns, err)
		}
	}

	t.Run("one usable row is enough", rapid.MakeCheck(func(t *rapid.T) {
		good := rapid.SliceOfN(rapid.IntRange(3, 7), 0, 3).Draw(t, "good")
		isGood := fmt.Sprintf("sign(position(id::text in '%v'))::int", good)
		form := rapid.SampledFrom([]string{
			"%s as n from members", "1 / %s as n from members", "1 as n from members where 1 / %s > 0",
		}).Draw(t, "form")
		var want error
		if len(good) == 0 {
			want = postgres.ErrNoUsableItem
		}
		if err := try(head + fmt.Sprintf(form, isGood)); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}))

	d.SampleTime = time.Millisecond
	if err := try(head + "1 as n from members where org = 2 or pg_sleep(0.1) is null"); err != nil {
		t.Errorf("a query that is slow only for all tenants together: %v", err)
	}
}

func TestTryKeepsRowsThatGrantAccess(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	hosttest.Must(t, server.Exec("postgres", hosttest.Schema))
	d := &postgres.Database{Pool: hosttest.Open(t, server.URL("node", "postgres")), MaxBytes: 1024}
	where := func(condition string) string {
		return "postgres: {query: 'select org as tenant, id as key from members where " + condition + "'}"
	}
	for _, test := range []struct {
		kind, before, next string
		isRefused          bool
	}{
		{"user-status", where("true"), where("false"), true},
		{"role", where("true"), where("false"), true},
		{"plan", where("true"), where("false"), true},
		{"role", "items: {a: {}}", where("false"), true},
		{"role", where("pg_sleep(5) is not null"), where("false"), true},
		{"role", where("true"), where("pg_sleep(0.5) is null"), true},
		{"role", where("pg_sleep(5) is not null"), where("(select pg_sleep(2)) is null"), true},
		{"role", where("id = 5"), where("id <> 5"), false},
		{"role", where("id < 0"), where("false"), false},
		{"role", where("gone"), where("false"), false},
		{"credit-config", where("true"), where("false"), false},
	} {
		parse := func(source string) *kinds.Kind {
			text := fmt.Sprintf("kinds: [{name: %s, class: reference, ttl: 1m, %s}]", test.kind, source)
			set, err := kinds.Parse("kinds.yaml", []byte(text), kinds.Options{})
			hosttest.Must(t, err)
			return set.Kinds()[0]
		}
		err := d.Try(t.Context(), parse(test.next), parse(test.before), time.Minute)
		if (err != nil) != test.isRefused || (err != nil && !strings.Contains(err.Error(), "insist")) {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}

// These are the sentences of release 0.8.0.
func TestReportsFailure(t *testing.T) {
	for text, want := range map[string]bool{
		"no connection to the database: failed to connect": true,
		"the query of kind user fails: ERROR":              true,
		"the query of kind user-status fails: ERROR":       false,
		"no proof: no connection to the database":          false,
	} {
		if got := postgres.ReportsFailure([]string{text}, "user"); got != want {
			t.Errorf("%s: got %t", text, got)
		}
	}
}
