package postgres_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestEqualRowsCountOnce(t *testing.T) {
	t.Parallel()
	h := newHost(t, "create table seats (id serial, org int, name text, role text, unique (org, id))")
	const (
		query     = "select org as tenant, name as key, role, id from seats"
		document  = "document: {valid: doc.role != '', value: {role: doc.role}}, "
		equal     = `{"role":"a"}`
		ambiguous = "origin malformed: …several rows for the key…different documents…"
		many      = "select 'ann', 'a' from generate_series(1, 2000)"
	)
	for _, tt := range []struct{ rows, more, key, want string }{
		{"values ('ann', 'a'), ('ann', 'a')", "", "ann", equal},
		{"values ('ann', 'a'), ('ann', 'b'), ('ann', 'a')", "", "ann", ambiguous},
		{"values ('ann', 'a'), ('ann', '')", "", "ann", ambiguous},
		{"values ('ann', ''), ('ann', '')", "", "ann", "…not valid…"},
		{many, "", "ann", equal},
		{many + " union all values ('ann', 'b')", "", "ann", ambiguous},
		{"values ('ann', 'a'), ('ANN', 'b')", "", "ann", equal},
		{"values ('ann', 'a'), ('ANN', 'a')", "key_case: lower", "ann", equal},
		{"values ('ann', 'a'), ('ANN', 'b')", "key_case: lower", "ann", ambiguous},
		{"values ('ann', 'a')", "per_tenant: true", "1", equal},
		{"values ('ann', 'b')", "per_tenant: true", "1", ambiguous},
	} {
		t.Log(tt.rows, tt.more)
		h.exec("truncate seats; insert into seats (org, name, role) select 1, r.* " +
			"from (values ('bob', 'a'), ('bob', 'a') union all " + tt.rows + ") r")
		r := h.reader(query, document+tt.more)
		h.expect(r, "1", tt.key, tt.want)
		if tt.key == "ann" {
			listed := "unusable"
			if tt.want == equal {
				listed = equal
			}
			h.expect(r, "1", "", "…ann:"+listed+" bob:"+equal+"]")
		}
		found, err := h.d.Check(t.Context(), parseKind(t, query, "", document+tt.more))
		must(t, err)
		if strings.Contains(fmt.Sprint(found), "rows for the key") != (tt.want == ambiguous) {
			t.Errorf("the check finds %v", found)
		}
	}
}

func TestEqualRowsHaveTheHighestVersion(t *testing.T) {
	t.Parallel()
	r := newHost(t, "").reader("select 1 as tenant, 1 as key, unnest(array[2, 3, 1]) as n",
		"document: {version: doc.n, value: {of: key}}")
	if doc, err := r.Get(t.Context(), "1", r.kind, "1", ""); err != nil || doc.Version != 3 {
		t.Errorf("got %+v, %v", doc, err)
	}
}
