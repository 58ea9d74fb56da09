package peers

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

const (
	pingInterval = 200 * time.Millisecond
	pingTimeout  = 300 * time.Millisecond

	// The bounds of hedgeDelay.
	minHedge = 3 * time.Millisecond
	maxHedge = 100 * time.Millisecond
	// The bounds of originHedgeDelay. Most origin reads take less than the minimum.
	minOriginHedge = 250 * time.Millisecond
	maxOriginHedge = 500 * time.Millisecond
)

// health tracks whether a node responds, and how fast. It pings the node while the node is
// down and while calls wait for it.
type health struct {
	tasks *tasks
	// ping calls the node. It repeats unanswered reads, if there are any.
	ping func(ctx context.Context, unanswered []*tenantryv1.PeerRead) error
	// inUse reports whether the peer is still in use. Other peers get no pings while down.
	inUse    func() bool
	log      *slog.Logger
	warnOnce sync.Once // about a rejected peer secret

	mu       sync.Mutex
	upCtx    context.Context //nolint:containedctx // ends when the node goes down
	markDown context.CancelFunc
	waiters  int  // number of calls that watch the node
	suspect  bool // the node missed a deadline and must respond to a ping
	pinging  bool
	refused  bool // the log says why a certificate is refused
	wentDown time.Time
	// unanswered are reads that the node must answer before it is up again.
	unanswered []*tenantryv1.PeerRead
	// Latencies of answers from memory and of answers that need the origin.
	cachedLatency, originLatency latency
}

func newHealth(t *tasks, ping func(context.Context, []*tenantryv1.PeerRead) error,
	inUse func() bool, log *slog.Logger) *health {
	h := &health{tasks: t, ping: ping, inUse: inUse, log: log}
	h.upCtx, h.markDown = context.WithCancel(context.Background())
	return h
}

func (h *health) up() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.upCtx.Err() == nil
}

// justWentDown reports whether the node went down so lately that the next ping may not have ended.
func (h *health) justWentDown() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Since(h.wentDown) < pingInterval+pingTimeout
}

// responded records that the node responds.
func (h *health) responded() {
	h.mu.Lock()
	h.unanswered, h.refused = nil, false
	wasDown, since := h.upCtx.Err() != nil, h.wentDown
	if wasDown {
		h.upCtx, h.markDown = context.WithCancel(context.Background())
	}
	h.mu.Unlock()
	if wasDown {
		h.log.Info("node responds again", "after", time.Since(since))
	}
}

// recordCached records an answer from memory.
func (h *health) recordCached(took time.Duration) {
	h.mu.Lock()
	h.cachedLatency.add(took)
	h.mu.Unlock()
	h.responded()
}

// recordOrigin records an answer that needed the origin.
func (h *health) recordOrigin(took time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.originLatency.add(took)
}

// hedgeDelay returns the time in which the node gives nearly all answers from memory.
func (h *health) hedgeDelay() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.cachedLatency.upperBound(minHedge, maxHedge)
}

// originHedgeDelay returns the time in which the node gives nearly all answers that need
// the origin.
func (h *health) originHedgeDelay() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.originLatency.upperBound(minOriginHedge, maxOriginHedge)
}

// readsFailed records a failed call for reads from memory. The next pings repeat the reads.
func (h *health) readsFailed(reads []*tenantryv1.PeerRead, err error) {
	if !isReply(err) {
		h.mu.Lock()
		h.unanswered = reads
		h.mu.Unlock()
	}
	h.callFailed(err)
}

// callFailed records a failed call. The node is down, unless the error is its own reply.
func (h *health) callFailed(err error) {
	if connect.CodeOf(err) == connect.CodeUnauthenticated {
		h.warnOnce.Do(func() { h.log.Warn("node rejected the peer secret, using other nodes") })
	}
	if h.tasks.ctx.Err() != nil || isReply(err) {
		return
	}
	h.mu.Lock()
	wasUp := h.upCtx.Err() == nil
	if wasUp {
		h.wentDown = time.Now()
	}
	h.markDown()
	refused := isCertificateError(err) && !h.refused
	h.refused = h.refused || refused
	h.mu.Unlock()
	switch {
	case refused:
		h.log.Warn("certificate refused, using other nodes", "error", err)
	case wasUp:
		h.log.Warn("node does not respond, using other nodes", "error", err)
	}
	h.startPings()
}

// isCertificateError reports whether this node refused the certificate of the other one, or the
// other way round.
func isCertificateError(err error) bool {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return true
	}
	alert, ok := errors.AsType[*net.OpError](err)
	return ok && alert.Op == "remote error" // crypto/tls has no exported type for it
}

// isReply reports whether an error is the node's own reply, such as a rejected secret.
func isReply(err error) bool {
	switch connect.CodeOf(err) {
	case connect.CodeUnavailable, connect.CodeDeadlineExceeded, connect.CodeCanceled,
		connect.CodeUnknown, connect.CodeInternal:
		return false
	}
	return true
}

// watch returns a context for a call that may take long. The context ends with ctx, when
// Peers is closed, and with the cause errDown when the node goes down. The node gets pings
// until the caller calls stop.
func (h *health) watch(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	h.mu.Lock()
	h.waiters++
	upCtx := h.upCtx
	h.mu.Unlock()
	stopDown := context.AfterFunc(upCtx, func() { cancel(errDown) })
	stopClosed := context.AfterFunc(h.tasks.ctx, func() { cancel(errClosed) })
	h.startPings()
	return ctx, func() {
		stopDown()
		stopClosed()
		cancel(nil)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.waiters--
	}
}

// deadlineMissed records that a call took too long. The node may be busy or down, so it gets
// a ping.
func (h *health) deadlineMissed() {
	h.mu.Lock()
	h.suspect = true
	h.mu.Unlock()
	h.startPings()
}

func (h *health) startPings() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.pinging {
		h.pinging = h.tasks.tryGo(h.pingLoop)
	}
}

func (h *health) pingLoop() {
	ticker := time.NewTicker(pingInterval)
	defer ticker.Stop()
	for h.needsPing() {
		select {
		case <-ticker.C:
		case <-h.tasks.ctx.Done():
			return
		}
		h.pingOnce()
	}
}

// needsPing reports whether pingLoop must continue.
func (h *health) needsPing() bool {
	inUse := h.inUse()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pinging = h.waiters > 0 || h.suspect || h.upCtx.Err() != nil && inUse
	return h.pinging
}

func (h *health) pingOnce() {
	h.mu.Lock()
	unanswered := h.unanswered
	h.suspect = false
	h.mu.Unlock()
	ctx, cancel := context.WithTimeout(h.tasks.ctx, pingTimeout)
	defer cancel()
	if err := h.ping(ctx, unanswered); err != nil && !isReply(err) {
		h.callFailed(err)
		return
	}
	h.responded()
}

// latency estimates a duration and its variation, as RFC 6298 does for TCP.
type latency struct{ mean, deviation time.Duration }

func (l *latency) add(took time.Duration) {
	if l.mean == 0 {
		l.mean, l.deviation = took, took/2
		return
	}
	l.deviation += (max(l.mean-took, took-l.mean) - l.deviation) / 4
	l.mean += (took - l.mean) / 8
}

// upperBound returns a duration that few samples exceed, within bounds. Without samples, it
// returns the greatest.
func (l *latency) upperBound(least, greatest time.Duration) time.Duration {
	if l.mean == 0 {
		return greatest
	}
	return min(max(l.mean+4*l.deviation, least), greatest)
}
