// Command casbin is a yardstick of the benchmarks in cmd/tenantry/measure. It is a module of its
// own, so that the product does not depend on Casbin.
//
// Its argument is a JSON file with tenants and questions. For each line "plain N" or "cached N" on
// its input, it answers the first N questions, and prints its CPU time so far in microseconds. It
// fails on a wrong answer.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"syscall"

	"github.com/casbin/casbin/v2"
	"github.com/casbin/casbin/v2/model"
)

// Each tenant has its own enforcer. A single one with domains would scan the policies of all.
const rules = `
[request_definition]
r = sub, act
[policy_definition]
p = sub, act
[role_definition]
g = _, _
[policy_effect]
e = some(where (p.eft == allow))
[matchers]
m = g(r.sub, p.sub) && keyMatch(r.act, p.act)`

// tenant has the amounts in maps, because Casbin knows none.
type tenant struct {
	Users map[string]struct {
		Status string
		Roles  []string
	}
	Roles           map[string][]string
	Costs, Balances map[string]float64

	enforcer *casbin.CachedEnforcer
}

// load gives roles only to active users.
func (t *tenant) load() {
	t.enforcer = must(casbin.NewCachedEnforcer(must(model.NewModelFromString(rules))))
	for role, permissions := range t.Roles {
		for _, permission := range permissions {
			must(t.enforcer.AddPolicy(role, permission))
		}
	}
	for id, user := range t.Users {
		if user.Status == "active" {
			must(t.enforcer.AddRolesForUser(id, user.Roles))
		}
	}
}

func (t *tenant) allows(operation, user string, isCached bool) bool {
	enforce := t.enforcer.Enforcer.Enforce
	if isCached {
		enforce = t.enforcer.Enforce
	}
	return must(enforce(user, operation)) && t.Balances[user] >= t.Costs[operation]
}

func main() {
	var crowd struct {
		Tenants   map[string]*tenant
		Questions []struct {
			Tenant, Operation, User string
			Allowed                 bool
		}
	}
	if err := json.Unmarshal(must(os.ReadFile(os.Args[1])), &crowd); err != nil {
		log.Fatal(err)
	}
	for _, t := range crowd.Tenants {
		t.load()
	}
	for {
		var way string
		var count int
		if _, err := fmt.Scan(&way, &count); err != nil {
			return
		}
		for _, q := range crowd.Questions[:count] {
			if crowd.Tenants[q.Tenant].allows(q.Operation, q.User, way == "cached") != q.Allowed {
				log.Fatalf("wrong answer to %+v", q)
			}
		}
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
		fmt.Println((usage.Utime.Nano() + usage.Stime.Nano()) / 1000)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
