package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/failsafe-go/failsafe-go"
	"github.com/failsafe-go/failsafe-go/retrypolicy"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
)

// The reasons of a [cache.FaultError].
const (
	reasonTimeout     = "timeout"      // no complete response within the read's time-out
	reasonConnect     = "connect"      // no connection, or it broke before the end of the response
	reasonStatus      = "status"       // an unexpected status
	reasonThrottled   = "throttled"    // status 429, or this node's queue is full
	reasonTenantReads = "tenant_reads" // not sent, because of the tenant's limit of concurrent reads
	reasonOpen        = "open"         // not sent, because of an open breaker or a Retry-After
	reasonOversized   = "oversized"    // the body, the list, or the number of pages exceeds its limit
	reasonMalformed   = "malformed"    // the response or the request is invalid
	reasonRedirect    = "redirect"     // a redirect that this package does not follow
	reasonMismatch    = "mismatch"     // a document with another key
	reasonCanceled    = "canceled"     // the caller's context ended first
)

// errTimeout is the cause of contexts that this package's own time-outs end. It distinguishes them
// from the caller's time-outs.
var errTimeout = errors.New("the origin did not answer in time")

func fault(reason, format string, args ...any) *cache.FaultError {
	return &cache.FaultError{Reason: reason, Err: fmt.Errorf(format, args...)}
}

// classify turns network errors into faults. It returns all results of a read unchanged.
func classify(ctx context.Context, err error) error {
	var known *cache.FaultError
	var network net.Error
	switch {
	case err == nil, errors.As(err, &known), errors.Is(err, cache.ErrAbsent),
		errors.Is(err, cache.ErrNotModified):
		return err
	case ctx.Err() != nil && errors.Is(context.Cause(ctx), errTimeout):
		return fault(reasonTimeout, "%w", errTimeout)
	case ctx.Err() != nil:
		return fault(reasonCanceled, "%w", context.Cause(ctx))
	case errors.As(err, &network) && network.Timeout():
		return fault(reasonTimeout, "%w", err)
	}
	return fault(reasonConnect, "%w", err)
}

// outcome names the result of a read: ok, absent, not_modified, or the reason of the fault. It is
// also the value of the metric's label.
func outcome(err error) string {
	var f *cache.FaultError
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, cache.ErrAbsent):
		return "absent"
	case errors.Is(err, cache.ErrNotModified):
		return "not_modified"
	case errors.As(err, &f):
		return f.Reason
	}
	return "other"
}

// statusError is an unexpected HTTP status.
type statusError int

func (s statusError) Error() string { return fmt.Sprintf("status %d", int(s)) }

func statusFault(resp *http.Response) *cache.FaultError {
	peek(resp)
	f := fault(reasonStatus, "%w", statusError(resp.StatusCode))
	switch resp.StatusCode {
	case http.StatusTooManyRequests:
		f.Reason = reasonThrottled
		f.RetryAfter = retryAfter(resp.Header)
	case http.StatusServiceUnavailable:
		f.RetryAfter = retryAfter(resp.Header)
	}
	return f
}

// maxRetryAfter limits the delay that is reported to callers.
const maxRetryAfter = time.Hour

// retryAfter parses Retry-After. It compares a date with the response's own Date, because clocks of
// two machines are never compared. The delay is 0 if the header is missing or invalid.
func retryAfter(h http.Header) time.Duration {
	value := strings.TrimSpace(h.Get("Retry-After"))
	if value == "" {
		return 0
	}
	if strings.Trim(value, "0123456789") == "" {
		return parseSeconds(value)
	}
	until, err := http.ParseTime(value)
	now, errNow := http.ParseTime(h.Get("Date"))
	if err != nil || errNow != nil {
		return 0
	}
	return min(max(until.Sub(now), 0), maxRetryAfter)
}

// parseSeconds accepts any number of digits without overflow.
func parseSeconds(digits string) time.Duration {
	var d time.Duration
	for _, c := range digits {
		if d = d*10 + time.Duration(c-'0')*time.Second; d >= maxRetryAfter {
			return maxRetryAfter
		}
	}
	return d
}

const (
	// minBackoff is the mean delay before the first retry. It doubles with each further retry, up to
	// maxBackoff. All delays vary by ± 50 %.
	minBackoff, maxBackoff = 25 * time.Millisecond, 200 * time.Millisecond
	// Retries are limited to retryBurst plus retryShare of all reads.
	retryShare, retryBurst = 0.1, 10
)

var errRetry = errors.New("retry")

func newRetries(n int) failsafe.Executor[any] {
	return failsafe.With(retrypolicy.NewBuilder[any]().HandleErrors(errRetry).
		WithMaxRetries(max(n, 0)).
		WithBackoff(minBackoff, maxBackoff).WithJitterFactor(0.5).Build())
}

// retry calls read, and repeats it after transient failures while the budget and the time until
// deadline allow it. It returns the last result, even if ctx has ended since.
func (r *Reader) retry(ctx context.Context, kind string, deadline time.Time,
	read func() error) (last error) {
	r.budget.earn()
	_ = r.retries.WithContext(ctx).RunWithExecution(func(e failsafe.Execution[any]) error {
		if e.IsRetry() {
			r.metrics.retried(kind)
		}
		last = read()
		if isTransient(last) && e.Retries() < r.cfg.Retries &&
			time.Until(deadline) > 2*maxBackoff && r.budget.spend() {
			return errRetry
		}
		return nil
	})
	return last
}

// isTransient reports whether a retry may help: after a refused or broken connection, and if a
// gateway lost the origin for a moment. A time-out leaves no time for a retry, and a Retry-After is
// respected.
func isTransient(err error) bool {
	f, ok := errors.AsType[*cache.FaultError](err)
	if !ok || f.RetryAfter > 0 {
		return false
	}
	switch status, _ := errors.AsType[statusError](err); status {
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return f.Reason == reasonConnect && isBrokenConn(err)
}

// isBrokenConn excludes errors that the next connection would meet, too: an unknown host name, an
// untrusted certificate, a server that does not speak HTTP.
func isBrokenConn(err error) bool {
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return !dns.IsNotFound
	}
	for _, broken := range []error{
		io.EOF, io.ErrUnexpectedEOF, syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EPIPE,
	} {
		if errors.Is(err, broken) {
			return true
		}
	}
	return false
}

// retryBudget keeps retries from multiplying the load on an origin in trouble. Each read earns a
// fraction of a retry.
type retryBudget struct {
	mu      sync.Mutex
	retries float64
}

func newRetryBudget() *retryBudget { return &retryBudget{retries: retryBurst} }

func (b *retryBudget) earn() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.retries = min(b.retries+retryShare, retryBurst)
}

func (b *retryBudget) spend() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.retries < 1 {
		return false
	}
	b.retries--
	return true
}

type metrics struct {
	requests *prometheus.CounterVec
	retries  *prometheus.CounterVec
	seconds  prometheus.Histogram
	exemplar func(context.Context) prometheus.Labels // may be nil
}

// newMetrics registers the metrics with reg, which may be nil.
func newMetrics(exemplar func(context.Context) prometheus.Labels,
	reg prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		exemplar: exemplar,
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_origin_requests_total",
			Help: "Requests to the origin, by kind and outcome: ok, absent, not_modified, " +
				"or the reason of the fault. Each page of a list and each retry counts. " +
				"Two outcomes count reads that were not sent: not_sent (no free slot in this node) " +
				"and open (the circuit breaker is open).",
		}, []string{"kind", "outcome"}),
		retries: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_origin_retries_total",
			Help: "Requests to the origin that repeated a failed one, by kind.",
		}, []string{"kind"}),
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "tenantry_origin_seconds",
			Help: "Duration of a request to the origin, including redirects and the body, " +
				"without the wait for a slot.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2, 5, 10},
		}),
	}
	if reg == nil {
		return m, nil
	}
	for _, c := range []prometheus.Collector{m.requests, m.retries, m.seconds} {
		if err := reg.Register(c); err != nil {
			return nil, fmt.Errorf("register origin metrics: %w", err)
		}
	}
	return m, nil
}

func (m *metrics) notSent(kind string) { m.requests.WithLabelValues(kind, "not_sent").Inc() }

func (m *metrics) open(kind string) { m.requests.WithLabelValues(kind, reasonOpen).Inc() }

func (m *metrics) retried(kind string) { m.retries.WithLabelValues(kind).Inc() }

func (m *metrics) read(ctx context.Context, kind string, started time.Time, err error) {
	m.requests.WithLabelValues(kind, outcome(err)).Inc()
	var labels prometheus.Labels
	if m.exemplar != nil {
		labels = m.exemplar(ctx)
	}
	if o, ok := m.seconds.(prometheus.ExemplarObserver); ok {
		o.ObserveWithExemplar(time.Since(started).Seconds(), labels)
	}
}

// Sampled returns the counter of requests to the origin. It is cheap to read.
func (r *Reader) Sampled() []prometheus.Collector {
	return []prometheus.Collector{r.metrics.requests}
}
