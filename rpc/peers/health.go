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

	// The bounds of the silence after which a node is late. See [health.patience].
	minPatience = 300 * time.Millisecond
	maxPatience = time.Second
	// A node is down after downFactor times that silence. A node that is cut off from both owners
	// then still answers within a second.
	downFactor = 2
	// While this node waits for a CPU, it may not have sent the call, or not have seen the answer. A
	// call takes several such waits at both ends, so the silence may last cpuWaitFactor more of them.
	cpuWaitFactor = 20
	// callTimeout limits pings and calls that are answered from memory.
	callTimeout = 3 * time.Second

	// The bounds of hedgeDelay.
	minHedge = 3 * time.Millisecond
	maxHedge = 100 * time.Millisecond
	// The bounds of originHedgeDelay. Most origin reads take less than the minimum.
	minOriginHedge = 250 * time.Millisecond
	maxOriginHedge = 500 * time.Millisecond
)

var (
	errSilent = errors.New("node is silent")
	errSlow   = errors.New("node answers too slowly")
)

// health tracks whether a node responds, and how fast. It pings the node while the node is
// down and while calls wait for it.
//
// A busy node and a frozen one look alike at first. So only silence counts, which is the time for
// which a node owes an answer from memory and gives none at all. There are two steps:
//
//	late  Reads prefer another owner. That is cheap, and calls go on.
//	down  All calls end, and reads may fall back to the origin. A refused call has the same effect.
//
// Behind a slow link, a node is never silent, because the answers to earlier calls keep arriving.
// So it is also down while its usual answer is too slow.
type health struct {
	tasks *tasks
	// ping calls the node. It repeats unanswered reads, if there are any.
	ping func(ctx context.Context, unanswered []*tenantryv1.PeerRead) error
	// inUse reports whether the peer is still in use. Other peers get no pings while down.
	inUse    func() bool
	cpuWait  func() time.Duration // see [Config.CPUWait]
	log      *slog.Logger
	warnOnce sync.Once // about a rejected peer secret

	mu        sync.Mutex
	upCtx     context.Context //nolint:containedctx // ends when the node goes down
	markDown  context.CancelCauseFunc
	owed      int         // number of calls from [health.expectAnswer]
	owedSince time.Time   // when owed last rose from 0
	heard     time.Time   // of the last answer
	alarm     *time.Timer // calls checkSilence; runs while owed > 0
	waiters   int         // number of calls that watch the node
	suspect   bool        // the node missed a deadline and must respond to a ping
	pinging   bool
	refused   bool // the log says why a certificate is refused
	wentDown  time.Time
	// unanswered are reads that the node must answer before it is up again.
	unanswered []*tenantryv1.PeerRead
	// Latencies of answers from memory and of answers that need the origin.
	cachedLatency, originLatency latency
}

func newHealth(t *tasks, ping func(context.Context, []*tenantryv1.PeerRead) error,
	inUse func() bool, cpuWait func() time.Duration, log *slog.Logger) *health {
	h := &health{tasks: t, ping: ping, inUse: inUse, cpuWait: cpuWait, log: log}
	h.upCtx, h.markDown = context.WithCancelCause(h.tasks.ctx)
	h.alarm = time.AfterFunc(callTimeout, h.checkSilence)
	h.alarm.Stop()
	return h
}

func (h *health) up() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.upCtx.Err() == nil
}

// patience returns the silence after which the node is late. A node whose answers have been slow is
// busy, and gets more. The caller holds mu.
func (h *health) patience() time.Duration {
	if h.cachedLatency.mean == 0 {
		return minPatience
	}
	return h.cachedLatency.upperBound(minPatience, maxPatience)
}

// silence returns the length of the current silence. The caller holds mu.
func (h *health) silence() time.Duration {
	if h.owed == 0 {
		return 0
	}
	return min(time.Since(h.owedSince), time.Since(h.heard))
}

// untilLate returns the least time until the node is late. It is not positive if the node is late.
func (h *health) untilLate() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.patience() - h.silence()
}

func (h *health) isLate() bool { return h.untilLate() <= 0 }

// isPrompt reports whether the node has owed no answer for long. A late answer ends its silence,
// but its other calls will be as late.
func (h *health) isPrompt() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.owed == 0 || h.silence() < maxHedge && h.cachedLatency.latest < minPatience
}

// expectAnswer returns the context for a call that a working node answers at once. It ends after
// callTimeout, and with the cause errDown when the node goes down. Record the outcome of the call,
// and then call end.
func (h *health) expectAnswer() (_ context.Context, end func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.owed++
	if h.owed == 1 {
		h.owedSince = time.Now()
		h.alarm.Reset(downFactor * h.patience())
	}
	ctx, cancel := context.WithTimeout(h.upCtx, callTimeout)
	return ctx, func() {
		cancel()
		h.mu.Lock()
		defer h.mu.Unlock()
		h.owed--
		if h.owed == 0 {
			h.alarm.Stop()
		}
	}
}

// checkSilence marks the node as down if it has been silent for too long.
func (h *health) checkSilence() {
	grace := cpuWaitFactor * h.cpuWait()
	h.mu.Lock()
	left := downFactor*h.patience() + grace - h.silence()
	if left > 0 && h.owed > 0 {
		h.alarm.Reset(min(left, minPatience)) // the grace may end
	}
	h.mu.Unlock()
	if left <= 0 {
		h.callFailed(errSilent)
	}
}

// isTooSlow reports whether reads are better off without a node whose answers take this long.
func (h *health) isTooSlow(took time.Duration) bool {
	const limit = downFactor * minPatience
	return took > limit && took > limit+cpuWaitFactor*h.cpuWait()
}

// timedOut records that a call got nothing for the given time. The node is down, unless it has
// answered another call meanwhile.
func (h *health) timedOut(after time.Duration, err error) {
	h.mu.Lock()
	isSilent := time.Since(h.heard) >= after
	h.mu.Unlock()
	if isSilent {
		h.callFailed(err)
	}
}

// justWentDown reports whether the node went down so lately that the next ping may not have ended.
func (h *health) justWentDown() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Since(h.wentDown) < pingInterval+minPatience
}

// responded records that the node responds.
func (h *health) responded() {
	h.mu.Lock()
	h.unanswered, h.refused = nil, false
	h.heard = time.Now()
	wasDown, since := h.upCtx.Err() != nil, h.wentDown
	if wasDown {
		h.upCtx, h.markDown = context.WithCancelCause(h.tasks.ctx)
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
	usual := h.cachedLatency.mean
	h.mu.Unlock()
	if h.isTooSlow(min(took, usual)) {
		h.callFailed(errSlow)
	} else {
		h.responded()
	}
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

// slowCall returns the time after which reads no longer wait for the call in flight. Distance makes
// all calls equally slow, and more calls at once hide it. A lack of CPU time makes them vary, and
// fewer calls relieve it.
func (h *health) slowCall() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return min(max(4*h.cachedLatency.deviation, minSlowCall), maxHedge)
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
	h.answerFailed(err)
}

// answerFailed records the error of a call from [health.expectAnswer].
func (h *health) answerFailed(err error) {
	switch {
	case errors.Is(err, errDown): // it may be up again by now
	case errors.Is(err, context.DeadlineExceeded):
		h.timedOut(callTimeout, err)
	default:
		h.callFailed(err)
	}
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
	h.markDown(errDown)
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

// watch returns a context for a call that may take long. The context ends with ctx, and with
// the cause errDown when the node goes down or Peers is closed. The node gets pings until the
// caller calls stop.
func (h *health) watch(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	h.mu.Lock()
	h.waiters++
	upCtx := h.upCtx
	h.mu.Unlock()
	stopDown := context.AfterFunc(upCtx, func() { cancel(errDown) })
	h.startPings()
	return ctx, func() {
		stopDown()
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
	isUp := h.upCtx.Err() == nil
	hasReads := h.owed > 0
	h.suspect = false
	h.mu.Unlock()
	if isUp && hasReads { // they show as much as a ping
		return
	}
	var ctx context.Context
	var end func()
	if isUp {
		ctx, end = h.expectAnswer()
	} else {
		ctx, end = context.WithTimeout(h.tasks.ctx, callTimeout)
	}
	defer end()
	began := time.Now()
	switch err := h.ping(ctx, unanswered); {
	case err != nil && !isReply(err):
		h.answerFailed(downOr(ctx, err))
	case isUp || !h.isTooSlow(time.Since(began)):
		h.responded()
	}
}

// downOr returns errDown if that has ended the context of a call, and otherwise err.
func downOr(ctx context.Context, err error) error {
	if errors.Is(context.Cause(ctx), errDown) {
		return errDown
	}
	return err
}

// latency estimates a duration and its variation, as RFC 6298 does for TCP.
type latency struct{ mean, deviation, latest time.Duration }

func (l *latency) add(took time.Duration) {
	l.latest = took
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
