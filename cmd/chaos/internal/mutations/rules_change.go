package mutations

import (
	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
	"github.com/tenantry/tenantry/cmd/chaos/internal/nemesis"
)

// changeMutations break the rules for queries and schemas that change.
func changeMutations() []mutation {
	const command, node = "cmd/tenantry", "cmd/tenantry/internal/node"
	return []mutation{
		{
			"stamp-outlived", "C14: derived entries that would miss changes give no proof",
			[]edit{never(outboxPackage+"/coverage.go", "len(found.Lacks) > 0")},
			trial{nemesis.ReplacedView, func(s *engine.Settings) {
				onTables(s)
				s.TTL = s.For // no refresh repairs the mistake
			}},
		},
		{
			"reload-untried", "a reload tries each changed kind first",
			[]edit{always(node+"/settings.go", "try == nil")},
			unitTest{command, "TestReloadKeepsKindsThatWork"},
		},
		{
			"start-unreadable", "a node waits while it cannot read a kind that a member can",
			[]edit{always(node+"/readable.go", "n.settings.Load().cfg.IsDev")},
			unitTest{command, "TestStartWaitsWhileAMemberCanRead"},
		},
	}
}
