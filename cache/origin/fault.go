package origin

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

// The reasons of the faults that this package finds itself.
const (
	reasonStatus    = guard.ReasonStatus
	reasonThrottled = guard.ReasonThrottled
	reasonTimeout   = guard.ReasonTimeout
	reasonOversized = guard.ReasonOversized
	reasonMalformed = guard.ReasonMalformed
	reasonRedirect  = guard.ReasonRedirect
	reasonMismatch  = guard.ReasonMismatch
	reasonCanceled  = guard.ReasonCanceled
)

func fault(reason, format string, args ...any) *cache.FaultError {
	return guard.Fault(reason, format, args...)
}

// statusError is an unexpected HTTP status.
type statusError int

var _ guard.Cause = statusError(0)

func (s statusError) Error() string { return fmt.Sprintf("status %d", int(s)) }

// Trouble implements [guard.Cause].
func (s statusError) Trouble() guard.Trouble {
	switch s {
	case http.StatusUnauthorized, http.StatusForbidden:
		return guard.Denied
	case http.StatusTooManyRequests:
		return guard.RateLimited
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return guard.Unavailable
	}
	if s >= 500 {
		return guard.Broken
	}
	return guard.NoTrouble
}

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
		seconds, _ := strconv.ParseUint(value, 10, 32) // saturates
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	until, err := http.ParseTime(value)
	now, errNow := http.ParseTime(h.Get("Date"))
	if err != nil || errNow != nil {
		return 0
	}
	return min(max(until.Sub(now), 0), maxRetryAfter)
}
