package origin

import (
	"context"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/tenantry/tenantry/cache/origin/internal/guard"
)

const (
	// maxPoolAge is the longest time for which a connection gets requests. Each pool ends up to a
	// fifth earlier, so that nodes do not connect in step.
	maxPoolAge = 30 * time.Second
	// minPoolAge limits the handshakes that an origin with a lagging replica causes.
	minPoolAge = time.Second
)

// connections sends requests over a pool of connections, and replaces the whole pool from time to
// time. net/http keeps a busy connection forever, although the origin's name may have moved.
type connections struct {
	// template is cloned for each pool, and sends nothing itself.
	template *http.Transport
	timeout  time.Duration // of a read
	random   rand.Source

	mu      sync.Mutex
	current *pool // nil: the next request starts one
}

// pool has the connections that were opened since its start.
type pool struct {
	*http.Transport

	start time.Time
	end   time.Time // guarded by the mutex of connections
}

func newConnections(cfg Config) *connections {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	if cfg.Dial == nil {
		cfg.Dial = (&net.Dialer{KeepAlive: 15 * time.Second}).DialContext
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
		defer cancel()
		return cfg.Dial(ctx, network, address)
	}
	// A transport with HTTP/2 writes h2 into its settings, which the caller may share with us.
	settings := cfg.TLS.Clone()
	if settings != nil {
		settings.NextProtos = nil
	}
	return &connections{timeout: cfg.Timeout, random: cfg.Random, template: &http.Transport{
		Protocols:              protocols,
		DialContext:            dial,
		TLSClientConfig:        settings,
		TLSHandshakeTimeout:    cfg.Timeout,
		DisableCompression:     true,
		MaxIdleConns:           2 * cfg.Concurrency,
		MaxIdleConnsPerHost:    2 * cfg.Concurrency,
		IdleConnTimeout:        maxPoolAge,
		MaxResponseHeaderBytes: 64 << 10,
	}}
}

// RoundTrip implements [http.RoundTripper].
func (c *connections) RoundTrip(req *http.Request) (*http.Response, error) {
	sent := time.Now()
	p := c.pool(sent)
	resp, err := p.RoundTrip(req)
	// A machine that vanishes resets nothing. Each idle connection would cost a read to find that out.
	wasSilent := err != nil && time.Since(sent) >= c.timeout/2

	c.mu.Lock()
	if wasSilent && p == c.current {
		c.current = nil
	}
	isRetired := p != c.current
	c.mu.Unlock()
	if isRetired {
		p.CloseIdleConnections() // also those that become idle later, unless another request begins
	}
	return resp, err
}

// pool returns the current pool, or a new one if that has ended.
func (c *connections) pool(now time.Time) *pool {
	c.mu.Lock()
	old := c.current
	if old != nil && now.Before(old.end) {
		c.mu.Unlock()
		return old
	}
	age := maxPoolAge - guard.Jitter(c.random, maxPoolAge/5)
	p := &pool{Transport: c.template.Clone(), start: now, end: now.Add(age)}
	c.current = p
	c.mu.Unlock()
	if old != nil {
		old.CloseIdleConnections()
	}
	return p
}

// retireSoon ends the current pool as early as minPoolAge allows. It does no I/O.
func (c *connections) retireSoon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.current; p != nil {
		p.end = p.start.Add(minPoolAge)
	}
}

// close closes the idle connections, and the others when their requests end.
func (c *connections) close() {
	c.mu.Lock()
	p := c.current
	c.current = nil
	c.mu.Unlock()
	if p != nil {
		p.CloseIdleConnections()
	}
}
