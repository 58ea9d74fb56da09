package sizing

import (
	"fmt"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// BENCH=WholeDay has both values.
const (
	// decisionPause is the average time between two decisions of a user.
	decisionPause = 10 * time.Second
	// firstDecisions is the share of decisions that are the first of a visit at an owner.
	firstDecisions = 0.1
)

// isReadOnDemand reports whether a kind is a balance that no list keeps in memory.
func isReadOnDemand(k *cache.Kind) bool {
	isLoaded := k.Items != nil || (k.Class == cache.Critical && k.Listed)
	return k.Debited && !isLoaded
}

// balanceReads returns the reads of balances, if each read of a client is a decision with credits.
// A balance lasts for at most the given time, and the user's next decision reads it again.
func (p *Plan) balanceReads(limit time.Duration) (reads float64, formula string) {
	l := p.load
	if l.balance.EndsAtBound() {
		limit = min(limit, l.cfg.Coherence.Bound)
	}
	lasts := min(l.balance.TTL, limit).Seconds()
	if l.balance.Class == cache.OnDemand {
		lasts = 0
	}
	pause := decisionPause.Seconds()
	share := max(pause/(pause+lasts), firstDecisions)
	reads = float64(l.Reads) * share
	formula = fmt.Sprintf("%d reads × %.0f %%", l.Reads, 100*share)
	if l.cfg.Decisions.Payer == "tenant" && lasts > 0 {
		reads = min(reads, float64(l.Active*l.owners(p.all))/lasts)
		formula = fmt.Sprintf("the lesser of %s and %d active × %s / %g s", formula, l.Active,
			l.ownersText(p.all), lasts)
	}
	return reads, formula
}

func (p *Plan) balanceResult() Result {
	reads, formula := p.balanceReads(p.load.balance.TTL)
	if p.load.balance.OptionalEvents {
		formula += "; the preset crm-events avoids most, and crm-live all"
	}
	return Result{"originBalances", "  balances", reads, perSecond(reads), formula}
}

// peakBalanceResults returns the reads of balances while Redis is down, if there are any.
func (p *Plan) peakBalanceResults() []Result {
	l := p.load
	if l.balance == nil || l.balance.Relayed {
		return nil
	}
	reads, formula := p.balanceReads(l.cfg.Coherence.Bound)
	return []Result{{"originPeakBalances", "    and balances", reads, perSecond(reads), formula}}
}
