package sizing

import (
	"fmt"
	"math"
)

// The hot cache, as package rpc/internal/hot has it.
const (
	hotTenantBytes = 1024
	copyBytes      = 620 // beyond the key and the value
	// hotRate is the least rate of reads at a node for which it copies a tenant.
	hotRate = 0.8
	// changesPerHit is the number of events for each read up to which it keeps the copies.
	changesPerHit = 4
)

// copies describes the reads that a node answers from its hot cache, in place of forwarding them.
type copies struct {
	share   float64
	formula string
}

// copiesOn estimates the copies if the tenants follow Zipf's law. With a balance, it takes each
// read for a decision with credits.
func (l *Load) copiesOn(nodes int) copies {
	perNode := float64(l.Reads) / float64(nodes)
	switch {
	case l.cfg.Limits.HotBytes == 0:
		return copies{formula: "limits.hot_bytes is 0"}
	case !l.decides && !l.hasChanges:
		return copies{formula: "the kinds have no events, and no inputs of decisions"}
	case l.decides && l.balance != nil && l.balance.TTL < decisionPause:
		return copies{formula: "balances expire too soon; the presets crm-events and crm-live keep them"}
	case float64(l.Events) > changesPerHit*perNode:
		return copies{formula: "a node has far more events than reads"}
	}
	foreign := 1 - float64(l.owners(nodes))/float64(nodes)
	tenantBytes := hotTenantBytes + float64(l.Entries)*(copyBytes+float64(l.Bytes))
	fit := float64(l.cfg.Limits.HotBytes) / tenantBytes / foreign
	busy := perNode / harmonic(float64(l.Active)) / hotRate
	tenants := math.Floor(min(fit, busy, float64(l.Active)))

	c := copies{share: harmonic(tenants) / harmonic(float64(l.Active))}
	c.formula = fmt.Sprintf("the busiest %.0f of %d tenants, by Zipf's law", tenants, l.Active)
	if fit < min(busy, float64(l.Active)) {
		c.formula += "; limits.hot_bytes has room for no more"
	}
	if l.decides && l.cfg.Decisions.ConfirmNo {
		c.share *= 1 - l.Noes/100
	}
	return c
}

// harmonic returns about 1 + 1/2 + … + 1/n.
func harmonic(n float64) float64 {
	if n < 1 {
		return 0
	}
	const eulerGamma = 0.5772
	return math.Log(n+0.5) + eulerGamma
}

// forwards reports whether some nodes of the plan lack a tenant.
func (s *share) forwards() bool { return s.nodes > s.owners }

// Advice returns what the figures of a cluster do not show, or "".
func (p *Plan) Advice() string {
	if !p.forwards() {
		return ""
	}
	const measured = "The CPU times come from nodes that shared one machine, so test your own load.\n"
	if p.copies.share >= 0.5 {
		return measured
	}
	return measured + "Copies help little here, so choose larger nodes (--cores) before more nodes.\n"
}
