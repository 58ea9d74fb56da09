package subscriber

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/wakeup"
)

// echo is a PING or a beat that was sent and has not returned.
type echo struct {
	// sent is a time before the echo was written.
	sent time.Time
	// proves is the time up to which the echo proves that no event is missing.
	proves time.Time
	// replies is the number of subscription replies that must arrive before a PING.
	replies int64
	// expected is true if the server has the echo, so that it must return.
	expected bool
	// returned is true if a beat has returned before the reply to its PUBLISH.
	returned bool
	// onReturn, unless it is nil, is called when an expected beat has returned.
	onReturn func()
}

// pendingEchoes holds the echoes of an attachment that have not returned, by their random tokens. A
// token that is not here is a forgery, a repetition, or too old.
type pendingEchoes struct {
	ttl time.Duration

	mu     sync.Mutex
	echoes map[string]echo
}

func newPendingEchoes(ttl time.Duration) *pendingEchoes {
	return &pendingEchoes{ttl: ttl, echoes: make(map[string]echo)}
}

// add adds an echo. It removes old echoes that need not return, so that the map never holds more
// than the echoes of one TTL.
func (l *pendingEchoes) add(token string, e echo) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for old, o := range l.echoes {
		if !o.expected && e.sent.Sub(o.sent) > l.ttl {
			delete(l.echoes, old)
		}
	}
	l.echoes[token] = e
}

// expect records that the server has a beat, and what the beat proves. It reports whether the beat
// has already returned.
func (l *pendingEchoes) expect(token string, proves time.Time) (returned bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.echoes[token]
	e.expected, e.proves = true, proves
	l.echoes[token] = e
	return e.returned
}

// arrive is take for a beat. A beat whose PUBLISH has no reply yet remains: its expected is false.
func (l *pendingEchoes) arrive(token string) (e echo, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e, ok = l.echoes[token]; e.expected {
		delete(l.echoes, token)
	} else if ok {
		e.returned = true
		l.echoes[token] = e
	}
	return e, ok
}

// take removes and returns an echo that has returned.
func (l *pendingEchoes) take(token string) (echo, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e, ok := l.echoes[token]
	delete(l.echoes, token)
	return e, ok
}

// overdue reports whether an expected echo has not returned within the TTL.
func (l *pendingEchoes) overdue(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.echoes {
		if e.expected && now.Sub(e.sent) > l.ttl {
			return true
		}
	}
	return false
}

// missesBefore reports whether an expected echo from before a time has not returned.
func (l *pendingEchoes) missesBefore(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.echoes {
		if e.expected && !e.returned && e.sent.Before(t) {
			return true
		}
	}
	return false
}

// token returns a random text of 26 characters that cannot be guessed.
func token() string { return rand.Text() }

// sendEchoes sends a beat and a PING at each heartbeat, for the first proof, and for each fence.
// The attachments of a subscriber beat at the same time, so that they can share the survey of a
// cluster.
func (a *attachment) sendEchoes(ctx context.Context) {
	every := a.cfg.Heartbeat
	untilNext := func() time.Duration { return every - time.Since(a.created)%every }
	tick := time.NewTimer(untilNext())
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			tick.Reset(untilNext())
		case <-a.echoDue:
		case <-ctx.Done():
			return
		}
		if !a.sendBeat(ctx) || !a.sendPing(ctx) {
			return
		}
	}
}

// sendBeat publishes a beat and checks the server. It returns false if the server is not the bus or
// does not reply.
//
// The beat is a proof when it has returned and the server has replied, in any order. It is also a
// mark, if no node has sent one lately or a note waits.
func (a *attachment) sendBeat(ctx context.Context) bool {
	id, sent := token(), time.Now()
	subscribed := a.beatState.Load() == beatSubscribed
	if subscribed {
		a.beats.add(id, echo{sent: sent})
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.ProofTTL)
	defer cancel()
	b := beat{channel: a.beatChannel, token: id}
	if note := a.nextNote(); !a.marksDenied.Load() && (note != "" || a.markDue(sent)) {
		b.markChannel = a.markChannel
		b.mark = id + cmp.Or(note, a.secondDoubt.announcement())
	}
	state, err := a.link.Beat(ctx, b)
	if err != nil {
		a.fail(beatCause(err), err)
		return false
	}
	a.setServer(&state)
	proves := sent.Add(-state.silence)
	if !state.published {
		a.pingProof.Store(&proves)
		return true
	}
	a.pingProof.Store(nil)
	if limit := state.provesUntil; !limit.IsZero() && limit.Before(proves) {
		proves = limit
	}
	if subscribed {
		a.expectBeat(id, proves)
	}
	return a.subscribeToBeats(ctx)
}

// expectBeat records that the server has a beat. One that has already returned is handled again.
func (a *attachment) expectBeat(id string, proves time.Time) {
	if a.beats.expect(id, proves) {
		a.queue.push(queued{kind: itemBeat, payload: id})
	}
}

// markDue reports whether no mark has arrived for a heartbeat. The nodes beat at different times,
// so mostly only one sends the next mark.
func (a *attachment) markDue(now time.Time) bool {
	return now.UnixNano()-a.lastMark.Load() >= int64(a.cfg.Heartbeat)
}

// subscribeToBeats subscribes to the beat channel and to the marks, unless that has happened. A
// server that does not permit beats may do so later.
func (a *attachment) subscribeToBeats(ctx context.Context) bool {
	return !a.beatState.CompareAndSwap(beatNotSubscribed, beatSubscribing) ||
		a.command(ctx, a.link.Subscribe, a.markChannel) &&
			a.command(ctx, a.link.Subscribe, a.beatChannel)
}

// sendPing sends a PING. It returns false if that fails.
func (a *attachment) sendPing(ctx context.Context) bool {
	id := token()
	a.pings.add(id, echo{sent: time.Now(), replies: a.repliesDue.Load(), expected: true})
	if err := a.link.Ping(ctx, id); err != nil {
		a.fail(CauseConnection, err)
		return false
	}
	return true
}

// ErrNotLive means that the connection was not live, or was lost before the fence held. Ask again
// when it is live.
var ErrNotLive = errors.New("the bus connection is not live")

// Fence returns when everything that the bus had acknowledged before the call has been handled on
// this connection (C7). To find out, it waits for the next proof that begins after the call. If an
// event was lost, the handler learns of the doubt before Fence returns. Fence returns [ErrNotLive]
// or the error of ctx.
//
// Calls that arrive while a fence is waiting share the next one.
func (s *Subscriber) Fence(ctx context.Context, conn int) error {
	c := s.conns[conn]
	attachment := c.current.Load()
	if attachment == nil || !c.status().Live {
		return ErrNotLive
	}
	select {
	case <-attachment.fences.request():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-attachment.ended:
		return ErrNotLive
	}
}

// fences holds the fences of an attachment: one that waits for a proof, and the next one.
type fences struct {
	// due pokes the goroutine that sends echoes.
	due chan<- struct{}

	mu            sync.Mutex
	waiting, next fence
}

// fence waits for an echo that was sent after since. The zero value has no callers.
type fence struct {
	since time.Time
	done  chan struct{} // closed when the fence holds
}

// request returns the next fence.
func (f *fences) request() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.waiting.done == nil {
		f.waiting = fence{time.Now(), make(chan struct{})}
		wakeup.Poke(f.due)
		return f.waiting.done
	}
	f.next.since = time.Now()
	if f.next.done == nil {
		f.next.done = make(chan struct{})
	}
	return f.next.done
}

// reached reports whether a fence waits for an echo that was sent at the given time.
func (f *fences) reached(sent time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.waiting.done != nil && !sent.Before(f.waiting.since)
}

// release ends the waiting fence, and lets the next one wait.
func (f *fences) release() {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(f.waiting.done)
	f.waiting, f.next = f.next, fence{}
	if f.waiting.done != nil {
		wakeup.Poke(f.due)
	}
}
