package check_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

const timedSchema = `
	alter role node set timezone = 'Asia/Tokyo';
	create domain moment as timestamptz;
	create table seats (org int, id int, ends timestamptz, "Starts" moment, made timestamptz,
		plain timestamp(3), day date, label text);
	create index on seats (ends) where ends is not null;
	create index on seats ("Starts", id);
	create index on seats (plain);
	create index on seats (org, made);
	create index on seats (made) where org = 1;
	create table trials (id int, ends timestamptz);
	create table terms (id int, ends timestamptz, made timestamptz) partition by range (ends);
	create table terms_1 partition of terms for values from (minvalue) to ('2000-01-01');
	create table terms_2 partition of terms default;
	create index on terms (ends);
	alter table seats enable row level security;
	create policy recent on seats using (made > now() - interval '1 day');
	create policy zz on seats to node using (true);
	create view running as select id, ends as until, age(made) from seats where ends > now();
	create view young as select id from seats where made > now() - interval '14 days';
	create view shifted as select id, made + interval '14 days' as ends from seats offset 0;
	create view latest as select distinct on (id) ends as until, made as since from seats;
	create view periods as select until as closes, since as opens from latest;
	create function is_ahead(t timestamptz) returns bool language sql stable as 'select t > now()';
	create function has_seat(int) returns bool language sql stable security definer
		as 'select exists (select from seats s where id = $1 and s.ends > now())';
	create function has_trial(int) returns bool language sql stable
		return exists (select from trials where id = $1 and now() between ends and ends);
	create function is_young(int) returns bool language plpgsql stable
		as 'begin return exists (select from young where id = $1); end';
	create function is_open(ends timestamptz) returns bool language plpgsql stable
		as 'begin perform from seats; return ends > now(); end';
	create operator @! (function = is_open, rightarg = timestamptz)`

func TestCheckOfTheClock(t *testing.T) {
	h := hosttest.New(t, timedSchema)
	const tables = `seats: {times: [ends, '"Starts"']}, terms: {times: [ends]}, trials: {}`
	const union = "exists (select from (select id, ends from seats union all %s) u " +
		"where u.id = s.id or u.ends > now())"
	const cte = "exists (with c %s select from c where c.ends > now())"
	for want, conditions := range map[string][]string{
		"": {
			"ends is null or ends > now()", "current_timestamp <= ends", "not ends < clock_timestamp()",
			"ends >= statement_timestamp() and ends > transaction_timestamp()", "ends > 'now'",
			`now() between "Starts" and ends`, "ends > (select now())", "coalesce(ends > now(), true)",
			"case when ends > now() then id = 1 else id = 2 end", "age(ends, made) > '1 day'",
			"label in ('today', 'now()') or label = 'now'", "is_ahead(ends)", "has_seat(id)",
			"id in (select id from running where until > now())",
			"ends > now() and id not in (select id from trials)",
			"(select count(*) filter (where t.ends > now()) from terms t) > id",
			"exists (select from terms t where t.ends > now() and t.id = s.id)",
			"exists (select from trials t where t.id = 1 or s.ends > now())",
			"exists (select from (values (ends > now()), (false)) v(is_on) where is_on)",
			"exists (select from (select * from terms order by id limit 1) l where l.ends > now())",
			fmt.Sprintf(union, "select id, ends from terms"),
			fmt.Sprintf(cte, "as materialized (table seats)"),
			fmt.Sprintf(cte, "as (select distinct on (id) ends from seats)"),
			fmt.Sprintf(cte, "as materialized (select t.ends as ends from seats t)"),
			fmt.Sprintf(union, "select id, null from trials"),
			"exists (select from periods where closes > now())", "ends > current_timestamp(3)",
			`exists (select from (values (now() not between "Starts" and ends), (false)) v(b) where b)`,
		},
		"on seats.made": {
			"ends > now() and made < now()", "is_ahead(made)", "made > 'now'", "is_open(made)",
			"exists (select from periods where opens > now())", "coalesce(ends, made) > now()",
			"id in (select id from shifted where ends > now())",
			fmt.Sprintf(cte, "as materialized (select ends old, made ends from seats)"),
			fmt.Sprintf(cte, "(old, ends) as materialized (select ends, made from seats)"),
			fmt.Sprintf(cte, "(old, ends, id) as materialized (select ends, made, id from seats)"),
		},
		"on terms.made": {"exists (select from terms t where t.made > now())"},
		"on trials.ends": {
			"id in (select id from trials seats where seats.ends > now())", "has_trial(id)",
			fmt.Sprintf(union, "select id, ends from trials"),
			fmt.Sprintf(cte, "as materialized (select ends from seats union select ends from trials)"),
		},
		"in a local zone": {
			"ends > localtimestamp", "ends > now() at time zone 'utc'", "ends at time zone 'utc' > now()",
		},
		"add `each day`": {"ends > current_date", "ends > now()::date", "day > now()"},
		"add `ends + 1 day`": {
			"ends + interval '1 day' > now()", "is_ahead(ends + '1 day')",
			fmt.Sprintf(union, "select id, ends + '1 day' from terms"),
		},
		"add `made = now() - 14 days`": {"id in (select id from young)", "is_young(id)"},
		"use a form such as": {
			"ends::date > now()",
			"ends > current_timestamp(0)", "age(ends) > '1 day'", "localtime > '09:00'",
			"ends > 'today'", "ends > 'now'::text::date", "ends > timeofday()::timestamptz",
			"now() < '2100-01-01'", "tstzrange(made, ends) @> now()",
			"ends > now() at time zone 'Europe/Berlin'", "@! made",
			"now() < all (select ends from trials)",
			"id in (select id from trials limit extract(hour from now()))",
			"exists (select from (values (now()), (made)) v(t) where t > ends)",
			"exists (select from generate_series(made, now(), '1 day'))",
			fmt.Sprintf(cte, "as materialized (select ends old, x ends from "+
				"(select ends, made + '1 month' as x from seats) t)"),
		},
	} {
		for _, condition := range conditions {
			for _, form := range []string{" from seats s where %s", ", (%s) as is_on from seats s"} {
				query := "select org as tenant, id as key" + fmt.Sprintf(form, condition)
				got := h.AboutTimes(hosttest.Kind(t, query, tables, ""))
				if !strings.Contains(got, want) || (want == "" && got != "") {
					t.Errorf("%s\n got %s\nwant %q", query, got, want)
				}
			}
		}
	}
}

func TestCheckOfTimes(t *testing.T) {
	h := hosttest.New(t, timedSchema)
	const query = "select org as tenant, id as key from seats where plain > now() " +
		"and plain > localtimestamp and plain > now() at time zone 'UTC' " +
		"and plain > timezone('utc', now()) and plain at time zone 'UTC' > now()"
	for more, want := range map[string]string{
		"]":                         "",
		", day]":                    "column day of seats has the type date; …",
		", Starts]":                 "table seats has no column starts; …",
		", made]":                   "…create index on seats (made)",
		"]}, terms: {times: [made]": "…create index on terms (made)",
	} {
		got := h.AboutTimes(hosttest.Kind(t, query, "seats: {times: [plain"+more+"}", ""))
		if !hosttest.Matches(got, want) || strings.Contains(got, "\n") {
			t.Errorf("%s: got %s, want %s", more, got, want)
		}
	}
}
