package entitlement

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"go.opentelemetry.io/otel/trace"

	"github.com/tenantry/tenantry/rpc/internal/decisionlog"
)

// LogConfig configures a log.
type LogConfig struct {
	// Level returns "none", "refused" (everything but a yes), or "all". It is called for each
	// decision.
	Level func() string
	// Writer gets each line in one call. It must be safe for concurrent use, and must never wait.
	Writer io.Writer
	// Format appends a record to a line, without the line feed. It must not keep either. Default:
	// JSON.
	Format func(line []byte, r *decisionlog.Record) []byte
}

// Log counts the decisions of a node, and writes a line for each. It is safe for concurrent use.
//
// A protocol records a decision once, when it knows what its caller gets. So second tries, the
// sides of a dispute, and the work of an owner for another node leave no records of their own.
type Log struct {
	cfg  LogConfig
	node string

	decisions       *prometheus.CounterVec
	yes, no, failed prometheus.Counter
	staleYeses      prometheus.Counter

	drafts sync.Pool
}

// draft is the memory for one record.
type draft struct {
	record decisionlog.Record
	line   []byte
}

// NewLog returns the log of a node. The registerer may be nil.
func NewLog(cfg LogConfig, node string, reg prometheus.Registerer) *Log {
	if cfg.Format == nil {
		cfg.Format = decisionlog.AppendJSON
	}
	decisions := promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
		Name: "tenantry_decisions_total",
		Help: "Decisions that this node was asked for, by outcome: yes, no, or error.",
	}, []string{"outcome"})
	return &Log{
		cfg: cfg, node: node, decisions: decisions,
		yes:    decisions.WithLabelValues(decisionlog.Yes),
		no:     decisions.WithLabelValues(decisionlog.No),
		failed: decisions.WithLabelValues(decisionlog.Error),
		staleYeses: promauto.With(reg).NewCounter(prometheus.CounterOpts{
			Name: "tenantry_stale_yeses_total",
			Help: "Decisions that were allowed but stale. They get 503 without accept_stale.",
		}),
		drafts: sync.Pool{New: func() any { return new(draft) }},
	}
}

// Metrics returns the counters of the decisions.
func (l *Log) Metrics() []prometheus.Collector {
	return []prometheus.Collector{l.decisions, l.staleYeses}
}

// add counts a decision. If the level asks for its record, describe returns the question and the
// answer, and add writes them.
func (l *Log) add(ctx context.Context, outcome string, describe func() decisionlog.Record) {
	switch outcome {
	case decisionlog.Yes:
		l.yes.Inc()
	case decisionlog.No:
		l.no.Inc()
	default:
		l.failed.Inc()
	}
	level := l.cfg.Level()
	isWanted := level == "all" || (level == "refused" && outcome != decisionlog.Yes)
	if !isWanted {
		return
	}

	d, _ := l.drafts.Get().(*draft)
	d.record = describe()
	d.record.Time = time.Now()
	d.record.Outcome = outcome
	d.record.Node = l.node
	if span := trace.SpanContextFromContext(ctx); span.HasTraceID() {
		d.record.TraceID = span.TraceID().String()
	}
	d.line = append(l.cfg.Format(d.line[:0], &d.record), '\n')
	_, _ = l.cfg.Writer.Write(d.line) // the writer counts its losses

	d.record = decisionlog.Record{} // its texts may be parts of a large request
	l.drafts.Put(d)
}
