package traces

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/tenantry/tenantry/cache/origin"
)

const tracerName = "github.com/tenantry/tenantry"

// ToOrigin returns a transport that adds the trace of each request to its headers, and records it
// if the trace is recorded. Requests without a trace stay as they are.
func ToOrigin(next http.RoundTripper) http.RoundTripper { return originTransport{next} }

type originTransport struct{ next http.RoundTripper }

// RoundTrip implements [http.RoundTripper]. The span ends with the headers of the response.
func (t originTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	caller := trace.SpanFromContext(r.Context())
	if !caller.SpanContext().IsValid() {
		return t.next.RoundTrip(r)
	}
	kind := origin.RequestKind(r)
	ctx, span := caller.TracerProvider().Tracer(tracerName).Start(r.Context(),
		r.Method+" "+kind, trace.WithSpanKind(trace.SpanKindClient))
	defer span.End()
	r = r.Clone(ctx)
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(r.Header))
	res, err := t.next.RoundTrip(r)
	if !span.IsRecording() {
		return res, err
	}
	span.SetAttributes( // without the URL, which may contain personal data
		attribute.String("http.request.method", r.Method), attribute.String("server.address", r.URL.Host),
		attribute.String("tenantry.tenant", r.Header.Get("X-Tenant-Id")),
		attribute.String("tenantry.kind", kind),
	)
	if err != nil {
		span.SetStatus(codes.Error, err.Error())
		return nil, err
	}
	span.SetAttributes(attribute.Int("http.response.status_code", res.StatusCode))
	if res.StatusCode >= http.StatusBadRequest {
		span.SetStatus(codes.Error, "")
	}
	return res, nil
}

// ToDatabase returns a reader of a kind that records each query if the trace is recorded.
func ToDatabase(kind string, next origin.Rows) origin.Rows {
	return func(ctx context.Context, tenant, key string, row func(string, []byte) error) error {
		return traceSelect(ctx, tenant, kind, func(ctx context.Context) error {
			return next(ctx, tenant, key, row)
		})
	}
}

// ToBatch is [ToDatabase] for a batch. Its span belongs to the trace of its first read.
func ToBatch(kind string, next origin.Batch) origin.Batch {
	return func(ctx context.Context, limit time.Duration, reads []origin.BatchRead) error {
		return traceSelect(ctx, reads[0].Tenant, kind, func(ctx context.Context) error {
			return next(ctx, limit, reads)
		})
	}
}

func traceSelect(ctx context.Context, tenant, kind string, read func(context.Context) error) error {
	caller := trace.SpanFromContext(ctx)
	if !caller.SpanContext().IsSampled() {
		return read(ctx)
	}
	ctx, span := caller.TracerProvider().Tracer(tracerName).Start(ctx, "SELECT "+kind,
		trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(
			attribute.String("db.system.name", "postgresql"),
			attribute.String("tenantry.tenant", tenant), attribute.String("tenantry.kind", kind)))
	defer span.End()
	err := read(ctx)
	if err != nil {
		span.SetStatus(codes.Error, "") // the text may quote personal data
	}
	return err
}

// Exemplar returns the labels of an exemplar, or nil if the trace of ctx is not sampled.
func Exemplar(ctx context.Context) prometheus.Labels {
	if s := trace.SpanContextFromContext(ctx); s.IsSampled() {
		return prometheus.Labels{"trace_id": s.TraceID().String()}
	}
	return nil
}
