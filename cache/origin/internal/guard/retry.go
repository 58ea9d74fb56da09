package guard

import (
	"context"
	"errors"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/failsafe-go/failsafe-go"
	"github.com/failsafe-go/failsafe-go/retrypolicy"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/dns"
)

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
		WithMaxRetries(n).
		WithBackoff(minBackoff, maxBackoff).WithJitterFactor(0.5).Build())
}

// Retry calls read, and repeats it after transient failures while the budget and the time until
// deadline allow it. It returns the last result, even if ctx has ended since.
func (a *Admission) Retry(ctx context.Context, deadline time.Time, read func() error) (last error) {
	g := a.guard
	g.budget.earn()
	_ = g.retries.WithContext(ctx).RunWithExecution(func(e failsafe.Execution[any]) error {
		if e.IsRetry() {
			g.metrics.retried(a.read.Kind)
		}
		last = read()
		if isTransient(last) && e.Retries() < g.cfg.Retries &&
			time.Until(deadline) > 2*maxBackoff && g.budget.spend() {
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
	return troubleOf(err) == Unavailable || (f.Reason == ReasonConnect && isBrokenConn(err))
}

// isBrokenConn excludes errors that the next connection would meet, too: an unknown host name, an
// untrusted certificate, a server that speaks another protocol.
func isBrokenConn(err error) bool {
	if dns.IsOutage(err) {
		return true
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
