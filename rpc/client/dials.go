package client

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/time/rate"
)

const (
	// maxDials bounds the dials to an address, with their handshakes. One that hangs counts for
	// dialTurn, because a load balancer may have a better node for the next.
	maxDials, dialTurn = 4, 500 * time.Millisecond
	// This many dials may fail: at once, and then in each second. Further ones are not tried.
	maxFailedDials = 20
	// redialPause is how long a request waits for an open connection before it looks again.
	redialPause = 50 * time.Millisecond
)

var (
	errNoConnection = &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("no connection in time")}
	// errNoFreeConnection means that there is no new connection, but the open ones get answers.
	errNoFreeConnection = &net.OpError{
		Op: "dial", Net: "tcp", Err: errors.New("the node takes no further connections"),
	}
)

// dialer bounds the new connections to one address. A handshake costs a node far more than a call.
type dialer struct {
	at          *address
	turns       chan struct{}
	failures    *rate.Limiter
	lastFailure atomic.Pointer[net.OpError]
	refused     moment       // a dial has failed beside connections that get answers
	open        atomic.Int64 // connections
}

func newDialer(at *address) *dialer {
	return &dialer{
		at: at, turns: make(chan struct{}, maxDials),
		failures: rate.NewLimiter(maxFailedDials, maxFailedDials),
	}
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// inTurn wraps the dial function of the default transport. Sessions have no ticket, because they
// pause between their dials.
func inTurn(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		t, ok := ctx.Value(ticketKey{}).(*ticket)
		if !ok {
			return dial(ctx, network, address)
		}
		d := t.at.dialer
		conn, err := d.dial(ctx, t, func() (net.Conn, error) { return dial(ctx, network, address) })
		if err == nil || t.hasConn.Load() || !d.isAlive() {
			return conn, err
		}
		select { // meanwhile, the transport gives the request the next free connection of HTTP/1.1
		case <-time.After(redialPause):
		case <-ctx.Done():
		}
		return nil, errNoFreeConnection
	}
}

// isAlive reports whether the address has connections that get answers.
func (d *dialer) isAlive() bool { return d.open.Load() > 0 && d.at.answered.isWithin(time.Second) }

// awaitTurn reports whether a dial has got a turn. It does not wait if open connections may do.
func (d *dialer) awaitTurn(ctx context.Context) bool {
	for {
		select {
		case d.turns <- struct{}{}:
			return true
		case <-ctx.Done():
			return false
		case <-time.After(redialPause):
			if d.isAlive() {
				return false
			}
		}
	}
}

// dial connects when it is the turn of a ticket, unless another connection has taken its request.
func (d *dialer) dial(ctx context.Context, t *ticket,
	dial func() (net.Conn, error)) (net.Conn, error) {
	if !d.awaitTurn(ctx) {
		return nil, errNoConnection
	}
	free := sync.OnceFunc(func() { <-d.turns })
	timer := time.AfterFunc(dialTurn, free)
	endTurn := func() { timer.Stop(); free() }
	switch {
	case t.hasConn.Load():
		endTurn()
		return nil, errNoConnection
	case d.failures.Tokens() < 1:
		endTurn()
		return nil, d.lastFailure.Load()
	}

	conn, err := dial()
	if err != nil {
		d.fail(err)
		endTurn()
		return nil, err
	}
	if !t.isSecure {
		endTurn()
	}
	d.open.Add(1)
	began := func(err error) {
		if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
			d.fail(err)
			d.at.overloaded.note()
		}
		endTurn()
	}
	return &countedConn{Conn: conn, began: began, ended: sync.OnceFunc(func() { d.open.Add(-1) })}, nil
}

// fail counts a dial that has failed, or a connection that has ended before its first byte.
func (d *dialer) fail(err error) {
	cause, ok := errors.AsType[*net.OpError](err)
	if !ok || cause.Op != "dial" {
		cause = &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	d.lastFailure.Store(cause)
	d.failures.Allow()
	isAlive := d.isAlive()
	if isAlive {
		d.refused.note()
	}
	if isAlive || cause.Timeout() { // otherwise the node is gone
		d.at.overloaded.note()
	}
}

// countedConn reports its end, and the result of its first read.
type countedConn struct {
	net.Conn

	began    func(error)
	ended    func()
	hasBegun atomic.Bool
}

func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.hasBegun.Swap(true) {
		c.began(err)
	}
	return n, err
}

func (c *countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil && !c.hasBegun.Swap(true) { // no read may follow
		c.began(io.EOF)
	}
	return n, err
}

func (c *countedConn) Close() error {
	// The client closes the connection of a hedge that has lost. That is no failure of the node.
	if !c.hasBegun.Swap(true) {
		c.began(nil)
	}
	c.ended()
	return c.Conn.Close()
}
