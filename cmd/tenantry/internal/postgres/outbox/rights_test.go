package outbox

import (
	"fmt"
	"testing"
)

func TestGrantsOnTables(t *testing.T) {
	t.Parallel()
	r := newRigAfter(t, "grant select (status) on members to tenantry")
	wide := Options{Schema: DefaultSchema, Role: "tenantry", Grants: GrantTables}
	r.apply(r.set, wide)
	n, app := r.node(), r.connect("app")
	app.exec("update members set status = 'x' where id = 1")
	n.expect("a/member/1")

	r.exec(`alter table members add next text default 'c'; alter table members drop org;
		alter table members rename next to org; alter table grants drop role, add role int`)
	r.expectFit()
	n.expect("*/member")
	app.exec("update members set secret = 'x'; delete from members where id = 2")
	n.expect("c/member/2")
	r.expectSettled(r.set, wide)

	expectReadable := func(want string) {
		t.Helper()
		got := r.exec(`select string_agg(attname, ' ' order by attname) from pg_attribute
			where attrelid = 'members'::regclass and attnum > 0
				and has_column_privilege('tenantry', attrelid, attnum, 'select')`)
		if got != want {
			t.Errorf("the role may read %q, want %q", got, want)
		}
	}
	r.expectSettled(r.set, plainOptions)
	expectReadable("id org secret status")
	r.apply(r.set, pruningOptions)
	expectReadable("id org status")
	r.exec(Migration(r.set, wide))
	expectReadable("id org secret status")
	r.exec("set tenantry.prune = on;" + r.migration())
	expectReadable("id org status")
	r.apply(r.set, wide)
	r.exec(Down(wide))
	expectReadable("status")
}

// TestBlueAndGreen removes two outboxes in both orders. Each has granted some of the rights.
func TestBlueAndGreen(t *testing.T) {
	t.Parallel()
	blue := plainOptions
	green := Options{Schema: "tenantry_green", Role: "tenantry", Grants: GrantTables}
	for i, migration := range migrationsOfAllFormats(t) {
		for _, order := range [][2]Options{{blue, green}, {green, blue}} {
			first, last := order[0], order[1]
			t.Run(fmt.Sprintf("format %d, %s first", i+1, first.Schema), func(t *testing.T) {
				r := newPlainRig(t)
				plain := r.dump()
				r.psql(migration)
				r.apply(r.set, green)
				r.exec(Down(first))
				r.connect("tenantry").exec(
					r.set.Kind("member").Query() + "; select " + last.Schema + ".status()")
				r.exec(Down(last))
				r.expectDump(plain)
			})
		}
	}
}
