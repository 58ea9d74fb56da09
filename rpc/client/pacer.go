package client

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenantry/tenantry/rpc/client/internal/line"
)

// The transport gets up to maxPlain requests for an address at once. It gets further ones while
// fewer than maxExtra of those wait for a connection.
const maxPlain, maxExtra = 64, 4

// pacer sends the requests for one address. [http.Transport] dials for each request that finds no
// free connection, and serves them in the order of arrival. So in a peak, most wait here instead.
type pacer struct {
	at        *address
	connected atomic.Uint64 // requests that have got a connection

	mu           sync.Mutex
	window       window
	open         int // requests that the transport has
	plain, extra int
	waiting      line.Line[*ticket]
	left         int // tickets in waiting whose callers have left
}

// ticket is the place of one request.
type ticket struct {
	at       *address
	isSecure bool
	lateAt   time.Time
	admitted chan struct{}
	hasConn  atomic.Bool // or it needs none any more

	// The pacer's lock guards the rest.
	place *int // the counter that counts it, or nil
	state ticketState
}

type ticketState int

const (
	ticketWaits ticketState = iota
	ticketOpen              // the transport has its request
	ticketLeft              // its caller has left the line
)

type ticketKey struct{}

// LateAt is for [line.Line].
func (t *ticket) LateAt() time.Time { return t.lateAt }

// roundTrip sends a request when it is its turn.
func (p *pacer) roundTrip(transport *http.Transport, req *http.Request) (*http.Response, error) {
	ctx, t := req.Context(), p.newTicket(req)
	defer p.leave(t)
	if err := p.await(ctx, t); err != nil {
		_ = req.Body.Close()
		return nil, err
	}
	sent, lateAt := time.Now(), line.LateAt(ctx)
	res, err := t.send(transport, req, lateAt)
	p.learn(ctx, sent, lateAt, err)
	return res, err
}

func (p *pacer) newTicket(req *http.Request) *ticket {
	return &ticket{at: p.at, isSecure: req.URL.Scheme == "https"}
}

// send hands a request to the transport. Its dials find the ticket in their context.
func (t *ticket) send(transport *http.Transport, req *http.Request,
	lateAt time.Time) (*http.Response, error) {
	defer t.hasConn.Store(true)
	ctx := httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		GetConn: func(string) { t.hasConn.Store(false) }, // again, if the first one has died
		GotConn: func(httptrace.GotConnInfo) { t.at.pacer.gotConn(t) },
	})
	req = req.WithContext(context.WithValue(ctx, ticketKey{}, t))
	began := time.Now()
	for {
		res, err := transport.RoundTrip(req)
		if !errors.Is(err, errNoFreeConnection) {
			return res, err
		}
		// An overloaded node refuses new connections, and goes on with the open ones.
		if time.Now().After(lateAt) && t.at.isOverloaded() {
			return nil, err
		}
		// A request that gets a connection in its last moments would time out, and close it.
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < deadline.Sub(began)/4 {
			return nil, err
		}
		req = req.WithContext(req.Context())
		req.Body, err = req.GetBody()
		if err != nil {
			return nil, err
		}
	}
}

// learn adapts the window to the outcome of a request.
func (p *pacer) learn(ctx context.Context, sent, lateAt time.Time, err error) {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	isLate := now.After(lateAt) && now.Sub(sent) >= minSilence
	hasTimedOut := err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
	switch {
	case isLate && p.at.dialer.refused.isWithin(time.Second): // the node lacks CPU time
		p.window.narrow(p.open)
	case isLate && hasTimedOut && !p.window.isOvertaken(sent):
		p.window.narrow(p.open)
	case err == nil:
		p.window.answer(sent, now, isLate)
	}
}

// await returns when a ticket has a place. Like a dial, it fails if no request gets a connection.
func (p *pacer) await(ctx context.Context, t *ticket) error {
	p.mu.Lock()
	if p.hasRoom() {
		p.seat(t)
		p.mu.Unlock()
		return nil
	}
	t.lateAt = line.LateAt(ctx)
	t.admitted = make(chan struct{})
	p.waiting.Push(t)
	p.mu.Unlock()
	for {
		connected := p.connected.Load()
		select {
		case <-t.admitted:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(dialTimeout):
			if p.connected.Load() == connected {
				return errNoConnection
			}
		}
	}
}

// hasRoom, seat, vacate, and admit need mu.
func (p *pacer) hasRoom() bool {
	return p.window.allows(p.open) && (p.plain < maxPlain || p.extra < maxExtra)
}

func (p *pacer) seat(t *ticket) {
	t.place = &p.plain
	if p.plain >= maxPlain {
		t.place = &p.extra
	}
	*t.place++
	p.open++
	t.state = ticketOpen
}

func (*pacer) vacate(t *ticket) {
	if t.place != nil {
		*t.place--
		t.place = nil
	}
}

// admit seats as many of the waiting tickets as fit.
func (p *pacer) admit() {
	for p.waiting.Len() > 0 && p.hasRoom() {
		if next := p.waiting.Pop(time.Now()); next.state == ticketLeft {
			p.left--
		} else {
			p.seat(next)
			close(next.admitted)
		}
	}
}

func (p *pacer) gotConn(t *ticket) {
	t.hasConn.Store(true)
	p.connected.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.place == &p.extra {
		p.vacate(t)
		p.admit()
	}
}

func (p *pacer) leave(t *ticket) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.state == ticketOpen {
		p.open--
		p.vacate(t)
		p.admit()
		return
	}
	t.state = ticketLeft
	p.left++
	if 2*p.left > p.waiting.Len() {
		p.waiting.Remove(func(t *ticket) bool { return t.state == ticketLeft })
		p.left = 0
	}
}
