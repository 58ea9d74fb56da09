package origin

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/dns"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

const (
	// sickTime is how long errors must last without a usable answer before they end a pool. It is
	// shorter than the delay of a route's breaker, so the first probe takes a new connection.
	sickTime = 500 * time.Millisecond
	// sickErrors is the number of errors in a row that one connection needs for that. After a single
	// error, a healthy connection may just have been idle.
	sickErrors = 2
	// maxFirstWait is how long the first connection of a pool waits for a request. net/http does not
	// watch it yet, and would not notice if the server closed it.
	maxFirstWait = time.Second
)

// pool has the connections that were opened since its start.
type pool struct {
	*http.Transport

	dialer       *dialer
	start        time.Time
	firstAddress string

	mu      sync.Mutex
	first   net.Conn // to firstAddress, until a request takes it; may be nil
	address string   // of the newest connection
	open    int
	// failingSince is the time of the first error since the last usable answer, or zero.
	failingSince time.Time
	// failing has the open connections whose last answer was an error.
	failing map[*connection]*streak
}

// streak is the errors of a connection since its last usable answer.
type streak struct {
	errors int
	since  time.Time
	route  guard.Route // of the first error
	// blamesServer is set if another tenant has failed too, or the route has succeeded elsewhere.
	blamesServer bool
}

// lasts reports whether the streak is long enough to count.
func (s *streak) lasts(now time.Time) bool {
	return s.errors >= sickErrors && now.Sub(s.since) >= sickTime
}

func newPool(template *http.Transport, d *dialer, now time.Time) *pool {
	p := &pool{
		Transport: template.Clone(), dialer: d, start: now, failing: make(map[*connection]*streak),
	}
	p.DialContext = p.dial
	return p
}

// adopt gives a pool its first connection, which may be nil. The pool must not be in use yet.
func (p *pool) adopt(conn net.Conn, address string) {
	if conn == nil {
		return
	}
	p.firstAddress = address
	p.first = p.track(conn, address)
	time.AfterFunc(maxFirstWait, p.closeFirst)
}

// dial opens a connection for a request. While lookups fail and the pool has connections, it keeps
// trying. Meanwhile, net/http gives the request the next connection that becomes idle.
func (p *pool) dial(ctx context.Context, _, address string) (net.Conn, error) {
	if conn := p.takeFirst(address); conn != nil {
		return conn, nil
	}
	limit := p.dialer.timeout
	if _, isConnected := p.connectedTo(); isConnected {
		// A request that got a connection at its last moment would time out, and so close it.
		limit -= limit / 4
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		_, isConnected := p.connectedTo()
		failure := p.dialer.lookupError()
		if isConnected && failure != nil {
			// The dials wake up together, so that the resolver makes one lookup for all.
			select {
			case <-time.After(p.dialer.pause()):
			case <-ctx.Done():
				return nil, waitError(failure)
			}
		}
		conn, err := p.dialer.dial(ctx, address)
		if err == nil {
			return p.track(conn, address), nil
		}
		_, isConnected = p.connectedTo()
		if !isConnected || !dns.IsOutage(err) {
			return nil, err
		}
		if ctx.Err() != nil {
			return nil, waitError(err)
		}
	}
}

// waitError ends a request's wait for a connection. It hides the type of the cause, because the
// guard would retry a failed lookup.
func waitError(lookup error) error {
	return fmt.Errorf("all open connections are busy: %s", lookup.Error())
}

func (p *pool) track(conn net.Conn, address string) *connection {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open++
	p.address = address
	return &connection{Conn: conn, pool: p}
}

// connectedTo returns the address of the newest connection, and whether any is open.
func (p *pool) connectedTo() (address string, isConnected bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.address, p.open > 0
}

// takeFirst returns the first connection, or nil. A redirect to https leads to another address.
func (p *pool) takeFirst(address string) net.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if address != p.firstAddress {
		return nil
	}
	conn := p.first
	p.first = nil
	return conn
}

func (p *pool) closeFirst() {
	if conn := p.takeFirst(p.firstAddress); conn != nil {
		_ = conn.Close()
	}
}

// close closes the idle connections. It also closes those that become idle later, unless another
// request begins.
func (p *pool) close() {
	p.closeFirst()
	p.CloseIdleConnections()
}

// isSick reports whether the pool, or one of its connections, gives only errors. A balancer picks
// a server once for each connection, and does not tell which. So any other may lead there too.
//
// The lasting error of one tenant does not count while other reads succeed.
func (p *pool) isSick(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.failingSince.IsZero() && now.Sub(p.failingSince) >= sickTime {
		return true
	}
	for _, s := range p.failing {
		if s.blamesServer && s.lasts(now) {
			return true
		}
	}
	return false
}

// connection tells its pool how it fares.
type connection struct {
	net.Conn

	pool     *pool
	isClosed bool // guarded by the mutex of the pool
}

// connectionOf returns the connection below the one that a request got, or nil if it has no pool.
func connectionOf(conn net.Conn) *connection {
	if encrypted, ok := conn.(*tls.Conn); ok {
		conn = encrypted.NetConn()
	}
	c, _ := conn.(*connection)
	return c
}

func (c *connection) succeeded(route guard.Route) {
	p := c.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failingSince = time.Time{}
	delete(p.failing, c)
	for _, s := range p.failing {
		if s.route == route {
			s.blamesServer = true
		}
	}
}

func (c *connection) failed(route guard.Route) {
	now := time.Now()
	p := c.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failingSince.IsZero() {
		p.failingSince = now
	}
	if c.isClosed {
		return
	}
	s := p.failing[c]
	if s == nil {
		s = &streak{since: now, route: route}
		p.failing[c] = s
	}
	s.errors++
	if route.Tenant != s.route.Tenant {
		s.blamesServer = true
	}
}

// closeIfUseless closes a connection that gives only errors, when a request has just taken it.
// net/http then sends that request over another one, which shows whether the server is to blame.
// The connection stays if DNS may allow no other.
func (c *connection) closeIfUseless() {
	p := c.pool
	p.mu.Lock()
	s := p.failing[c]
	// A streak that blames the server must stay, so that it ends the whole pool.
	isUseless := s != nil && s.lasts(time.Now()) && !s.blamesServer && p.open > 1
	p.mu.Unlock()
	if isUseless && p.dialer.lookupError() == nil {
		_ = c.Close()
	}
}

// Close implements [net.Conn].
func (c *connection) Close() error {
	p := c.pool
	p.mu.Lock()
	if !c.isClosed {
		c.isClosed = true
		p.open--
		delete(p.failing, c)
	}
	p.mu.Unlock()
	return c.Conn.Close()
}
