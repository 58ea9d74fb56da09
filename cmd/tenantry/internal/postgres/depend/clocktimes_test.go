package depend_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

const billingSchema = `
	alter role node set timezone = 'Europe/Berlin';
	create domain due as date;
	create type period as (ends timestamptz);
	create table subs (org int primary key, ends timestamptz, trial timestamptz, plain timestamp(3),
		paid date, due due, day int, grace interval, status text, tags text[], periods period[],
		addons jsonb);
	create index on subs (ends); create index on subs (trial); create index on subs (plain);
	create function today() returns date language sql stable return current_date;
	create function today_in_lima() returns date language sql stable set timezone = 'America/Lima'
		return today();
	create function in_grace(t timestamptz) returns bool language plpgsql stable
		as $$begin return coalesce(t, 'infinity') + interval '3 days' > now(); end$$;
	create function has_addon(int) returns bool language sql stable as 'select exists (select
		from subs, jsonb_to_recordset(addons) as a(ends timestamptz) where org = $1 and a.ends > now())';
	create function has_period(int) returns bool language sql stable as 'select exists (select
		from subs, jsonb_populate_recordset(null::period, addons) a where org = $1 and a.ends > now())';
	create function has_element(int) returns bool language sql stable as 'select exists (select
		from subs, unnest(periods) a where org = $1 and a.ends > now())';
	grant select on subs to node`

// deriveTwice returns the derivation of a query, and that of its view.
func deriveTwice(h *hosttest.Host, query string) (both [2]*depend.Derivation) {
	h.Helper()
	h.Exec("drop view if exists items; create view items as " + query)
	for i, sql := range []string{query, "table items"} {
		d, err := h.Derive(sql)
		hosttest.Must(h.T, err)
		both[i] = d
	}
	return both
}

const refused = "refused"

// timesByCondition has the conditions on subs for each list of times.
var timesByCondition = map[string][]string{
	"ends": {
		"coalesce(ends, 'infinity') > now()", "now() <= coalesce(ends, timestamptz '-Infinity')",
		"cast(ends as timestamptz) + interval '0' > pg_catalog.now()",
		"coalesce(ends, 'infinity'::timestamp(3)) > now()",
		"exists (select from unnest(string_to_array(status, ',')) t where ends > now())",
		"exists (select from unnest(status || coalesce(tags, '{}')) t where ends > now())",
		"exists (select from unnest(array['a']) t, unnest(status::text[]) u where ends > now())",
		"exists (select from unnest(tags) t, jsonb_each(addons) where ends > now())",
		"exists (select from jsonb_to_recordset(addons) a(name text) where ends > now())",
		"exists (with c as (select case when ends < now() then 'ended' else status end from subs) " +
			"select from c where status = 'on')",
		"exists (select from (select case when ends < now() then '' else lower(status) end::text) c " +
			"where lower = 'on')",
		"exists (select from (select true and case when ends < now() then true end) c(b) where b)",
		"exists (select from (select p.*, s.ends > now() as x from unnest(periods) p) c(a, b) where b)",
		"exists (select from (select jsonb_each(case when ends > now() then addons end) as x) c)",
	},
	"ends, trial": {
		"greatest(trial, ends) > now()", "now() between symmetric trial and least(ends, null)",
	},
	"ends + 3 days": {
		"ends + interval '3 days' > now()", "now() < '3 days'::interval + ends", "ends + 'P3D' > now()",
		"ends + interval '3' day > now()", "ends - interval '3 days ago' > now()", "in_grace(ends)",
		"ends + 3 * interval '1 d' > now()", "ends + make_interval(days => 3) > now()",
		"ends + cast('3 days' as interval) > now()", "ends + (3 || ' days')::interval > now()",
		"ends + 1.5 * interval '2 d' > now()", "ends + (interval '1 w' - interval '4 d') > now()",
		"ends + -interval '-3 days' > now()",
		"exists (with c(e) as (select ends + interval '3' day) select from c where e > now())",
	},
	"ends + 72 hours":            {"ends + interval '72:00' > now()"},
	"ends - 1 day + 90 minutes":  {"ends - interval '1 day -1.5 h' > now()"},
	"ends + 500000 microseconds": {"ends + interval '0.5 s' > now()"},
	"ends = now() - 14 days": {
		"ends > now() - interval '2 weeks'", "(select current_timestamp - interval '14 d') < ends",
	},
	"ends, ends = now() - 1 day": {"ends between now() - interval '1 day' and now()"},
	"ends + 1 day = now() - 1 hour, trial + 14 days + 1 day = now() - 1 hour": {
		"coalesce(ends, trial + '14 days') + '1 day' > now() - interval '1 h'",
	},
	"ends, plain + 1 day": {"coalesce(ends, plain + interval '1 day') > now()"},
	"plain = now() - 1 day": {
		"plain > now() at time zone 'utc' - interval '1 day'", "plain > localtimestamp - interval '1 d'",
	},
	"each day": {
		"paid >= current_date", "paid + day >= now()::date - 3", "ends::date >= date(now())",
		"paid >= cast(current_timestamp as date)", "paid >= (now() at time zone 'utc')::date",
		"paid > now()", "coalesce(due, 'infinity') > now()", "paid >= today()",
		"ends >= date_trunc('month', current_date)", "ends > date_trunc('DAY', localtimestamp)",
	},
	"each hour": {
		"ends > date_trunc('hour', now())", "paid + 3 > now()",
		"paid > now() - interval '3 days'",
	},
	"each month": {
		"ends >= date_trunc('month', now())", "ends >= date_trunc('month', now(), 'UTC')",
		"date_trunc('month', ends) = date_trunc('month', now()) - interval '1 month'",
	},
	"each year, ends": {"ends between date_trunc('year', now()) and now()"},
	"each day, ends":  {"coalesce(ends, paid) > now()"},
	refused: {
		"ends + interval '1 month' > now()", "ends > now() - interval '1' year", "ends + grace > now()",
		"ends > now() - interval '1 month -30 days'", "ends + day * interval '1 day' > now()",
		"ends + interval '999999 days' > now()", "ends + interval '99999999 hours' > now()",
		"coalesce(ends, '2100-01-01') > now()", "greatest(ends, now()) > trial", "ends = now()",
		"now() - ends < interval '1 day'", "paid + interval '12 h' > now()", "paid + time '9:00' > now()",
		"now() between ends and '2100-01-01'", "now() < current_date + interval '9 h'",
		"ends > date_trunc('second', now())", "ends > date_trunc(status, now())",
		"ends > date_trunc('day', now(), 'Asia/Tokyo')", "paid > (now() at time zone 'CET')::date",
		"paid > (now() - interval '5 h')::date", "paid > (localtimestamp at time zone 'utc')::date",
		"paid > date_bin('5 h', ends, now())::date", "paid >= today_in_lima()", "ends > localtimestamp",
		"exists (select from jsonb_to_recordset(addons) a(ends timestamptz) where ends > now())",
		"exists (select from jsonb_to_record(addons) as (ends timestamptz) where in_grace(ends))",
		"exists (select from unnest(periods, tags::text[]) where ends > now())",
		"exists (select from unnest(coalesce(periods) || periods) where ends > now())",
		"exists (select from unnest(periods) where ends > now())",
		"exists (select from generate_series(trial, s.ends, '1 d') ends where ends > now())",
		"exists (select from (select case when day = 1 then trial else ends end) c where ends > now())",
		"has_addon(org)", "has_period(org)", "has_element(org)",
	},
}

func TestDerivedTimes(t *testing.T) {
	h := hosttest.New(t, billingSchema, "intervalstyle=iso_8601")
	for want, conditions := range timesByCondition {
		for _, condition := range conditions {
			query := "select org as tenant, 1 as key from subs s where " + condition
			both := deriveTwice(h, query)
			for i, d := range both {
				e := d.Entries[0]
				_, got, _ := strings.Cut(strings.TrimSuffix(e.String(), "]}"), "times: [")
				if namesRelease(e.Notes) {
					t.Errorf("%s has the notes %q", &e, e.Notes)
				}
				if len(d.Uncovered) > 0 {
					got = refused
				}
				if got != want {
					t.Errorf("%s, as a view: %t\n got %s %q\nwant %s", condition, i > 0, got, d.Uncovered, want)
				}
			}
			found := h.AboutTimes(hosttest.Kind(t, query, both[0].Entries[0].String(), ""))
			if (found != "") != (want == refused) {
				t.Errorf("%s: the check finds %q", condition, found)
			}
		}
	}
}
