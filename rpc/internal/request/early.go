package request

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
	"github.com/tenantry/tenantry/rpc/auth"
)

const (
	// refusing is how long calls are checked early after a tenant was refused.
	refusing = time.Second
	// refusalDelay slows down clients that ignore Retry-After and wait for each response.
	refusalDelay = 100 * time.Millisecond
	// tenantWithin is the beginning of a message in which clients send the tenant.
	tenantWithin = 256
)

// RefuseEarly answers a call over the limit of its tenant without decoding its message, which would
// take as long as to serve the call. It does so only for unary calls of the Connect protocol. It
// returns false for all other calls, also for those that the normal way refuses.
func (m *Middleware) RefuseEarly(w http.ResponseWriter, r *http.Request) bool {
	if m.Rates == nil || !m.Rates.isRefusing() {
		return false
	}
	method := m.limited[r.URL.Path]
	contentType := r.Header.Get("Content-Type")
	isJSON := contentType == "application/json"
	if method == nil || r.Method != http.MethodPost || r.Header["Content-Encoding"] != nil ||
		!isJSON && contentType != "application/proto" {
		return false
	}
	tenant := tenantOf(peekBody(r), isJSON)
	if tenant == "" {
		return false
	}
	perSecond, wait := m.Rates.take(tenant, 1, 0)
	if wait == 0 {
		return false
	}
	ctx, err := m.Identify(r.Context(), r.Header)
	if err != nil || IsForwarded(ctx) || AuthorizeTenant(ctx, tenant, auth.ScopeRead) != nil {
		return false
	}
	m.Rates.report(tenant)
	method.Count(connect.CodeResourceExhausted, 0)
	m.Rates.slowDown(r.Context(), tenant)
	m.Rates.refusal(tenant, perSecond, wait).send(w)
	return true
}

// slowDown delays the refusal of a tenant that sends more than twice as many requests as it may. A
// refusal takes nearly as much processor time as a served request, and most of it is not ours.
func (r *Rates) slowDown(ctx context.Context, tenant string) {
	if _, wait := r.refusals.take(tenant, 1, 1); wait == 0 || ctx.Err() != nil {
		return
	}
	select {
	case <-time.After(refusalDelay):
	case <-ctx.Done():
	}
}

// isRefusing reports whether a tenant was refused lately.
func (r *Rates) isRefusing() bool {
	at := r.refusedAt.Load()
	return at > 0 && time.Since(r.started)-time.Duration(at) < refusing
}

// isLimited reports whether the limits of tenants apply to a procedure.
func isLimited(procedure string) bool {
	return strings.HasPrefix(procedure, "/"+tenantryv1connect.CacheServiceName+"/") ||
		strings.HasPrefix(procedure, "/"+tenantryv1connect.EntitlementServiceName+"/")
}

// peekBody returns the beginning of the body, which the next reads return again.
func peekBody(r *http.Request) []byte {
	b := &peekedBody{ReadCloser: r.Body}
	n, err := r.Body.Read(b.buffer[:])
	b.peeked, b.err = b.buffer[:n], err
	r.Body = b
	return b.peeked
}

type peekedBody struct {
	io.ReadCloser
	peeked []byte
	err    error // after peeked
	buffer [tenantWithin]byte
}

func (b *peekedBody) Read(p []byte) (int, error) {
	if len(b.peeked) > 0 {
		n := copy(p, b.peeked)
		b.peeked = b.peeked[n:]
		return n, nil
	}
	if b.err != nil {
		return 0, b.err
	}
	return b.ReadCloser.Read(p)
}

// tenantOf returns the tenant in the beginning of a message, or "". In each message it is field 1.
// In JSON, no text can contain the quoted name of the field.
func tenantOf(message []byte, isJSON bool) string {
	if isJSON {
		_, after, _ := bytes.Cut(message, []byte(`"tenant":`))
		after, quoted := bytes.CutPrefix(bytes.TrimLeft(after, " "), []byte(`"`))
		if tenant, _, ended := bytes.Cut(after, []byte(`"`)); quoted && ended {
			return string(tenant)
		}
		return ""
	}
	const field1 = 1<<3 | 2
	if len(message) < 2 || message[0] != field1 ||
		int(message[1]) > min(len(message)-2, MaxNameBytes) {
		return ""
	}
	return string(message[2 : 2+message[1]])
}

// refusal is the response to calls of a tenant. It is the same as long as the delay has the same
// number of seconds.
type refusal struct {
	perSecond  int
	retryAfter time.Duration
	header     http.Header
	body       []byte
}

func (r *Rates) refusal(tenant string, perSecond int, wait time.Duration) *refusal {
	wait = (wait + time.Second - 1).Truncate(time.Second)
	u := r.usage(tenant)
	last := u.refusal.Load()
	if last != nil && last.retryAfter == wait && last.perSecond == perSecond {
		return last
	}
	w := &recorder{header: make(http.Header)}
	request := &http.Request{Header: http.Header{"Content-Type": {"application/json"}}}
	e := overRate(tenant, perSecond, wait).ToConnect()
	_ = connect.NewErrorWriter().Write(w, request, e) // a recorder never fails
	next := &refusal{perSecond, wait, w.header, w.Bytes()}
	u.refusal.Store(next)
	return next
}

func (r *refusal) send(w http.ResponseWriter) {
	maps.Copy(w.Header(), r.header)
	w.WriteHeader(http.StatusTooManyRequests)
	_, _ = w.Write(r.body) // fails if the caller is gone
}

// recorder keeps a response.
type recorder struct {
	bytes.Buffer
	header http.Header
}

func (r *recorder) Header() http.Header { return r.header }
func (r *recorder) WriteHeader(int)     {}
