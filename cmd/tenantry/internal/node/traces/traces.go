// Package traces sends the spans of a node to a collector, and the traces of its requests to the
// origin.
//
// A slow or dead collector delays no request: a bounded number of spans wait, and the others
// are dropped and counted. [Provider.Run] starts one goroutine and ends it, unless the collector
// blocks it for longer than closeTimeout. Everything is safe for concurrent use.
package traces

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const (
	// The default and the maximum for the number of spans in memory. Each takes about 2 KiB.
	defaultWaiting, maxWaiting = 2048, 65536
	// closeTimeout bounds the wait for the collector at the end of the process.
	closeTimeout = time.Second
	// warnInterval is the time between two warnings about the collector.
	warnInterval = time.Minute
)

// Provider records the spans of a node.
type Provider struct {
	*sdktrace.TracerProvider

	sender   *sender
	limit    int // of the spans that wait
	batching []sdktrace.BatchSpanProcessorOption
}

// New returns a provider for the node with this name. It records nothing before Run. The
// environment has the settings of OpenTelemetry that are no keys of the configuration, such as
// OTEL_EXPORTER_OTLP_HEADERS. Mistakes in them cause only warnings.
func New(t *config.Telemetry, name, version string, log *slog.Logger,
	reg prometheus.Registerer) (*Provider, error) {
	// OpenTelemetry has one log per process. It would repeat the warnings in another format.
	otel.SetLogger(logr.Discard())
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		log.Debug("OpenTelemetry reports an error", "error", err)
	}))
	env := environment{log}
	exporter, err := newExporter(t, env)
	if err != nil {
		return nil, err
	}
	about, err := resource.New(context.Background(), resource.WithTelemetrySDK(),
		resource.WithAttributes(
			attribute.String("service.name", "tenantry"), attribute.String("service.version", version),
			attribute.String("service.instance.id", name),
		), resource.WithFromEnv())
	if err != nil {
		env.warn("OTEL_RESOURCE_ATTRIBUTES", errors.New("write pairs such as team=a,region=b"))
	}
	root := sdktrace.TraceIDRatioBased(t.TraceSampleRatio)
	limit := env.number("OTEL_BSP_MAX_QUEUE_SIZE", "spans", defaultWaiting, 1, maxWaiting)
	batch := env.number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "spans", min(512, limit), 1, limit)
	return &Provider{
		TracerProvider: sdktrace.NewTracerProvider(
			sdktrace.WithResource(about), sdktrace.WithSampler(sdktrace.ParentBased(root)),
		),
		sender: newSender(exporter, log, reg), limit: limit,
		batching: []sdktrace.BatchSpanProcessorOption{
			sdktrace.WithMaxQueueSize(limit), sdktrace.WithMaxExportBatchSize(batch),
			sdktrace.WithBatchTimeout(env.duration("OTEL_BSP_SCHEDULE_DELAY", 5000, 1)),
			sdktrace.WithExportTimeout(env.timeout()),
		},
	}, nil
}

// Run sends spans until ctx ends. Then it sends the remaining ones, but gives up after
// closeTimeout.
func (p *Provider) Run(ctx context.Context) error {
	p.start()
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	if err := p.Shutdown(ctx); err != nil {
		_ = p.sender.Shutdown(ctx) // interrupts the request in flight
		p.sender.log.Warn("collector did not take the last spans in time", "error", err)
	}
	return nil
}

func (p *Provider) start() {
	batches := sdktrace.NewBatchSpanProcessor(p.sender, p.batching...)
	p.RegisterSpanProcessor(&queue{batches, p.sender, int64(p.limit)})
}

// queue drops spans while too many wait. The batch processor of the SDK does that too, but does not
// say how many.
type queue struct {
	sdktrace.SpanProcessor

	sender *sender
	limit  int64
}

// OnEnd implements [sdktrace.SpanProcessor].
func (q *queue) OnEnd(s sdktrace.ReadOnlySpan) {
	if q.sender.waiting.Add(1) > q.limit {
		q.sender.waiting.Add(-1)
		q.sender.dropped.Inc()
		return
	}
	q.SpanProcessor.OnEnd(s)
}

// sender sends batches of spans, and reports whether the collector takes them. Calls of ExportSpans
// do not overlap.
type sender struct {
	*otlptrace.Exporter

	waiting       atomic.Int64 // spans between OnEnd and the end of their request
	sent, dropped prometheus.Counter
	log           *slog.Logger
	failing       bool      // the last warning is still true
	warned        time.Time // the last warning
}

func newSender(e *otlptrace.Exporter, log *slog.Logger, reg prometheus.Registerer) *sender {
	spans := promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
		Name: "tenantry_trace_spans_total",
		Help: "Spans of recorded requests, by outcome: sent, or dropped because the collector rejected " +
			"them or did not take them in time.",
	}, []string{"outcome"})
	return &sender{
		Exporter: e, sent: spans.WithLabelValues("sent"), dropped: spans.WithLabelValues("dropped"),
		log: log,
	}
}

// ExportSpans implements [sdktrace.SpanExporter]. It handles its errors itself.
func (s *sender) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := s.Exporter.ExportSpans(ctx, spans)
	s.waiting.Add(-int64(len(spans)))
	lost := lostSpans(len(spans), err)
	s.sent.Add(float64(len(spans) - lost))
	s.dropped.Add(float64(lost))
	switch {
	case err == nil && s.failing:
		s.failing = false
		s.log.Info("collector takes traces again", "after", time.Since(s.warned))
	case err == nil || time.Since(s.warned) < warnInterval:
	case lost < len(spans):
		s.warned = time.Now()
		s.log.Warn("collector objects to some spans", "rejected", lost,
			"error", fmt.Sprintf("%.300s", err))
	default:
		s.failing, s.warned = true, time.Now()
		s.log.Warn("cannot send traces, dropping them", "error", fmt.Sprintf("%.300s", err))
	}
	return nil
}
