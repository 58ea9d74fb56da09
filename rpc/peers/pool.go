package peers

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"
)

const (
	// maxTries bounds how often a call is sent if its connections end. A congested node closes some
	// before it can see that they come from a node.
	maxTries = 5
	// The time between two attempts to connect is once to twice these. A congested member accepts
	// only for a few moments each second, so it gets the short one. After insistFor, or for a node
	// that is no member, the cause is probably another.
	shortDialPause = 5 * time.Millisecond
	longDialPause  = 100 * time.Millisecond
	insistFor      = 10 * time.Second
	// preparePause is the least time between two dials that no call waits for.
	preparePause = time.Second
)

// lane is a type of traffic with connections of its own.
type lane int

const (
	// callLane has all calls that end soon, over HTTP/2.
	callLane lane = iota
	// streamLane has watches and feeds, over HTTP/2. They last, and would leave calls no streams.
	streamLane
	// expressLane has reads from memory, over HTTP/1.1, which takes much less CPU time. But each call
	// needs a whole connection, and one that is canceled closes it. So the lane has only one
	// connection, and no call waits for it.
	expressLane
)

// pool keeps the connections to other nodes. Unlike an [http.Transport], it dials for a node and
// not for a call: one dial at a time, which goes on when its callers leave. A lane gets another
// connection only if all its streams are in use.
type pool struct {
	dialer   dialer
	isMember func(endpoint) bool
	tasks    *tasks

	mu    sync.Mutex
	links map[route]*link
}

// endpoint is the scheme and the address of a node.
type endpoint struct{ scheme, address string }

func endpointOf(u *url.URL) endpoint {
	if u.Port() == "" {
		return endpoint{u.Scheme, net.JoinHostPort(u.Hostname(), u.Scheme)} // the name of a port
	}
	return endpoint{u.Scheme, u.Host}
}

// route is a lane to one node.
type route struct {
	endpoint

	lane lane
}

// link has the connections of a route. pool.mu guards it.
type link struct {
	conns     []*http.ClientConn // the oldest first, so that the others become idle and end
	waiters   []chan grant       // the oldest first, each with a capacity of 1
	isDialing bool
	dialed    time.Time // when the last attempt ended
}

// grant is a connection that is reserved for one call, or the reason for none.
type grant struct {
	conn *http.ClientConn
	err  error
}

func newPool(d dialer, isMember func(endpoint) bool, t *tasks) *pool {
	return &pool{dialer: d, isMember: isMember, tasks: t, links: make(map[route]*link)}
}

// laneTransport is the [http.RoundTripper] of a lane.
type laneTransport struct {
	pool *pool
	lane lane
}

func (t laneTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	to := route{endpointOf(r.URL), t.lane}
	if t.lane == expressLane {
		return t.pool.sendExpress(to, r)
	}
	return t.pool.send(to, r)
}

// sendExpress uses the connection of the express lane if it is free, and otherwise the call lane.
func (p *pool) sendExpress(to route, r *http.Request) (*http.Response, error) {
	p.mu.Lock()
	conn := p.link(to).reserve()
	p.mu.Unlock()
	if conn != nil {
		res, err := conn.RoundTrip(r)
		if err == nil || r.Context().Err() != nil {
			return res, err
		}
		var ok bool
		if r, ok = rewind(r); !ok {
			return nil, err
		}
	}
	res, err := p.send(route{to.endpoint, callLane}, r)
	if err == nil {
		p.prepare(to)
	}
	return res, err
}

// send repeats a request if its connection ends before the response begins, as after a GOAWAY or a
// restart. All calls between nodes are safe to repeat.
func (p *pool) send(to route, r *http.Request) (*http.Response, error) {
	for try := 1; ; try++ {
		res, err := p.sendOnce(to, r)
		if !errors.Is(err, errConnClosed) || try == maxTries {
			return res, err
		}
		var ok bool
		if r, ok = rewind(r); !ok {
			return nil, err
		}
	}
}

func (p *pool) sendOnce(to route, r *http.Request) (*http.Response, error) {
	conn, err := p.await(r.Context(), to)
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close()
		}
		return nil, err
	}
	res, err := conn.RoundTrip(r)
	if err != nil && r.Context().Err() == nil && conn.Available() == 0 {
		return nil, asClosed(err)
	}
	return res, err
}

// rewind returns a request with a new body. It reports false if the body is a stream.
func rewind(r *http.Request) (_ *http.Request, ok bool) {
	if r.GetBody == nil {
		return r, r.Body == nil || r.Body == http.NoBody
	}
	body, err := r.GetBody()
	r = r.WithContext(r.Context())
	r.Body = body
	return r, err == nil
}

// await returns a connection that is reserved for one call.
func (p *pool) await(ctx context.Context, to route) (*http.ClientConn, error) {
	p.mu.Lock()
	l := p.link(to)
	if conn := l.reserve(); conn != nil {
		p.mu.Unlock()
		return conn, nil
	}
	granted := make(chan grant, 1)
	l.waiters = append(l.waiters, granted)
	p.startDial(to, l)
	p.mu.Unlock()

	select {
	case g := <-granted:
		return g.conn, g.err
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(l.waiters, granted); i >= 0 {
		l.waiters = slices.Delete(l.waiters, i, i+1)
	} else if g := <-granted; g.conn != nil {
		g.conn.Release()
	}
	return nil, ctx.Err()
}

// prepare opens a connection in the background, unless the route has one.
func (p *pool) prepare(to route) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.link(to); len(l.conns) == 0 && time.Since(l.dialed) >= preparePause {
		p.startDial(to, l)
	}
}

// isConnecting reports whether a route has a dial, and no connection yet.
func (p *pool) isConnecting(to route) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.link(to)
	return l.isDialing && len(l.conns) == 0
}

// link returns the link of a route, with only its open connections. The caller holds mu.
func (p *pool) link(to route) *link {
	l := p.links[to]
	if l == nil {
		l = new(link)
		p.links[to] = l
	}
	l.conns = slices.DeleteFunc(l.conns, func(c *http.ClientConn) bool { return c.Err() != nil })
	return l
}

func (l *link) reserve() *http.ClientConn {
	for _, conn := range l.conns {
		if conn.Reserve() == nil {
			return conn
		}
	}
	return nil
}

// grantStreams gives the waiters all streams that are free.
func (l *link) grantStreams() {
	for len(l.waiters) > 0 {
		conn := l.reserve()
		if conn == nil {
			return
		}
		l.waiters[0] <- grant{conn: conn}
		l.waiters = l.waiters[1:]
	}
}

func (l *link) failWaiters(err error) {
	for _, w := range l.waiters {
		w <- grant{err: err}
	}
	l.waiters = nil
}

// startDial starts a dial, unless one is running. The caller holds mu.
func (p *pool) startDial(to route, l *link) {
	if l.isDialing {
		return
	}
	dialed := l.dialed
	l.isDialing = p.tasks.tryGo(func() { p.dial(to, dialed) })
	if !l.isDialing {
		l.failWaiters(errClosed)
	}
}

// dial connects until no call waits. For a member, it also goes on until it has succeeded.
func (p *pool) dial(to route, dialed time.Time) {
	began := time.Now()
	isMember, checked := p.isMember(to.endpoint), began
	for {
		if time.Since(checked) >= time.Second { // the list of members costs more than an attempt
			isMember, checked = p.isMember(to.endpoint), time.Now()
		}
		pause := longDialPause
		if isMember && time.Since(began) < insistFor {
			pause = shortDialPause
		}
		select {
		case <-time.After(withJitter(pause) - time.Since(dialed)):
		case <-p.tasks.ctx.Done():
		}
		conn, err := p.dialer.open(p.tasks.ctx, to, pause)
		dialed = time.Now()
		if isOver := p.endAttempt(to, conn, err, isMember); isOver {
			return
		}
	}
}

// withJitter returns once to twice a pause. A fixed one could miss each turn of a CPU quota.
func withJitter(pause time.Duration) time.Duration { return pause + rand.N(pause) }

// endAttempt passes the outcome of an attempt to the waiters, and reports whether the dial is over.
//
// A dead node and a congested one both refuse connections, but only the congested one keeps those
// that are open. Without any, the calls fail at once, so that they can go to another owner.
func (p *pool) endAttempt(to route, conn *http.ClientConn, err error, isMember bool) (isOver bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.link(to)
	l.dialed = time.Now()
	if err == nil {
		l.conns = append(l.conns, conn)
	}
	l.grantStreams()
	isHopeless := p.tasks.ctx.Err() != nil || isCertificateError(err)
	if isHopeless || !p.isConnected(to.endpoint) {
		l.failWaiters(cmp.Or(err, errConnClosed))
	}
	insists := err != nil && isMember && !isHopeless
	l.isDialing = insists || len(l.waiters) > 0
	return !l.isDialing
}

// isConnected reports whether any lane has an open connection to a node. The caller holds mu.
func (p *pool) isConnected(to endpoint) bool {
	return slices.ContainsFunc([]lane{callLane, streamLane, expressLane}, func(in lane) bool {
		return len(p.link(route{to, in}).conns) > 0
	})
}

// removeUnused forgets the routes without a connection.
func (p *pool) removeUnused() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for to := range p.links {
		if l := p.link(to); len(l.conns) == 0 && !l.isDialing {
			delete(p.links, to)
		}
	}
}

// close closes all connections. Close the tasks first.
func (p *pool) close() {
	p.mu.Lock()
	var conns []*http.ClientConn
	for _, l := range p.links {
		conns = append(conns, l.conns...)
	}
	p.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Close()
	}
}
