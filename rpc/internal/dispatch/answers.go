package dispatch

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

// answerCounters counts the entries that clients get, by state and source.
type answerCounters struct {
	all *prometheus.CounterVec
	by  [cache.Stale + 1][cache.SourceOrigin + 1]prometheus.Counter
	// audit counts the answers that this node gives itself. Nil: nobody audits.
	audit func()
}

func newAnswerCounters(reg prometheus.Registerer) (a answerCounters) {
	a.all = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tenantry_answers_total",
		Help: "Entries that this node returned to clients, by freshness and source. One call can read " +
			"several.",
	}, []string{"freshness", "source"})
	if reg != nil {
		reg.MustRegister(a.all)
	}
	for state := range a.by {
		for source := range a.by[state] {
			a.by[state][source] = a.all.WithLabelValues(
				strings.ToLower(tenantryv1.Freshness_State(state+1).String()),
				strings.ToLower(tenantryv1.Freshness_Source(source+1).String()))
		}
	}
	return a
}

// Sampled returns the counters of answers.
func (d *Dispatcher) Sampled() []prometheus.Collector {
	return []prometheus.Collector{d.answers.all}
}

// WithAudit returns a dispatcher that calls count once for each decision and read that this node
// answers itself. A forwarded one counts at the owner, which has the entries to audit. Count may be
// nil.
func (d *Dispatcher) WithAudit(count func()) *Dispatcher {
	audited := *d
	audited.answers.audit = count
	return &audited
}

// CountForPeer counts a read that this node has answered for a client of another node.
func (d *Dispatcher) CountForPeer() { d.answers.countForAudit() }

func (a *answerCounters) countForAudit() {
	if a.audit != nil {
		a.audit()
	}
}

// count counts the answer to a read.
func (a *answerCounters) count(answer *cache.Answer) {
	a.countEntry(answer)
	if answer.AsOf != 0 { // the answer of an owner has no time on this node's clock
		a.countForAudit()
	}
}

// countEntry counts an entry. One from another node may have a state that this version does not
// know.
func (a *answerCounters) countEntry(answer *cache.Answer) {
	if int(answer.State) < len(a.by) && int(answer.Source) < len(a.by[0]) {
		a.by[answer.State][answer.Source].Inc()
	}
}
