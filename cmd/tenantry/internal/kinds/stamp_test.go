package kinds_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// stampedKind is a file as users store it, so its stamp must never change.
const stampedKind = `
kinds:
  - name: member
    class: critical
    ttl: 1h
    postgres:
      query: select org as tenant, id as key, 'active' as status from members, "Plans"
      tables:
        members: {tenant: changed.org, key: changed.id, null_tenant: all, times: [ends, starts]}
        '"Plans"': {unowned: true}
      derived: qa7ce91bc-teb2a61b3-3e33
`

func stamped(t *testing.T, old, edited string) *kinds.Kind {
	t.Helper()
	text := strings.Replace(stampedKind, old, edited, 1)
	set, err := kinds.Parse("kinds.yaml", []byte(text), kinds.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return set.Kind("member")
}

func TestStamp(t *testing.T) {
	k := stamped(t, "", "")
	if got := kinds.NewStamp(k.Query(), k.Tables(), []string{"# why"}); got != k.Stamp() {
		t.Errorf("got the stamp %s, want %s", got, k.Stamp())
	}
	if stamped(t, "derived:", "#").Cache().Definition != k.Cache().Definition {
		t.Error("the stamp is part of the definition")
	}
	for _, c := range []struct {
		old, edited          string
		fitsQuery, isDerived bool
	}{
		{"select org", "|\r\n        SELECT -- why\r\n        org", true, true},
		{"changed.org, key: changed.id", "'changed.org', key: CHANGED.id", true, true},
		{"ends, starts", "starts, ends", true, true},
		{"1h", "2h", true, true},
		{"'active'", "'Active'", false, true},
		{`, "Plans"`, ", Plans", false, true},
		{"changed.id", "changed.org", true, false},
		{"changed.id", "changed.id /* why */", true, false},
		{"ends, starts", "ends", true, false},
		{"null_tenant: all,", "", true, false},
		{"unowned: true", "", true, false},
		{"tables:", "tables:\n        more: {}", true, false},
		{"derived:", "#", true, false},
		{"derived:", "derived: 7 #", false, false},
	} {
		k := stamped(t, c.old, c.edited)
		if err := k.CheckStamp(); (err == nil) != c.fitsQuery || k.HasDerivedTables() != c.isDerived {
			t.Errorf("%q for %q: %v, derived %t", c.edited, c.old, err, k.HasDerivedTables())
		}
	}
}
