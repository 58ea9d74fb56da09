package origin

import "strings"

// WithTopics changes a [TableKindsFile], so that the inputs of decisions also follow events.
func WithTopics(file string) string {
	for _, k := range []struct{ name, topics, key, value string }{
		{"credit-config", "credit-configs, aliases: [credit-config-changed]", "operationCode",
			"cost: event.data.newValue"},
		{"role", "roles, aliases: [role-changed]", "roleId", "permissions: event.data.permissions"},
		{"user-status", "users, aliases: [user-changed]", "userId",
			"status: event.data.status, roles: event.data.roles"},
		{"credit-balance", "credit-balances, aliases: [credit-balance-changed]", "userId",
			"availableCredits: event.data.availableCredits"},
	} {
		head := "  - name: " + k.name + "\n"
		file = strings.Replace(file, head, head+"    topics: [{name: "+k.topics+"}]\n"+
			"    event: {key: event.data."+k.key+", value: {"+k.value+"}}\n", 1)
	}
	return file
}
