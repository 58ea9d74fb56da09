package clienttest_test

import (
	"context"
	"fmt"

	"github.com/tenantry/tenantry/rpc/client/clienttest"
)

func ExampleFake() {
	var fake clienttest.Fake
	fake.SetUser("123", "ann", "active", "sales")
	fake.SetRole("123", "sales", "crm.leads.*")
	fake.SetCost("123", "crm.leads.create", "2.5")
	fake.SetBalance("123", "ann", "10")
	c, ctx := fake.Client(), context.Background() // pass c to the code under test

	fmt.Println(c.Allowed(ctx, "123", "crm.leads.create", "ann"))
	fake.Delete("123", "role", "sales")
	fmt.Println(c.Allowed(ctx, "123", "crm.leads.create", "ann"))
	fake.SetUnavailable(true)
	allowed, err := c.Allowed(ctx, "123", "crm.leads.create", "ann")
	fmt.Println(allowed, err != nil)
	// Output:
	// true <nil>
	// false <nil>
	// false true
}

func ExampleFake_SetDecisions() {
	var fake clienttest.Fake
	rules := clienttest.SaaS()
	rules.Plan = true
	fake.SetDecisions(rules)
	fake.SetPlan("123", "crm.leads.*")
	fake.SetUser("123", "ann", "active", "sales")
	fake.SetAccount("123", "ann", "org-1")
	fake.SetRole("123", "sales", "crm.*")
	fake.SetExceptions("123", "sales", "crm.leads.delete")
	fake.SetCost("123", "crm.leads.create", "0.1")
	fake.SetBalance("123", "org-1", "0.3")
	c, ctx := fake.Client(), context.Background()

	operations := []string{"crm.leads.create", "crm.leads.delete", "crm.reports.run"}
	answers, _ := c.WithQuantity("3").AuthorizeMany(ctx, "123", operations, "ann")
	for _, a := range answers {
		fmt.Println(a.Allowed, a.Reasons)
	}
	fmt.Println(c.WithQuantity("4").Allowed(ctx, "123", "crm.leads.create", "ann"))
	fake.SetUnlimited("123", "org-1")
	fmt.Println(c.WithQuantity("4").Allowed(ctx, "123", "crm.leads.create", "ann"))
	// Output:
	// true []
	// false [operation_not_permitted: none of the user's roles permits "crm.leads.delete"]
	// false [not_in_plan: the tenant's plan does not cover "crm.reports.run"]
	// false <nil>
	// true <nil>
}

func ExampleFake_SetPreset() {
	var fake clienttest.Fake
	fake.SetPreset("postgres")
	fake.SetRole("1", "editor", "docs.*")
	fake.SetUser("1", "ann", "active", "editor")

	a, err := fake.Client().Authorize(context.Background(), "1", "docs.write", "ann")
	fmt.Println(a.Allowed, a.Role, err)
	// Output: true editor <nil>
}
