package node

import "github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"

// warnOfColumns logs the columns of a query that its kind does not read.
func (n *Node) warnOfColumns(k *kinds.Kind, columns []string) {
	n.log.Warn("a kind drops columns of its query; correct or remove them", "kind", k.Name(),
		"columns", columns, "reads", k.DocumentMembers())
}
