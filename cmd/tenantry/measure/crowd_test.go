package measure

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/testsize"
)

// The crowd is the load under which Tenantry is compared with other products: uniformly random
// questions about 53,000 documents.
const (
	crowdTenants = 1000
	crowdUsers   = 20 // of a tenant
	crowdConfig  = "kinds: {preset: crm-live}"
)

// askedTenants returns how many tenants of the crowd get questions.
func askedTenants() int { return testsize.Choose(50, crowdTenants) }

// crowdRoles are the permissions of the roles of each tenant.
var crowdRoles = map[string][]string{
	"admin":  {"crm.*"},
	"sales":  {"crm.leads.*", "crm.contacts.read", "crm.contacts.create", "crm.deals.create"},
	"viewer": {"crm.leads.read", "crm.contacts.read", "crm.deals.read"},
}

// crowdCosts are the costs of the operations of each tenant.
var crowdCosts = map[string]float64{
	"crm.leads.read": 0.5, "crm.leads.create": 2.5, "crm.leads.delete": 1, "crm.leads.export": 25,
	"crm.contacts.read": 0.5, "crm.contacts.create": 2, "crm.contacts.merge": 5,
	"crm.deals.read": 0.5, "crm.deals.create": 3, "crm.deals.close": 10,
}

// member is a user of a tenant of the crowd.
type member struct {
	id, status string
	roles      []string
	credits    float64
	debits     int // each raises the version of the balance
}

func crowdTenant(i int) string { return fmt.Sprintf("tenant-%04d", i) }

func crowdMember(tenant, i int) member {
	roles := [][]string{{"admin"}, {"sales"}, {"viewer"}, {"viewer", "sales"}}
	m := member{
		id: fmt.Sprintf("user-%02d", i), status: "active", roles: roles[(tenant+i)%len(roles)],
		credits: float64((7*tenant + 13*i) % 200),
	}
	if (tenant+i)%crowdUsers == 0 {
		m.status = "suspended"
	}
	return m
}

// may is the rule that all products must apply.
func (m *member) may(operation string) bool {
	covers := func(permission string) bool {
		prefix, isWildcard := strings.CutSuffix(permission, "*")
		return permission == operation || (isWildcard && strings.HasPrefix(operation, prefix))
	}
	permits := func(role string) bool { return slices.ContainsFunc(crowdRoles[role], covers) }
	return m.status == "active" && slices.ContainsFunc(m.roles, permits) &&
		m.credits >= crowdCosts[operation]
}

// crowdQuestion is a question with its right answer.
type crowdQuestion struct {
	tenant, operation, user string
	allowed                 bool
}

// crowdQuestions returns 200 questions for each tenant, shuffled. Two in three are allowed.
func crowdQuestions() (all []crowdQuestion) {
	for t := range askedTenants() {
		tenant := crowdTenant(t)
		for u := range crowdUsers {
			m := crowdMember(t, u)
			for operation := range crowdCosts {
				all = append(all, crowdQuestion{tenant, operation, m.id, m.may(operation)})
			}
		}
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// check returns an error for a wrong answer.
func (q *crowdQuestion) check(allowed bool) error {
	if allowed != q.allowed {
		return fmt.Errorf("%s, %s, %s: allowed is %t", q.tenant, q.operation, q.user, allowed)
	}
	return nil
}

// crowdOrigin serves the crowd, with the users that the function returns.
type crowdOrigin func(tenant, i int) member

func (o crowdOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var tenant int
	var path string
	_, _ = fmt.Sscanf(r.URL.Path, "/api/tenants/tenant-%d/%s", &tenant, &path)
	list, key, _ := strings.Cut(strings.TrimSuffix(path, "/credits"), "/")
	var items []string
	switch list {
	case "user-status", "credit-balances", "users":
		for i := range crowdUsers {
			m, version := o(tenant, i), 1
			if list != "user-status" {
				version += m.debits
			}
			items = append(items, fmt.Sprintf(
				`{"userId":%q,"status":%q,"roles":%s,"availableCredits":%v,"version":%d}`,
				m.id, m.status, jsonList(m.roles), m.credits, version))
		}
	case "roles":
		for role, permissions := range crowdRoles {
			items = append(items,
				fmt.Sprintf(`{"roleId":%q,"permissions":%s,"version":1}`, role, jsonList(permissions)))
		}
	case "credit-configs":
		for operation, cost := range crowdCosts {
			items = append(items,
				fmt.Sprintf(`{"operationCode":%q,"creditCost":%v,"version":1}`, operation, cost))
		}
	}
	writeItems(w, items, key)
}

func jsonList(texts []string) string { return `["` + strings.Join(texts, `","`) + `"]` }

// writeItems writes the document that has a key, or else the list.
func writeItems(w http.ResponseWriter, items []string, key string) {
	for _, item := range items {
		if strings.Contains(item, `"`+key+`"`) {
			fmt.Fprint(w, item)
			return
		}
	}
	fmt.Fprintf(w, "[%s]", strings.Join(items, ","))
}

// startCrowd starts a node that has all documents of the crowd in memory.
func startCrowd(b *testing.B) *nodetest.Process {
	b.Helper()
	url := nodetest.StartOrigin(b, crowdOrigin(crowdMember))
	n := nodetest.Rig{Origin: url, Config: crowdConfig}.Start(b)
	loadCrowd(b, n, askedTenants())
	return n
}

// loadCrowd waits until a node has the first tenants of the crowd in memory.
func loadCrowd(b *testing.B, n *nodetest.Process, tenants int) {
	b.Helper()
	isLoaded := func(tenant int) bool {
		a, err := n.Client.Authorize(b.Context(), crowdTenant(tenant), "crm.leads.read", "user-00")
		return err == nil && freshFromMemory(a.Freshness)
	}
	for tenant := range tenants {
		isLoaded(tenant) // so that they load side by side
	}
	for tenant := range tenants {
		nodetest.Until(b, "a tenant is in memory", func() bool { return isLoaded(tenant) })
	}
}
