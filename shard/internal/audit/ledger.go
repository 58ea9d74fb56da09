package audit

import (
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/time/rate"

	"github.com/tenantry/tenantry/cache"
)

// Counts are the numbers of comparisons by verdict.
type Counts struct{ Agreed, Lagging, Disagreed, Volatile uint64 }

func (c Counts) plus(o Counts) Counts {
	return Counts{
		c.Agreed + o.Agreed, c.Lagging + o.Lagging, c.Disagreed + o.Disagreed, c.Volatile + o.Volatile,
	}
}

func (v Verdict) counts() Counts {
	return [...]Counts{
		Agreed: {Agreed: 1}, Lagging: {Lagging: 1}, Disagreed: {Disagreed: 1}, Volatile: {Volatile: 1},
	}[v]
}

// Side describes an answer without its value.
type Side struct {
	Absent bool
	// Version is nil for an unversioned answer.
	Version *uint64
}

func sideOf(a *cache.Answer) Side {
	if a.Versioned && !a.Absent {
		return Side{Version: new(a.Version)}
	}
	return Side{Absent: a.Absent}
}

// String returns the version, "absent", or "none".
func (s Side) String() string {
	switch {
	case s.Absent:
		return "absent"
	case s.Version == nil:
		return "none"
	}
	return strconv.FormatUint(*s.Version, 10)
}

// Disagreement is a FRESH answer that was wrong.
type Disagreement struct {
	Tenant, Kind, Key string
	Served, Origin    Side
	// Cause is the likely cause, for people.
	Cause string
	// At is the time of the comparison.
	At time.Time

	asOf time.Duration // identifies the answer
}

func (c *comparison) disagreement() *Disagreement {
	d := &Disagreement{
		Tenant: c.tenant.Name(), Kind: c.kind.Name, Key: c.key, At: c.at, asOf: c.served.AsOf,
		Served: sideOf(&c.served.Answer), Origin: sideOf(&c.origin),
		Cause: "changed at the origin without an event",
	}
	switch {
	case c.kind.Relayed:
		d.Cause += "; postgres.tables may lack a table or name another key, or the value depends on time"
	case d.Served.Version == nil || d.Origin.Version == nil:
	case c.origin.Version < c.served.Version:
		d.Cause += "; its version fell, as after a restore or behind a late replica"
	case c.origin.Version == c.served.Version && c.served.Source == cache.SourceEvent:
		d.Cause += ", or the last event had a wrong value"
	}
	return d
}

// Report has the results of comparisons.
type Report struct {
	// Kinds has the counts by the name of the kind.
	Kinds map[string]Counts
	// Disagreements are the last 100, the oldest first. Do not modify them.
	Disagreements []*Disagreement
}

const (
	maxDisagreements = 100
	// maxRows limits the counts by tenant and kind. Beyond it, counts lose their tenant.
	maxRows = 1 << 14
)

// appendLatest appends a disagreement and keeps the last ones.
func appendLatest(all []*Disagreement, d *Disagreement) []*Disagreement {
	return append(all[max(0, len(all)+1-maxDisagreements):], d)
}

// ledger counts and logs the verdicts since the start of the node.
type ledger struct {
	checked, lagging, stale *prometheus.CounterVec
	log                     *slog.Logger
	lines                   *rate.Limiter
	leftOut                 atomic.Int64 // since the last line

	mu     sync.Mutex
	rows   map[row]Counts
	latest []*Disagreement
}

type row struct{ tenant, kind string }

func newLedger(log *slog.Logger, reg prometheus.Registerer) *ledger {
	f, labels := promauto.With(reg), []string{"kind"}
	return &ledger{
		log: log, lines: rate.NewLimiter(1, maxDisagreements), rows: make(map[row]Counts),
		checked: f.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_audit_checked_total", Help: "FRESH answers compared with the origin.",
		}, labels),
		lagging: f.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_audit_lagging_total",
			Help: "Compared answers that differed from the origin around an event.",
		}, labels),
		stale: f.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_audit_stale_total",
			Help: "Compared answers that disagreed with the origin, with no event to explain it.",
		}, labels),
	}
}

// ExportKinds creates the metrics of kinds, so that Prometheus sees their first increase.
func (l *ledger) ExportKinds(kinds []*cache.Kind) {
	for _, k := range kinds {
		l.export(k.Name, Counts{})
	}
}

func (l *ledger) export(kind string, c Counts) {
	l.checked.WithLabelValues(kind).Add(float64(c.Agreed + c.Lagging + c.Disagreed))
	l.lagging.WithLabelValues(kind).Add(float64(c.Lagging))
	l.stale.WithLabelValues(kind).Add(float64(c.Disagreed))
}

func (l *ledger) count(it item, v Verdict) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(row{it.tenant.Name(), it.kind.Name}, v.counts())
}

// add adds to a row. Callers hold mu.
func (l *ledger) add(r row, c Counts) {
	if _, ok := l.rows[r]; !ok && len(l.rows) >= maxRows {
		l.mergeRow()
	}
	l.rows[r] = l.rows[r].plus(c)
	l.export(r.kind, c)
}

// mergeRow moves the counts of some row to the empty tenant. The tenants of the latest
// disagreements keep theirs.
func (l *ledger) mergeRow() {
	for r, c := range l.rows {
		isOffender := func(d *Disagreement) bool { return d.Tenant == r.tenant }
		if r.tenant != "" && !slices.ContainsFunc(l.latest, isOffender) {
			delete(l.rows, r)
			r.tenant = ""
			l.rows[r] = l.rows[r].plus(c)
			return
		}
	}
}

// record counts and logs a disagreement, unless another comparison has found the same answer.
func (l *ledger) record(d *Disagreement) (isNew bool) {
	l.mu.Lock()
	isNew = !slices.ContainsFunc(l.latest, func(o *Disagreement) bool {
		return o.Tenant == d.Tenant && o.Kind == d.Kind && o.Key == d.Key && o.asOf == d.asOf
	})
	if isNew {
		l.latest = appendLatest(l.latest, d)
		l.add(row{d.Tenant, d.Kind}, Disagreed.counts())
	}
	l.mu.Unlock()
	switch {
	case !isNew:
	case l.lines.Allow():
		l.log.Warn("audit found an answer that disagreed with the origin", "tenant", d.Tenant,
			"kind", d.Kind, "key", d.Key, "served_version", d.Served.String(),
			"origin_version", d.Origin.String(), "cause", d.Cause, "left_out", l.leftOut.Swap(0),
			"now", "invalidating it, and verifying its kind, on every owner")
	default:
		l.leftOut.Add(1)
	}
	return isNew
}

// Report returns the results of the tenants that match. Counts that have lost their tenant belong
// to the empty name.
func (l *ledger) Report(match func(tenant string) bool) Report {
	l.mu.Lock()
	defer l.mu.Unlock()
	report := Report{Kinds: make(map[string]Counts)}
	for r, c := range l.rows {
		if match(r.tenant) {
			report.Kinds[r.kind] = report.Kinds[r.kind].plus(c)
		}
	}
	for _, d := range l.latest {
		if match(d.Tenant) {
			report.Disagreements = append(report.Disagreements, d)
		}
	}
	return report
}
