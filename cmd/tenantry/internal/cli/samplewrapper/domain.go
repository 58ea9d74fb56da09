package samplewrapper

import "slices"

// domain is the data of one business.
type domain struct {
	// prefix begins all paths.
	prefix string
	// tenants always exist.
	tenants []string
	// logs are the paths of on-demand kinds after the prefix.
	logs     []string
	families []*family
	// example is a command that changes an item. THIS stands for the address.
	example string
}

// Domains returns the names of the domains that a [Config] can choose.
func Domains() []string { return []string{"crm", "saas", "shop"} }

// Namespace returns the first part of the channel names of a domain.
func Namespace(domain string) string {
	if domain == "shop" {
		return domain
	}
	return "crm"
}

func domainOf(name string) *domain {
	switch name {
	case "saas":
		return saas()
	case "shop":
		return shop()
	}
	return crm()
}

// crm is the domain of the presets crm, crm-events, and crm-live.
func crm() *domain {
	role := []field{
		{name: "roleName", check: isText},
		{name: "permissions", check: isTexts, required: true},
	}
	status := []field{
		{name: "status", check: isText, initial: `"active"`},
		{name: "roles", check: isTexts, initial: `[]`},
	}
	balance := []field{{name: "availableCredits", check: isAmount, required: true}}
	config := []field{{name: "value", check: isAnything, required: true}}
	return &domain{
		prefix: "/api/tenants/{tenant}/", tenants: []string{"123", SpecTenant},
		logs: []string{"history", "audit-logs"}, families: []*family{
			{
				name: "credit-configs", listed: true, table: operations, topic: "credit-configs",
				event: "credit-config", id: "operationCode", changes: costChange,
				fields: []field{{name: "creditCost", check: isAmount, required: true}},
			}, {
				name: "roles", listed: true, table: roles, topic: "roles", event: "role", id: "roleId",
				fields: role, changes: allOf(role),
			}, {
				name: "user-status", listed: true, table: users, topic: "users", event: "user", id: "userId",
				fields: status, changes: allOf(status),
			}, {
				name: "configs", listed: true, table: configs, topic: "configs", event: "config", id: "name",
				fields: config, changes: allOf(config),
			}, {
				name: "users", table: users, topic: "users", event: "user", id: "userId",
				object: "profile", changes: allOf(status),
			}, {
				name: "hierarchy", table: entities, topic: "hierarchy", event: "hierarchy", id: "entityId",
				object: "entity", changes: entityChange,
			}, {
				name: "credits", pattern: "users/{key}/credits", list: "credit-balances", listed: true,
				table: balances, topic: "credit-balances", event: "credit-balance", id: "userId",
				fields: balance, changes: allOf(balance),
			},
		},
		example: `curl -X PUT -d '{"creditCost": 3.10}' \
  http://THIS/api/tenants/123/credit-configs/crm.leads.create`,
	}
}

// saas is the domain of the preset saas.
func saas() *domain {
	d := crm()
	more := map[table]field{
		roles: {name: "except", check: isTexts}, users: {name: "account", check: isText},
	}
	status := d.family("user-status")
	for _, f := range []*family{d.family("roles"), status} {
		f.fields = append(f.fields, more[f.table])
		f.changes = allOf(f.fields)
	}
	d.family("users").changes = status.changes
	balance := []field{
		{name: "availableCredits", check: isAmount, required: true}, {name: "unlimited", check: isBool},
	}
	*d.family("credits") = family{
		name: "credit-balances", listed: true, table: accounts, topic: "credit-balances",
		event: "credit-balance", id: "accountId", fields: balance, changes: allOf(balance),
	}
	plan := []field{{name: "permissions", check: isTexts, required: true}}
	d.families = append(d.families, &family{
		name: "plan", pattern: "plan", table: plans, topic: "plans", event: "plan", fields: plan,
		changes: allOf(plan),
	})
	d.example = `curl -X PUT -d '{"availableCredits": 2}' \
  http://THIS/api/tenants/123/credit-balances/org-1`
	return d
}

func (d *domain) family(name string) *family {
	return d.families[slices.IndexFunc(d.families, func(f *family) bool { return f.name == name })]
}

// shop is the domain of deploy/kinds/feature-flags.yaml.
func shop() *domain {
	flag := []field{
		{name: "enabled", check: isBool, required: true},
		{name: "rollout", check: isPercentage, initial: "100"},
	}
	price := []field{
		{name: "amount", check: isAmount, required: true},
		{name: "currency", check: isText, initial: `"EUR"`},
	}
	return &domain{
		prefix: "/v2/shops/{tenant}/", tenants: []string{"acme"}, logs: []string{"reports"},
		families: []*family{
			{
				name: "flags", listed: true, table: flags, topic: "flags", event: "flag", id: "name",
				eventID: "flag", version: "revision", fields: flag, changes: allOf(flag),
			}, {
				name: "segments", listed: true, table: segments, topic: "segments", event: "segment",
				keyParts: []string{"region", "segment"}, version: "revision",
				fields:  []field{{name: "rules", check: isAnything, required: true}},
				changes: segmentChange,
			}, {
				name: "banners", table: banners, topic: "banners", event: "banner", id: "id",
				eventID: "banner-id", object: "banner",
			}, {
				name: "prices", table: prices, topic: "prices", event: "price", id: "sku", fields: price,
				changes: allOf(price),
			},
		},
		example: `curl -X PUT -d '{"rollout": 25}' http://THIS/v2/shops/acme/flags/new-checkout`,
	}
}

func segmentChange(_, now record) []member {
	if now.deleted {
		return nil
	}
	return []member{{"rules", now.fields["rules"]}, {"complete", encode(true)}}
}
