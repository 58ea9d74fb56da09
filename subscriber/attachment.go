package subscriber

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// attachment is one connection from its first command to its first error. This file has its start,
// its end, and everything that it sends. receive.go has everything that it receives.
type attachment struct {
	*conn
	link       link
	queue      *queue // from the reader to the dispatcher
	dispatcher *dispatcher

	pings  *pendingEchoes
	beats  *pendingEchoes
	fences fences
	// pingProof is the time up to which a returning PING is a proof. It is nil while beats give the
	// proofs.
	pingProof atomic.Pointer[time.Time]
	// beatChannel has a random name, so that only this attachment uses it. All nodes use markChannel.
	beatChannel, markChannel string

	// cancel ends the attachment. Its context's cause is an [attachmentError].
	cancel context.CancelCauseFunc
	// ended is closed when the attachment has failed and its connection is closed.
	ended chan struct{}

	// repliesDue counts the replies to all subscription commands that were written.
	repliesDue atomic.Int64
	// beatState is the state of the subscription to the beat channel.
	beatState atomic.Uint32
	// lastMark is the time when the last mark arrived, in Unix nanoseconds.
	lastMark atomic.Int64
	// marksDenied is set if the server does not permit the channel of the marks.
	marksDenied atomic.Bool
}

// The values of beatState.
const (
	beatNotSubscribed uint32 = iota
	beatSubscribing
	beatSubscribed
)

// attachmentError is the reason why an attachment ended.
type attachmentError struct {
	cause Cause
	err   error
}

func (e *attachmentError) Error() string { return string(e.cause) + ": " + e.err.Error() }
func (e *attachmentError) Unwrap() error { return e.err }

// causeOf returns the cause of an error that ended an attachment or prevented it.
func causeOf(err error) Cause {
	if e, ok := errors.AsType[*attachmentError](err); ok {
		return e.cause
	}
	return CauseConnection
}

var (
	errUnexpectedReply = errors.New("unexpected subscription reply")
	errMissingReply    = errors.New("a subscription reply is missing")
	errOverflow        = errors.New("more replies than commands")
	errOverdue         = errors.New("no reply in time")
)

func newAttachment(c *conn, to link) *attachment {
	a := &attachment{
		conn: c, link: to,
		beatChannel: c.names.prefix + beatTenant + ":" + token(),
		markChannel: c.names.prefix + markTenant,
		queue:       &queue{maxItems: c.cfg.QueueEvents, maxBytes: c.cfg.QueueBytes, wake: c.wake},
		pings:       newPendingEchoes(c.cfg.ProofTTL),
		beats:       newPendingEchoes(c.cfg.ProofTTL - c.cfg.Heartbeat),
		fences:      fences{due: c.echoDue},
		ended:       make(chan struct{}),
	}
	a.dispatcher = &dispatcher{attachment: a, events: &deliverer{
		names: c.names, kinds: &c.kinds, follows: c.subscriptions.follows, handler: c.handler,
		rows: c.cfg.Rows, metrics: c.metrics,
	}}
	return a
}

// run runs the attachment until its first error, or until parent ends, and returns the reason. It
// then closes the connection at once, which ends all calls that wait for the server.
func (a *attachment) run(parent context.Context) error {
	ctx, cancel := context.WithCancelCause(parent)
	a.cancel = cancel
	context.AfterFunc(ctx, func() { defer close(a.ended); _ = a.link.Close() })
	if a.sendBeat(ctx) && a.sendPing(ctx) { // first of all, the server must be the bus
		a.metrics.connects.Inc()
		a.runGoroutines(parent, ctx)
	}
	cancel(nil)
	<-a.ended
	return context.Cause(ctx)
}

func (a *attachment) runGoroutines(parent, ctx context.Context) {
	a.subscriptions.reset()
	a.lacksProof.Store(true)
	a.current.Store(a)
	defer a.current.Store(nil)
	var wg sync.WaitGroup
	wg.Go(func() { a.read(ctx) })
	wg.Go(func() { a.sendCommands(ctx) })
	wg.Go(func() { a.sendEchoes(ctx) })
	wg.Go(func() { a.watchEchoes(ctx) })
	a.dispatcher.run(parent, ctx)
	wg.Wait()
}

// fail ends the attachment. Only the first call has an effect. The error may bring its own cause.
func (a *attachment) fail(cause Cause, err error) {
	if _, ok := errors.AsType[*attachmentError](err); !ok {
		err = &attachmentError{cause, err}
	}
	a.cancel(err)
}

// deniedRetryBeats is the number of heartbeats after which denied tenants are subscribed again.
const deniedRetryBeats = 5

// sendCommands subscribes to each tenant's channels, or unsubscribes from them, as soon as that is
// due.
func (a *attachment) sendCommands(ctx context.Context) {
	retry := time.NewTicker(deniedRetryBeats * a.cfg.Heartbeat)
	defer retry.Stop()
	for {
		for c, ok := a.subscriptions.next(); ok; c, ok = a.subscriptions.next() {
			if !a.command(ctx, a.link.Unsubscribe, a.names.channels(c.tenant, c.unsubscribe)...) {
				return
			}
			if !a.command(ctx, a.link.Subscribe, a.names.channels(c.tenant, c.subscribe)...) {
				return
			}
		}
		select {
		case <-a.commandsDue:
		case <-retry.C:
			a.subscriptions.retryDenied()
		case <-ctx.Done():
			return
		}
	}
}

// command sends a subscription command. It returns false if that fails.
func (a *attachment) command(ctx context.Context, send func(context.Context, ...string) error,
	channels ...string) bool {
	if len(channels) == 0 { // such an UNSUBSCRIBE would end all subscriptions
		return true
	}
	if err := send(ctx, channels...); err != nil {
		a.fail(CauseConnection, err)
		return false
	}
	a.repliesDue.Add(int64(len(channels)))
	return true
}

// maxWatchInterval bounds how late an overdue echo is noticed.
const maxWatchInterval = 250 * time.Millisecond

// watchEchoes ends the attachment when an echo is overdue. A PING may take ProofTTL. A beat may
// take a heartbeat less: the next beat may return and prove, although the server has lost messages
// since the one before. So each loss is noticed within ProofTTL.
func (a *attachment) watchEchoes(ctx context.Context) {
	tick := time.NewTicker(min(a.cfg.Heartbeat/4, maxWatchInterval))
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			if a.pings.overdue(now) {
				a.fail(CausePong, fmt.Errorf("PING: %w", errOverdue))
			}
			if a.beats.overdue(now) {
				a.fail(CauseBeat, fmt.Errorf("beat: %w", errOverdue))
			}
		case <-ctx.Done():
			return
		}
	}
}
