package cache

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache/internal/late"
)

// This file does for a simulated cache what the rest of a node does.

const neighborName = "big"

var errOutage = &FaultError{Reason: "connect", Err: errDown, Outage: true}

// loadLists is the loader. It reads only the lists that are missing or in doubt.
func (n *simNode) loadLists(ctx context.Context) {
	var verified uint64
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		generation := n.tenant.Generation()
		for _, first := range []*Kind{n.cost, n.other} {
			if k := n.inUse(first); k.Listed && !n.tenant.ListState(k).Current {
				_ = n.tenant.Refresh(ctx, k, n.cache.Pace)
			}
		}
		if verified != generation {
			verified = generation
			n.tenant.PlanRevalidation()
		}
	}
}

// relay gives the proofs of the relayed kind, with or without a bus.
func (n *simNode) relay(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
		n.mu.Lock()
		if n.stalls == 0 {
			n.proveCommits()
		}
		n.mu.Unlock()
	}
}

// proveCommits makes a missed round a doubt, before the proof. Callers hold mu.
func (n *simNode) proveCommits() {
	if n.unrelayed {
		n.unrelayed = false
		n.tenant.DoubtKinds([]*Kind{n.inUse(n.other)})
	}
	n.cache.ProveCommits(time.Now())
}

type simLeader struct{ tenant *Tenant }

func (simLeader) Exists(tenant string) bool { return tenant != neighborName }

func (l simLeader) Peek(_ context.Context, _ string, k *Kind, key string) (Answer, bool) {
	return l.tenant.Peek(k, key)
}

// flood gives the neighbor more events than the origin can confirm within the bound.
func (n *simNode) flood() {
	for i := range 128 {
		n.neighbor.Apply(Change{Kind: n.inUse(n.cost), Key: fmt.Sprint(i), Value: []byte("1")})
	}
}

// jam holds up all reads in the background.
func (n *simNode) jam() { n.jammer.jam(25 * time.Second) }

// checkDecision checks a PROVISIONAL answer to a decision. A yes needs all of its sides, so one of
// them must keep the promise. The only excuse is a late event or a dispute whose check is not
// overdue, or has failed at the origin. Callers hold mu.
func (n *simNode) checkDecision(h *item, a *Answer, asked time.Time) {
	n.distant.mu.Lock()
	hasFailed := asked.Sub(n.distant.failedAt) <= late.MaxRetry+2*promisedBound
	n.distant.mu.Unlock()
	var outage time.Duration
	if hasFailed {
		outage = n.cache.cfg.MaxOutage
	}
	value := strings.TrimRight(string(a.Value), "'")
	reason, broken := h.violation(value, asked, outage)
	if broken && a.Origin != nil && a.Origin.Unknown { // it gives no yes
		return
	}
	if broken && a.Origin != nil {
		_, broken = h.violation(strings.TrimRight(string(a.Origin.Value), "'"), asked, outage)
	}
	lastCheck := h.kind.ConfirmAfter
	if a.Origin != nil { // a slow read within MaxLag may have brought an old side
		lastCheck = testMaxLag + promisedBound
	}
	hasOriginSide := a.Origin != nil && !a.Origin.Earlier
	if h.isBusy && hasOriginSide && !hasFailed && !n.distant.isCached {
		n.checkOriginSide(h, a.Origin, asked.Add(-lastCheck-promisedBound))
	}
	isOverdue := asked.Sub(h.eventAt) > lastCheck+promisedBound
	awaitsCheck := h.cameLate[value] || a.Origin != nil
	isExcused := awaitsCheck && (!isOverdue || hasFailed || n.distant.isCached)
	if broken && !isExcused {
		n.broken = append(n.broken, fmt.Sprintf(
			"decision %s %s: %s; last event %v ago; %+v; other side %+v",
			h.kind.Name, h.key, reason, asked.Sub(h.eventAt), *a, a.Origin))
	}
}
