package sqltext

import (
	"slices"
	"testing"
)

func TestIsDynamic(t *testing.T) {
	for body, want := range map[string]bool{
		"begin EXECUTE 'select 1' into r; end":                 true,
		"begin return query /* . */ execute q; end":            true,
		"begin open c for execute q; end":                      true,
		"begin -- as\n execute q; end":                         true,
		"do $x$ begin perform 1; end $x$":                      true,
		"do language plpgsql 'begin end'":                      true,
		"select 'no end":                                       true,
		"select p.execute, 1 as execute from perms p":          false,
		`select "execute" from perms where name = 'execute x'`: false,
		"-- execute nothing\n select 1":                        false,
		"insert into t values (1) on conflict do nothing":      false,
	} {
		if got := IsDynamic(body); got != want {
			t.Errorf("%s: got %t", body, got)
		}
	}
}

func TestOpaqueCalls(t *testing.T) {
	for sql, want := range map[string][]string{
		"select pg_catalog.Query_To_XML /**/ (q), lo_get(1), lo_get(2)": {"query_to_xml", "lo_get"},
		`select "pg_has_role"(name, 'staff', 'member')`:                 {"pg_has_role"},
		"select lastval, 'lo_get(1)', has_admin_privilege(id), now()":   nil,
	} {
		if got := OpaqueCalls(sql); !slices.Equal(got, want) {
			t.Errorf("%s: got %q", sql, got)
		}
	}
}

func FuzzDynamicSQL(f *testing.F) {
	f.Add("begin execute format('select %I', c) into r; do $$ $$; return lo_get(r); end")
	f.Fuzz(func(t *testing.T, body string) {
		if !IsDynamic("execute q; " + body) {
			t.Error("the rest of a body hides its EXECUTE")
		}
		for _, name := range OpaqueCalls(body) {
			if !readsElsewhere.MatchString(name) {
				t.Errorf("got the call %q", name)
			}
		}
	})
}
