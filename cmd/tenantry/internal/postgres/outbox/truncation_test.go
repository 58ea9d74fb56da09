package outbox

import (
	"slices"
	"testing"
)

func TestOnlyATruncateDeclaresAKindOld(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n := r.node()
	const refill = "; insert into members values (1, 'a', 'active')"
	is14 := r.exec("select current_setting('server_version_num')::int / 10000") == "14"
	for _, c := range []struct {
		sql   string
		isOld bool
	}{
		{"vacuum full members", is14},
		{"cluster members using members_pkey", is14},
		{"alter table members alter secret type varchar(10)", is14},
		{"alter table members add luck float default random()", is14},
		{"truncate grants", true},
		{"alter table grants drop constraint grants_member_fkey", false},
		{"truncate members" + refill, true},
		{"truncate members" + refill + "; analyze members", true},
		{"alter table members add note text", false},
	} {
		n.old = nil
		r.exec(c.sql)
		if err := n.try(); err != nil {
			t.Fatal(err)
		}
		isOld := slices.Contains(n.old, "member")
		if isOld != c.isOld || slices.Contains(n.old, "price") {
			t.Errorf("%s: the old kinds are %q", c.sql, n.old)
		}
	}
}
