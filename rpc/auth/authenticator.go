package auth

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// Authenticator authenticates callers with a method that can change.
type Authenticator struct {
	method   atomic.Pointer[method]
	replaced chan struct{}
	setting  string // names the keys in the log
	log      *slog.Logger
	refused  *prometheus.CounterVec // by reason
	refresh  *prometheus.CounterVec // by outcome
}

type method struct {
	authenticate Authenticate
	keys         *Keys // nil: none that change
}

// New returns an authenticator that refuses everybody until [Authenticator.Replace]. The
// registerer may be nil.
func New(log *slog.Logger, reg prometheus.Registerer) *Authenticator {
	metrics := promauto.With(reg)
	a := &Authenticator{
		replaced: make(chan struct{}, 1), setting: "auth.jwt.jwks", log: log,
		refused: metrics.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_auth_refused_total",
			Help: "Calls without valid credentials, by reason.",
		}, []string{"reason"}),
		refresh: metrics.NewCounterVec(prometheus.CounterOpts{
			Name: "tenantry_auth_key_refreshes_total",
			Help: "Requests for the keys of auth.jwt.jwks, by outcome: ok or failed.",
		}, []string{"outcome"}),
	}
	// A rate misses the first increase of a series that does not begin at 0.
	for _, reason := range Reasons() {
		a.refused.WithLabelValues(string(reason))
	}
	a.refresh.WithLabelValues("ok")
	a.refresh.WithLabelValues("failed")
	a.method.Store(&method{authenticate: func(context.Context, http.Header) (*Caller, error) {
		return nil, ErrMissing
	}})
	return a
}

// Sibling returns another authenticator, whose keys come from a setting with this name. It shares
// the metric of refreshes, and does not report the calls that it refuses.
func (a *Authenticator) Sibling(setting string) *Authenticator {
	sibling := New(a.log, nil)
	sibling.setting, sibling.refresh = setting, a.refresh
	return sibling
}

// Replace changes the method for all later calls. Pass the keys of a [JWT], or nil.
func (a *Authenticator) Replace(authenticate Authenticate, keys *Keys) {
	if keys != nil && keys.url == "" {
		keys = nil
	}
	a.method.Store(&method{authenticate, keys})
	wakeup.Poke(a.replaced)
}

// Keys returns the keys that come from a URL, or nil.
func (a *Authenticator) Keys() *Keys { return a.method.Load().keys }

// Authenticate is an [Authenticate]. It counts the calls that it refuses.
func (a *Authenticator) Authenticate(ctx context.Context, header http.Header) (*Caller, error) {
	c, err := a.method.Load().authenticate(ctx, header)
	if reason, ok := errors.AsType[RefusedError](err); ok {
		a.CountRefusal(reason)
	}
	return c, err
}

// CountRefusal counts a caller without valid credentials, such as in a TLS handshake.
func (a *Authenticator) CountRefusal(reason RefusedError) {
	a.refused.WithLabelValues(string(reason)).Inc()
}

// Sampled returns the counters of refused calls.
func (a *Authenticator) Sampled() []prometheus.Collector {
	return []prometheus.Collector{a.refused}
}

// Recognize is an [Authenticate] for calls that need no credentials. It counts nothing.
func (a *Authenticator) Recognize(ctx context.Context, header http.Header) (*Caller, error) {
	return a.method.Load().authenticate(ctx, header)
}

// Ready reports whether tokens can be verified. If not, calls fail with [ErrNoKeys].
func (a *Authenticator) Ready() bool {
	keys := a.Keys()
	return keys == nil || keys.current.Load() != nil
}

// Run keeps the keys up to date until ctx ends. There is one request at a time.
func (a *Authenticator) Run(ctx context.Context) error {
	var failing time.Time // time of the last warning; zero: the last request succeeded
	for ctx.Err() == nil {
		keys := a.Keys()
		if keys == nil {
			select {
			case <-a.replaced:
			case <-ctx.Done():
			}
			continue
		}
		if wait := keys.due(); wait > 0 {
			select {
			case <-time.After(wait):
			case <-keys.changed:
			case <-a.replaced:
			case <-ctx.Done():
			}
			continue
		}
		before := keys.current.Load()
		err := keys.Refresh(ctx)
		if keys.current.Load() != before && keys.Empty() {
			a.log.Warn("the issuer has no public key for signatures, refusing all tokens",
				"setting", a.setting)
		}
		if ctx.Err() == nil {
			failing = a.report(err, failing)
		}
	}
	return nil
}

// warningInterval is the time between two warnings while the keys are not available.
const warningInterval = time.Minute

// report counts a refresh, and logs the beginning and the end of a failure.
func (a *Authenticator) report(err error, failing time.Time) time.Time {
	if err == nil {
		a.refresh.WithLabelValues("ok").Inc()
		if !failing.IsZero() {
			a.log.Info("the keys of the issuer are available again", "setting", a.setting)
		}
		return time.Time{}
	}
	a.refresh.WithLabelValues("failed").Inc()
	if time.Since(failing) < warningInterval {
		return failing
	}
	a.log.Warn("cannot get the keys of the issuer, keeping the last ones", "setting", a.setting,
		"error", err)
	return time.Now()
}
