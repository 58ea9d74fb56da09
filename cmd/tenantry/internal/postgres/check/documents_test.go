package check_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/check"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

func TestCheckOfDocuments(t *testing.T) {
	const file = `kinds:
- {name: user-status, class: reference, ttl: 1h, postgres: {query: "%s"}}
- {name: role, class: reference, ttl: 1h, document: {value: {permissions: doc.permissions}}, %s}`
	query := func(columns string) string {
		return `postgres: {query: "select array['*'] as permissions, role as key, ` + columns +
			` from unnest(array['admin', 'sales']) role"}`
	}
	h := hosttest.New(t, "select")
	for role, want := range map[string]string{
		query("1 as tenant"):                "[]",
		query("2 as tenant"):                `role "admin", but the kind role has no such key`,
		query("null as tenant"):             "rows without a tenant",
		query("1 as tenant, 1 as name"):     "document.value true",
		query("1 as tenant, 1 as excepts"):  `alias it as "except"`,
		"items: {admin: {permissions: []}}": `the user "3" has the role "sales"`,

		strings.Replace(query("1 as tenant"), "*", "a.b a.c", 1): `permission "a.b a.c" names one`,
	} {
		set, err := kinds.Parse("k.yaml", fmt.Appendf(nil, file, withRoles, role), kinds.Options{})
		hosttest.Must(t, err)
		found, err := check.Run(t.Context(), h.DB, set)
		if hosttest.Must(t, err); !strings.Contains(fmt.Sprint(found), want) {
			t.Errorf("%s: got %v, want %s", role, found, want)
		}
	}
}
