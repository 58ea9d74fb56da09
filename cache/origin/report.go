package origin

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/faults"
)

// The sources of faults; see [faults.Fault].
const (
	sourceItems = "items"
	sourceList  = "list"
	sourceHost  = "origin"
)

func (rt route) source() string {
	if rt.list {
		return sourceList
	}
	return sourceItems
}

// report records and logs a failed read, and the end of the failures.
func (a *admission) report(err error) {
	r, rt := a.reader, a.permit.route
	f, failed := errors.AsType[*cache.FaultError](err)
	if !failed {
		for _, f := range r.faults.Succeeded(rt.tenant, a.kind, rt.source(), a.request.key) {
			r.logger.Info("origin answers again", "tenant", f.Tenant, "kind", f.Kind, "source", f.Source,
				"reason", f.Reason, "failures", f.Failures, "after", time.Since(f.First),
				"left_out", f.LeftOut)
		}
		return
	}
	if f.Reason == reasonCanceled {
		return
	}
	known := faults.Fault{
		Tenant: rt.tenant, Kind: a.kind, Source: rt.source(), Reason: f.Reason,
		Text: fmt.Sprintf("GET %.300s: %.300s", a.path(), f.Err),
	}
	if o := a.reached.response; o != nil {
		known.Response = fmt.Sprintf("%d %s %q", o.status, o.contentType, a.excerpt())
	}
	if !isOriginFailure(err) && !isDenied(err) {
		known.Key = a.request.key
	}
	r.logger.Debug("origin read failed", "tenant", rt.tenant, "kind", a.kind, "reason", f.Reason,
		"error", f.Err)
	if known, log := r.faults.Failed(known); log {
		r.logger.Warn("origin reads fail", append(a.attributes(f), "failures", known.Failures,
			"left_out", known.LeftOut, "now", a.consequence())...)
	}
}

// isDenied reports whether the origin refused this node, and not one item.
func isDenied(err error) bool {
	status, _ := errors.AsType[statusError](err)
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// path is the request's path without its query, which may contain a secret.
func (a *admission) path() string { return a.request.to.url.EscapedPath() }

// attributes describe a failed read in the log.
func (a *admission) attributes(f *cache.FaultError) []any {
	all := []any{"tenant", a.permit.route.tenant, "kind", a.kind}
	if a.request.key != "" {
		all = append(all, "key", a.request.key)
	}
	all = append(all, "reason", f.Reason, "error", f.Err, "request", "GET "+a.path())
	if o := a.reached.response; o != nil {
		all = append(all, "status", o.status, "content_type", o.contentType, "body", a.excerpt())
	}
	return all
}

// excerpt returns the beginning of the response's body without the secrets of the request, since
// some services repeat its headers.
func (a *admission) excerpt() string {
	text := a.reached.response.excerpt()
	for _, header := range []func() http.Header{a.reader.cfg.Header, a.request.kind.Header} {
		if header == nil {
			continue
		}
		for _, values := range header() {
			text = mask(text, strings.TrimPrefix(values[0], "Bearer "))
		}
	}
	return text
}

const (
	masked = "******"
	// minSecret is the length from which the beginning of a secret at the end of a text is masked.
	minSecret = 4
)

// mask replaces a secret in a text, also if the text ends within it.
func mask(text, secret string) string {
	if secret == "" {
		return text
	}
	text = strings.ReplaceAll(text, secret, masked)
	for n := len(secret) - 1; n >= minSecret; n-- {
		if before, ok := strings.CutSuffix(text, secret[:n]); ok {
			return before + masked
		}
	}
	return text
}

// consequence says what the node does after a failed read.
func (a *admission) consequence() string {
	text := "serving cached values, else answering 503"
	switch {
	case a.queue == a.reader.passthroughQueue:
		text = "answering 503"
	case a.permit.route.list:
		text = "serving cached values, and reading other items one by one"
	}
	if d := a.reader.breakers.delay(a.permit.route); d > 0 {
		return fmt.Sprintf("%s; next try in %ds", text, (d+time.Second-1)/time.Second)
	}
	return text + "; trying again with the next read"
}

// reportNotSent records and logs a read that got no slot.
func (r *Reader) reportNotSent(kind string, rt route, err error) {
	fault, _ := errors.AsType[*cache.FaultError](err)
	if fault.Reason != reasonThrottled && fault.Reason != reasonTenantReads {
		return
	}
	if fault.Reason == reasonTenantReads {
		r.cfg.TenantRefused(rt.tenant)
	}
	f, log := r.faults.Failed(faults.Fault{
		Tenant: rt.tenant, Kind: kind, Reason: fault.Reason, Text: fault.Err.Error(),
	})
	if log {
		r.logger.Warn("origin reads are not sent", "tenant", rt.tenant, "kind", kind,
			"reason", fault.Reason, "error", fault.Err, "left_out", f.LeftOut,
			"now", "serving cached values, else refusing the request")
	}
}

// reportDown records and logs that the breaker for the whole origin has opened.
func (r *Reader) reportDown(err error) {
	f, log := r.faults.Failed(faults.Fault{
		Source: sourceHost, Reason: outcome(err),
		Text: fmt.Sprintf("origin does not respond: %.300s", err),
	})
	if log {
		r.logger.Warn("origin does not respond", "reason", f.Reason, "error", err,
			"now", "serving cached values, else answering 503; trying again every "+hostDelay.String())
	}
}

func (r *Reader) reportUp() {
	for _, f := range r.faults.Succeeded("", "", sourceHost, "") {
		r.logger.Info("origin responds again", "reason", f.Reason, "after", time.Since(f.First))
	}
}

const (
	// maxExcerpt limits the beginning of a response that is kept for the log, in bytes.
	maxExcerpt = 200
	// peekTimeout limits the wait for the body of an error.
	peekTimeout = 100 * time.Millisecond
)

// observedResponse is a response whose body keeps its beginning for the log.
type observedResponse struct {
	io.ReadCloser
	status      int
	contentType string

	mu   sync.Mutex // the body of a passthrough may end during a Read
	head []byte
}

func observe(resp *http.Response) *observedResponse {
	o := &observedResponse{
		ReadCloser: resp.Body, status: resp.StatusCode,
		contentType: fmt.Sprintf("%.100s", resp.Header.Get("Content-Type")),
	}
	resp.Body = o
	return o
}

// Read implements [io.Reader].
func (o *observedResponse) Read(p []byte) (int, error) {
	n, err := o.ReadCloser.Read(p)
	o.mu.Lock()
	defer o.mu.Unlock()
	if missing := maxExcerpt - len(o.head); missing > 0 {
		o.head = append(o.head, p[:min(n, missing)]...)
	}
	return n, err
}

// excerpt returns the beginning of the body as valid UTF-8.
func (o *observedResponse) excerpt() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return strings.ToValidUTF8(string(o.head), "\uFFFD")
}

// peek reads the beginning of an error's body for the log, if it arrives soon.
func peek(resp *http.Response) {
	timeout := time.AfterFunc(peekTimeout, func() { _ = resp.Body.Close() })
	defer timeout.Stop()
	_, _ = io.ReadFull(resp.Body, make([]byte, maxExcerpt))
}
