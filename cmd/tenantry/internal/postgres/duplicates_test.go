package postgres_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/check"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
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
		h.Exec("truncate seats; insert into seats (org, name, role) select 1, r.* " +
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
		found, err := check.Run(t.Context(), h.DB, hosttest.Kind(t, query, "", document+tt.more))
		hosttest.Must(t, err)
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

// expectRows gives the item 1 of a kind some rows, whose column v is the value. A single read, a
// list, the check, and the trial before a reload must agree. Want is empty for an ambiguous item.
func (h *host) expectRows(kind, want string, rows ...string) {
	h.Helper()
	query := "select 1 as tenant, 1 as key, r.* from jsonb_to_recordset('[" +
		strings.Join(rows, ",") + "]') r (v jsonb, version int)"
	text := fmt.Sprintf("kinds: [{name: %s, class: critical, ttl: 1h, per_tenant: true, "+
		"topics: [{name: t}], postgres: {query: %q}, "+
		"document: {value: doc.v, version: doc.version, valid: doc.v != null}}]", kind, query)
	set, err := kinds.Parse("kinds.yaml", []byte(text), kinds.Options{})
	hosttest.Must(h.T, err)

	const advice = "array_agg(permission order by permission) as permissions"
	isAmbiguous := want == ""
	if isAmbiguous {
		want = "…several rows for the key…" + advice + "…"
	}
	r := newReader(h.T, h.DB, set, time.Minute)
	h.expect(r, "1", "1", want)
	h.expect(r, "1", "", "…"+want+"…")
	found, err := check.Run(h.Context(), h.DB, set)
	hosttest.Must(h.T, err)
	if strings.Contains(fmt.Sprint(found), advice) != isAmbiguous {
		h.Errorf("the check finds %v", found)
	}
	previous := hosttest.Kind(h.T, byID, "", "").Kinds()[0]
	err = h.DB.Try(h.Context(), set.Kinds()[0], previous, time.Minute)
	isExplained := hosttest.Matches(fmt.Sprint(err), "…"+advice+"…") ||
		hosttest.Matches(fmt.Sprint(err), "…not valid…") // an unusable row comes first
	if (err != nil) != isAmbiguous || isExplained != isAmbiguous {
		h.Errorf("the trial returns %v", err)
	}
	if h.Failed() {
		h.Fatalf("kind %s has the rows %s", kind, rows)
	}
}

func TestTwoRows(t *testing.T) {
	t.Parallel()
	h := newHost(t, "")
	long := strings.Repeat("x", 600)
	for _, tt := range []struct{ kind, a, b, want string }{
		{"user-status", `{"roles":["b"]}`, `{"roles":["a","b"]}`, `{"roles":["a","b"]}`},
		{"user-status", `{"roles":["b","a"]}`, `{"roles":["b","a"]}`, `{"roles":["b","a"]}`},
		{"user-status", `{"roles":[7]}`, `{"roles":null}`, `{"roles":[7]}`},
		{"user-status", `{"roles":["a"]}`, `{"roles":"b"}`, ""},
		{"user-status", `{"roles":["a"]}`, `null`, ""},
		{"user-status", `{"roles":["a"],"account":1}`, `{"roles":["b"],"account":2}`, ""},
		{"user-status", `{"permissions":["a"]}`, `{"permissions":["b"]}`, ""},
		{"user-status", `{"roles":["a` + long + `"]}`, `{"roles":["` + long + `"]}`, "…over 1024 bytes…"},
		{"plan", `{"permissions":["b.*"]}`, `{"permissions":["a"]}`, `{"permissions":["a","b.*"]}`},
		{"plan", `{"permissions":["a"]}`, `{"permissions":null}`, ""},
		{"plan", `{"permissions":["*"],"except":["a"]}`, `{"permissions":["b"],"except":[]}`, ""},
		{"role", `{"permissions":["a"]}`, `{"permissions":["b"]}`, ""},
		{"user", `{"roles":["a"]}`, `{"roles":["b"]}`, ""},
	} {
		a := `{"v":` + tt.a + "}"
		b := `{"v":` + tt.b + "}"
		h.expectRows(tt.kind, tt.want, a, b)
		h.expectRows(tt.kind, tt.want, b, a)
	}
}

func TestCheckOfARoleWithSinglePermissions(t *testing.T) {
	t.Parallel()
	const text = `kinds: [{name: role, class: reference, ttl: 1h,
  document: {valid: type(doc.permissions) == list},
  postgres: {query: "select 1 as tenant, 1 as key, unnest('{a,b}'::text[]) as permissions"}}]`
	set, err := kinds.Parse("kinds.yaml", []byte(text), kinds.Options{})
	hosttest.Must(t, err)
	found, err := check.Run(t.Context(), newHost(t, "").DB, set)
	if err != nil || !strings.Contains(fmt.Sprint(found), "array_agg(permission") {
		t.Errorf("the check finds %v, %v", found, err)
	}
}

// Random rows give exactly the roles that one of them has, in any order, unless more differs.
func TestRowsAddUp(t *testing.T) {
	t.Parallel()
	h := newHost(t, "")
	random := rand.New(rand.NewPCG(1, 2))
	rarely := func() int { return random.IntN(8) / 7 }
	value := func(roles []string, status int) string {
		list, err := json.Marshal(roles)
		hosttest.Must(t, err)
		return fmt.Sprintf(`{"roles":%s,"status":%d}`, list, status)
	}
	for range 40 {
		var rows, values, union []string
		var others [][2]int
		for range 1 + random.IntN(4) {
			roles := []string{}
			for range random.IntN(3) {
				roles = append(roles, []string{"a", "b,]", `c"`, "é"}[random.IntN(4)])
			}
			status, version := rarely(), rarely()
			rows = append(rows, fmt.Sprintf(`{"v":%s,"version":%d}`, value(roles, status), version))
			values = append(values, value(roles, status))
			others = append(others, [2]int{status, version})
			union = append(union, roles...)
		}
		slices.Sort(union)
		want := ""
		switch {
		case len(slices.Compact(values)) == 1:
			want = values[0]
		case len(slices.Compact(others)) == 1:
			want = value(slices.Compact(union), others[0][0])
		}
		h.expectRows("user-status", want, rows...)
		random.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
		h.expectRows("user-status", want, rows...)
	}
}
