package checker

import "github.com/tenantry/tenantry/cmd/chaos/internal/history"

// checkDefinition returns the rule that the definition of a read's amounts breaks, or "".
func (c *Checker) checkDefinition(r *history.Read) Rule {
	rule, node, from := RuleOtherDefinition, int(r.Node), r.Sent
	isCopy := r.Copies > 0
	switch {
	case r.Definitions == 0:
		return ""
	case r.Definitions == history.Mixed:
		return RuleMixedDefinitions
	case isCopy && (r.Protocol == history.Watch || r.Protocol == history.Events):
		return "" // they read at any node, and a watch knows only the kinds of its own
	case isCopy || r.Protocol.IsLibrary():
		rule, node = RuleOldDefinition, history.WholeCluster
		from -= c.Bound + r.Protocol.Slack()
	}
	if r.Definitions&c.log.DefinitionsOf(node, from, r.Done) == 0 {
		return rule
	}
	return ""
}
