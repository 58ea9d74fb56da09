package node

import "github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"

// This file warns of data that the origin sends, and that has no effect.

// warnOfColumns logs the columns of a query that its kind does not read.
func (n *Node) warnOfColumns(k *kinds.Kind, columns []string) {
	n.log.Warn("a kind drops columns of its query; correct or remove them", "kind", k.Name(),
		"columns", columns, "reads", k.DocumentMembers())
}

// warnOfException logs an exception that decisions ignore, and keeps it for /readyz.
func (n *Node) warnOfException(e kinds.UnnamedException) {
	n.warnings.exceptions.Store(e.Kind.Cache().Definition, e)
	if !e.IsIgnored(n.decisionOptions().Exceptions) {
		return
	}
	if leftOut, isDue := n.warnings.exceptionPace.count(); isDue {
		n.log.Warn("decisions ignore an exception", "tenant", e.Tenant, "kind", e.Kind.Name(),
			"key", e.Key, "error", e.Advice(), "left_out", leftOut)
	}
}

// ignoredExceptions returns the texts for /readyz. Each stays until its kind changes, because a
// node does not see an unchanged document again.
func (n *Node) ignoredExceptions() (texts []string) {
	s := n.settings.Load()
	for _, k := range s.kinds.Kinds() {
		stored, _ := n.warnings.exceptions.Load(k.Cache().Definition)
		if e, ok := stored.(kinds.UnnamedException); ok && e.IsIgnored(s.decisions.Exceptions) {
			texts = append(texts, e.Advice())
		}
	}
	return texts
}
