package sizing

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
	"github.com/tenantry/tenantry/shard"
)

const (
	// answersPerAudit is the number of decisions and reads that allow the audit one origin read.
	answersPerAudit = 12
	// auditGatherSeconds is how long the samples of a node wait to share one statement for each kind.
	auditGatherSeconds = 2
	// resyncJitter is the average time between two background reads of the origin, as a multiple of
	// the shortest one.
	resyncJitter = 1.1
)

// meanTTL returns the harmonic mean. Lists with this TTL need as many refreshes as lists with the
// given ones.
func meanTTL(ttls []time.Duration) time.Duration {
	var perSecond float64
	for _, ttl := range ttls {
		perSecond += 1 / ttl.Seconds()
	}
	return time.Duration(float64(len(ttls)) / perSecond * float64(time.Second))
}

func perSecond(reads float64) string { return fmt.Sprintf("%.0f/s", math.Ceil(reads)) }

// changing returns the number of tenants that become active within tenants.idle_timeout.
func (l *Load) changing() int { return min(l.Active, l.Tenants-l.Active) }

// audits returns the origin reads a second of all auditors.
func (l *Load) audits(nodes int, reads float64) float64 {
	return min(float64(nodes*l.cfg.Telemetry.AuditPerSecond), reads/answersPerAudit)
}

// originResults returns the load of the origin while nothing fails.
func (p *Plan) originResults() []Result {
	l := p.load
	owners := l.ownersText(p.all)
	readers := l.readers(p.all)
	lists := count(l.Lists, "list")
	if readers > 1 {
		lists += " × " + owners
	}
	age, idle := shard.MeanRefreshAge(l.ttl).Seconds(), l.cfg.Tenants.IdleTimeout.Seconds()
	refreshes := float64(l.Active*l.Lists*readers) / age
	changing, loads := l.changing(), 1
	if l.maxLag > 0 {
		loads = 2
	}
	activations := float64(changing*l.Lists*readers*loads) / idle
	confirmations := float64(l.Events * l.owners(p.all))
	ceiling := l.cfg.Telemetry.AuditPerSecond
	audits := l.audits(p.all, float64(l.Reads))
	parts := []Result{
		{
			"originRefreshes", "  refreshes", refreshes, perSecond(refreshes),
			fmt.Sprintf("%d active × %s / %.0f s", l.Active, lists, age),
		}, {
			"originActivations", "  activations", activations, perSecond(activations),
			fmt.Sprintf("%d tenants that become active × %s × %s / %.0f s", changing, lists,
				count(loads, "read"), idle),
		}, {
			"originEvents", "  events", confirmations, perSecond(confirmations),
			fmt.Sprintf("%d events × %s, at most", l.Events, owners),
		}, {
			"originAudits", "  audits", audits, perSecond(audits),
			fmt.Sprintf("the lesser of %d reads / %d and %d nodes × %d", l.Reads, answersPerAudit, p.all,
				ceiling),
		},
	}
	formula := "refreshes + activations + events + audits"
	if l.balance != nil {
		parts = append(parts, p.balanceResult())
		formula += " + balances"
	}
	sum := total(parts)
	return append([]Result{{"originReads", "origin load", sum, perSecond(sum), formula}}, parts...)
}

// failureResults returns the load of the origin while Redis is down, and after its return.
func (p *Plan) failureResults() []Result {
	l := p.load
	lists := float64(l.Active * l.UsedLists)
	used := fmt.Sprintf("%d active × %s", l.Active, count(l.UsedLists, "list"))
	bound, maxLag := l.cfg.Coherence.Bound.Seconds(), l.maxLag.Seconds()
	down := min(float64(l.Reads), lists/bound)
	rate := lists / l.recoverySeconds()
	twice := math.Ceil(min(rate*maxLag, lists))
	peak := []Result{{
		"originPeak", "  if Redis fails", down, perSecond(down),
		fmt.Sprintf("the lesser of %d reads and %s / %g s", l.Reads, used, bound),
	}}
	recovery := []Result{
		{
			"originRecovery", fmt.Sprintf("recovery in %g s", l.Recovery.Seconds()), rate, perSecond(rate),
			fmt.Sprintf("%s / (%g s - %g s of origin.max_lag)", used, l.Recovery.Seconds(), maxLag),
		}, {
			"originRecoveryRequests", "  its requests", lists + twice, fmt.Sprintf("%.0f", lists+twice),
			fmt.Sprintf("%.0f lists + %.0f that are read again after origin.max_lag", lists, twice),
		},
	}
	return slices.Concat(peak, p.peakBalanceResults(), recovery)
}

// databaseResults returns the connections to PostgreSQL, if there is one.
func (p *Plan) databaseResults() []Result {
	database := &p.load.cfg.Origin.Postgres
	if !database.Enabled() {
		return nil
	}
	changes := 0
	if p.load.hasTables {
		changes = outbox.Connections
	}
	n := p.all * (database.Connections + changes)
	return []Result{{
		"postgresConnections", "PostgreSQL connections", float64(n), strconv.Itoa(n),
		fmt.Sprintf("%d nodes × (%d for reads + %d for changes), at most", p.all, database.Connections,
			changes),
	}}
}

// recoverySeconds returns the time for the reads that end a recovery. Each must begin at least
// origin.max_lag after the doubt.
func (l *Load) recoverySeconds() float64 { return (l.Recovery - l.maxLag).Seconds() }

// resyncPerSecond returns coherence.resync_per_second. It must be at least twice the rate at which
// the lists of the busiest node become old, and allow that node its part of a recovery.
func (p *Plan) resyncPerSecond() int {
	l := p.load
	tenants := p.tenants * float64(l.readers(p.nodes)) / float64(p.owners)
	old := tenants * float64(l.Lists) / shard.MeanRefreshAge(l.ttl).Seconds()
	recovery := tenants * float64(l.UsedLists) / l.recoverySeconds() * resyncJitter
	needed := min(math.Ceil(max(2*old, recovery)), 1_000_000)
	return max(l.cfg.Coherence.ResyncPerSecond, int(needed))
}
