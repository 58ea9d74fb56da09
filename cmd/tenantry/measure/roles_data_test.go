package measure

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
)

// customer is a tenant of BenchmarkRoles. Its member has all of its roles.
type customer struct{ roles, permissions int }

// customers go up to the most roles that a user may have, and to a role of nearly 1 MiB.
func customers() []customer {
	return []customer{{1, 10}, {1, 5000}, {1, 30_000}, {5, 200}, {20, 500}, {200, 200}}
}

const (
	menuSize = 200 // the most operations of a batch
	// theMember may run every second operation of a menu, and theGuest none.
	theMember, theGuest = "member", "guest"
)

// String returns the name of the tenant.
func (c customer) String() string { return fmt.Sprintf("%dx%d", c.roles, c.permissions) }

// permission returns a permission of a role. Every tenth is a wildcard.
func (c customer) permission(role, i int) string {
	action := "read"
	if i%10 == 9 {
		action = "*"
	}
	return fmt.Sprintf("crm.area%d.thing%d.%s", role, i, action)
}

// menu returns questions that spread over all roles and permissions. The denied ones differ only in
// their last letters, and no role can be skipped for them.
func (c customer) menu() (all []crowdQuestion) {
	for i := range menuSize {
		operation := c.permission(i*7919%c.roles, i*104_729%c.permissions)
		operation = strings.Replace(operation, "*", "edit", 1)
		isAllowed := i%2 == 0
		if !isAllowed {
			operation = strings.TrimSuffix(operation, path.Ext(operation)) + fmt.Sprint("s.export", i)
		}
		all = append(all, crowdQuestion{c.String(), operation, theMember, isAllowed})
	}
	return all
}

func operationsOf(questions []crowdQuestion) (operations []string) {
	for _, q := range questions {
		operations = append(operations, q.operation)
	}
	return operations
}

func (c customer) data() mapTenant {
	t := mapTenant{
		Roles: map[string][]string{}, Costs: map[string]float64{},
		Balances: map[string]float64{theMember: 97.5, theGuest: 97.5},
	}
	var roles []string
	for role := range c.roles {
		name := fmt.Sprint("role-", role)
		roles = append(roles, name)
		for i := range c.permissions {
			t.Roles[name] = append(t.Roles[name], c.permission(role, i))
		}
	}
	t.Users = map[string]mapUser{theMember: {"active", roles}, theGuest: {"suspended", roles}}
	for _, q := range c.menu() {
		t.Costs[q.operation] = 2.5
	}
	return t
}

// file returns the customer for a contestant, with its menu repeated to a number of questions.
func (c customer) file(b *testing.B, count int) string {
	return writeCrowd(b, map[string]mapTenant{c.String(): c.data()}, repeated(c.menu(), count), nil)
}

// startCustomers starts an origin with all customers, and returns its URL.
func startCustomers(b *testing.B) string {
	lists := make(map[string][]string) // by tenant and list
	for _, c := range customers() {
		add := func(list string, document map[string]any) {
			document["version"] = 1
			text, _ := json.Marshal(document)
			lists[c.String()+"/"+list] = append(lists[c.String()+"/"+list], string(text))
		}
		t := c.data()
		for id, u := range t.Users {
			for _, list := range []string{"user-status", "credit-balances", "users"} {
				add(list, map[string]any{
					"userId": id, "status": u.Status, "roles": u.Roles, "availableCredits": t.Balances[id],
				})
			}
		}
		for id, permissions := range t.Roles {
			add("roles", map[string]any{"roleId": id, "permissions": permissions})
		}
		for operation, cost := range t.Costs {
			add("credit-configs", map[string]any{"operationCode": operation, "creditCost": cost})
		}
	}
	return nodetest.StartOrigin(b, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tenant, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/api/tenants/"), "/")
		list, key, _ := strings.Cut(strings.TrimSuffix(rest, "/credits"), "/")
		writeItems(w, lists[tenant+"/"+list], key)
	}))
}

// loadCustomers waits until a node answers for all customers from memory.
func loadCustomers(b *testing.B, n *nodetest.Process) {
	for _, c := range customers() {
		for _, user := range []string{theMember, theGuest} {
			nodetest.Until(b, c.String()+" is in memory", func() bool {
				all, err := n.Client.AuthorizeMany(b.Context(), c.String(), operationsOf(c.menu()), user)
				return err == nil && freshFromMemory(all[0].Freshness)
			})
		}
	}
}

// fewer returns a number of calls, which a small run lowers.
func fewer(calls int) int { return testsize.Choose(max(1, calls/20), calls) }
