package node

import (
	"cmp"
	"io"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/node/logs"
	"github.com/tenantry/tenantry/rpc"
)

// newDecisionQueue returns the queue of the log of decisions. Warnings have their own, so records
// displace none.
func (n *Node) newDecisionQueue() *logs.Writer {
	out := cmp.Or(n.env.Decisions, io.Discard)
	queue := logs.NewForDecisions(out, func(lines uint64, cause error) {
		n.log.Warn("records of decisions dropped; check the reader of the standard output",
			"lines", lines, "error", cause)
	})
	n.registry.MustRegister(queue.Metric())
	return queue
}

func (n *Node) decisionLog() rpc.DecisionLog {
	return rpc.DecisionLog{
		Level:  func() string { return n.settings.Load().cfg.Telemetry.DecisionLog },
		Writer: n.decisions,
		Format: n.env.FormatDecision,
	}
}
