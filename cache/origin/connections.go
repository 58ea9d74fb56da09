package origin

import (
	"context"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/dns"
	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

const (
	// maxPoolAge is the longest time for which a connection gets requests, unless lookups fail. Each
	// pool ends up to a fifth earlier, so that nodes do not connect in step.
	maxPoolAge = 30 * time.Second
	// minPoolAge limits the handshakes that a lagging replica or a lasting error causes.
	minPoolAge = time.Second
	// maxIdleTime is much longer than maxPoolAge, because the next request may find DNS down.
	maxIdleTime = 10 * time.Minute
)

// connections sends requests over a pool of connections, and replaces the whole pool from time to
// time. net/http keeps a busy connection forever, although the origin's name may have moved, or its
// balancer may have dropped the server.
//
// A pool that has ended stays in use while lookups fail. No address is remembered, because another
// server may inherit it, and would then get the token.
type connections struct {
	// template is cloned for each pool, and sends nothing itself.
	template *http.Transport
	dialer   *dialer
	timeout  time.Duration // of a read
	random   rand.Source

	mu      sync.Mutex
	current *pool     // nil: the next request starts one
	end     time.Time // of current
	renewal *renewal  // nil: none is running
}

// renewal is an attempt to open the first connection of the next pool.
type renewal struct {
	// awaited is the time until which requests wait. It is zero while lookups fail: the renewal then
	// only tests DNS, because no request may be there to take its connection.
	awaited time.Time
	cancel  context.CancelFunc
	done    chan struct{}
}

func newConnections(cfg Config) *connections {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	if cfg.Dial == nil {
		cfg.Dial = dns.Dial
	}
	// A transport with HTTP/2 writes h2 into its settings, which the caller may share with us.
	settings := cfg.TLS.Clone()
	if settings != nil {
		settings.NextProtos = nil
	}
	most := 2 * cfg.Concurrency // reads and passthroughs
	return &connections{
		dialer:  &dialer{connect: cfg.Dial, timeout: cfg.Timeout},
		timeout: cfg.Timeout,
		random:  cfg.Random,
		template: &http.Transport{
			Protocols:              protocols,
			TLSClientConfig:        settings,
			TLSHandshakeTimeout:    cfg.Timeout,
			DisableCompression:     true,
			MaxConnsPerHost:        most, // also limits the dials that outlive their requests
			MaxIdleConns:           most,
			MaxIdleConnsPerHost:    most,
			IdleConnTimeout:        maxIdleTime,
			MaxResponseHeaderBytes: 64 << 10,
		},
	}
}

// RoundTrip implements [http.RoundTripper].
func (c *connections) RoundTrip(req *http.Request) (*http.Response, error) {
	sent := time.Now()
	p := c.awaitPool(req.Context())
	resp, err := p.RoundTrip(req)
	// A machine that vanishes resets nothing. Each idle connection would cost a read to find that out.
	wasSilent := err != nil && time.Since(sent) >= c.timeout/2

	c.mu.Lock()
	isRetired := p != c.current
	if wasSilent && !isRetired {
		c.end = sent
	}
	c.mu.Unlock()
	if isRetired {
		p.close()
	}
	return resp, err
}

// awaitPool returns the pool for a request. It waits a little for the successor of a pool that has
// ended.
func (c *connections) awaitPool(ctx context.Context) *pool {
	p, r := c.pool(time.Now())
	if r == nil || !time.Now().Before(r.awaited) {
		return p
	}
	select {
	case <-r.done:
	case <-time.After(time.Until(r.awaited)):
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil { // the reader was closed meanwhile
		return p
	}
	return c.current
}

// pool returns the current pool. If that has ended, it also returns the renewal, if one is running.
func (c *connections) pool(now time.Time) (*pool, *renewal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.current
	if p == nil {
		return c.startPoolLocked(now), nil
	}
	isSick := now.Sub(p.start) >= minPoolAge && p.isSick(now)
	if now.Before(c.end) && !isSick {
		return p, nil
	}
	address, isConnected := p.connectedTo()
	if !isConnected { // there is nothing to keep
		go p.close() // a dial may still succeed
		return c.startPoolLocked(now), nil
	}
	if c.renewal != nil || c.dialer.pause() > 0 {
		return p, c.renewal
	}

	ctx, cancel := context.WithTimeout(context.Background(), c.dialer.timeout)
	r := &renewal{cancel: cancel, done: make(chan struct{})}
	if c.dialer.lookupError() == nil {
		r.awaited = now.Add(c.dialer.timeout / 4) // the lookup may hang
	}
	c.renewal = r
	go c.renew(ctx, r, address)
	return p, r
}

// renew replaces the current pool, unless the lookup fails. Any other error replaces it too: the
// name no longer leads to its servers.
func (c *connections) renew(ctx context.Context, r *renewal, address string) {
	defer close(r.done)
	defer r.cancel()
	conn, err := c.dialer.dial(ctx, address)

	c.mu.Lock()
	old := c.current
	isWanted := c.renewal == r
	if isWanted {
		c.renewal = nil
	}
	replaces := isWanted && !r.awaited.IsZero() && !dns.IsOutage(err)
	if replaces {
		c.startPoolLocked(time.Now()).adopt(conn, address)
	}
	c.mu.Unlock()

	switch {
	case replaces:
		old.close()
	case conn != nil:
		_ = conn.Close()
	}
}

func (c *connections) startPoolLocked(now time.Time) *pool {
	c.cancelRenewalLocked()
	c.current = newPool(c.template, c.dialer, now)
	c.end = now.Add(maxPoolAge - guard.Jitter(c.random, maxPoolAge/5))
	return c.current
}

func (c *connections) cancelRenewalLocked() {
	if c.renewal != nil {
		c.renewal.cancel()
		c.renewal = nil
	}
}

// retireSoon ends the current pool as early as minPoolAge allows. It does no I/O.
func (c *connections) retireSoon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil {
		return
	}
	if soon := c.current.start.Add(minPoolAge); soon.Before(c.end) {
		c.end = soon
	}
}

// close closes the idle connections, and the others when their requests end.
func (c *connections) close() {
	c.mu.Lock()
	p := c.current
	c.current = nil
	c.cancelRenewalLocked()
	c.mu.Unlock()
	if p != nil {
		p.close()
	}
}
