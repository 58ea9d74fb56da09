package sizing

import (
	"fmt"
	"sort"
	"strconv"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
)

// CPU time of PostgreSQL in microseconds, for the queries of docs/postgres.md and small tenants.
// BenchmarkCost prints the formulas beside its measurements, and its cases give these values.
const (
	plainQueryMicros = 175 // 2000-debits: a prepared query that decides one request
	// 100-debits: a query costs more if it wakes an idle server, up to maxWakeUps times a second.
	wakeUpMicros, maxWakeUps = 275, 150

	proofMicros     = 5000 // rest-writes: with a node's share of the probes of queries
	pollMicros      = 500  // rest
	peekMicros      = 300  // 2000-debits: a statement that confirms noes
	statementMicros = 800  // 200-debits: a statement that reads items
	roundMicros     = 2500 // 200-debits
	rowMicros       = 150  // 2000-debits: to note, relay, and read a changed row
	listMicros      = 100  // a list, which shares its statement with others
)

// postgresResults compares the load of PostgreSQL with one plain query for each read.
func (p *Plan) postgresResults() []Result {
	l := p.load
	if len(l.queries) == 0 {
		return nil
	}
	parts := l.postgresParts(p.all, float64(l.Reads), float64(l.Events))
	all := []Result{cpuResult("postgresCPU", "PostgreSQL CPU", 1000*total(parts),
		"rest + changes + noes + audits + refreshes")}
	all = append(all, parts...)
	plain := cpuResult("postgresPlainCPU", "plain queries instead", plainMicros(l.Reads),
		fmt.Sprintf("%d reads × %d µs + %d wake-ups × %d µs", l.Reads, plainQueryMicros,
			min(l.Reads, maxWakeUps), wakeUpMicros))
	return append(all, plain, p.breakEven())
}

// plainMicros returns the load of PostgreSQL for plain queries a second.
func plainMicros(reads int) float64 {
	return float64(reads)*plainQueryMicros + float64(min(reads, maxWakeUps))*wakeUpMicros
}

// postgresParts returns the load of PostgreSQL for reads and events a second.
func (l *Load) postgresParts(nodes int, reads, events float64) []Result {
	readers := l.readers(nodes)
	pace := l.cfg.Origin.Postgres
	interval := outbox.ProofInterval(l.cfg.Coherence.ProofTTL, pace.RelaxedProofs)
	proofs := float64(nodes) / interval.Seconds()
	polls := float64(readers) / pace.Poll.Seconds()
	// A proof relays too, and puts off the next poll.
	rounds := min(events, max(polls, proofs))
	// Each owner reads the items of a round. A replica first reads the keys, unless it took the round.
	replays := readers - 1
	statements := l.owners(nodes) + replays
	statementsText := l.ownersText(nodes)
	if replays > 0 {
		statementsText = fmt.Sprintf("(%s + %s)", statementsText, count(replays, "replay"))
	}
	var peeks float64
	if l.cfg.Decisions.ConfirmNo {
		peeks = min(reads*l.Noes/100, float64(nodes)*outbox.MaxPeeksPerSecond)
	}
	audits := min(l.audits(nodes, reads), float64(nodes*len(l.queries))/auditGatherSeconds)
	var lists float64
	for _, k := range l.queries {
		if k.Class == cache.Critical {
			lists += float64(readers*l.Active) / cache.MeanRefreshAge(k.TTL).Seconds()
			lists += float64(readers*l.changing()) / l.cfg.Tenants.IdleTimeout.Seconds()
		}
	}
	return []Result{
		cpuResult("postgresRest", "  rest", proofs*proofMicros+polls*pollMicros,
			fmt.Sprintf("%.4g proofs × %d µs + %.4g polls × %d µs", proofs, proofMicros, polls,
				pollMicros)),
		cpuResult("postgresChanges", "  changes",
			rounds*float64(roundMicros+statements*statementMicros)+events*rowMicros,
			fmt.Sprintf("%.4g rounds × (%d + %s × %d) µs + %.0f events × %d µs", rounds, roundMicros,
				statementsText, statementMicros, events, rowMicros)),
		cpuResult("postgresNoes", "  noes", peeks*peekMicros,
			fmt.Sprintf("%.1f statements × %d µs; a node sends at most %d", peeks, peekMicros,
				outbox.MaxPeeksPerSecond)),
		cpuResult("postgresAudits", "  audits", audits*statementMicros,
			fmt.Sprintf("%.1f statements × %d µs", audits, statementMicros)),
		cpuResult("postgresRefreshes", "  refreshes", lists*listMicros,
			fmt.Sprintf("%.1f lists × %d µs, including first loads", lists, listMicros)),
	}
}

// breakEven returns the rate of reads below which plain queries cost PostgreSQL less. Both costs
// flatten, and may meet twice, so the given load decides on which side the search goes on.
func (p *Plan) breakEven() Result {
	l := p.load
	eventsPerRead := float64(l.Events) / float64(l.Reads)
	saves := func(n int) bool {
		reads := float64(n)
		return 1000*total(l.postgresParts(p.all, reads, reads*eventsPerRead)) <= plainMicros(n)
	}
	var rate int
	if saves(l.Reads) {
		rate = sort.Search(l.Reads, saves)
	} else {
		rate = sort.Search(billion, func(n int) bool { return n > l.Reads && saves(n) })
	}
	text := strconv.Itoa(rate) + " reads/s"
	if rate == billion {
		text = "any rate"
	}
	return Result{
		"postgresBreakEven", "  cheaper below", float64(rate), text,
		fmt.Sprintf("for PostgreSQL, with %d nodes, %.3g events a read, and %g %% noes", p.all,
			eventsPerRead, l.Noes),
	}
}

// cpuResult takes microseconds a second. Its value is in milliseconds a second.
func cpuResult(key, name string, micros float64, formula string) Result {
	return Result{key, name, micros / 1000, fmt.Sprintf("%.1f ms/s", micros/1000), formula}
}

func total(results []Result) (sum float64) {
	for _, r := range results {
		sum += r.Value
	}
	return sum
}
