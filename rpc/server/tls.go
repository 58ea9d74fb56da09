package server

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"
)

// AcceptTLS makes the server accept TLS besides plaintext, on the same port. The handler tells them
// apart by [ConnectionState]. Each configuration that a client can get needs NextProtos, such as h2
// and http/1.1. Call it before Run.
func (s *Server) AcceptTLS(config *tls.Config) { s.tls = config }

// FailedHandshakes returns the number of TLS connections that ended before a request was possible,
// such as those without a valid client certificate.
func (s *Server) FailedHandshakes() uint64 { return s.failed.Load() }

// ReportFailedHandshakes sets a function that gets the error of each failed TLS handshake. Call it
// before Run.
func (s *Server) ReportFailedHandshakes(report func(error)) { s.reportHandshake = &report }

// countFailedHandshake counts a TLS connection that has ended without a handshake.
func (s *Server) countFailedHandshake(c net.Conn) {
	t, ok := c.(*tls.Conn)
	if !ok || t.ConnectionState().HandshakeComplete {
		return
	}
	if s.reportHandshake != nil {
		err := t.HandshakeContext(context.Background()) // returns the error of the first attempt
		(*s.reportHandshake)(err)
	}
	s.failed.Add(1)
}

// detector is a listener that tells TLS from plaintext by the first byte of each connection. A
// goroutine of the connection waits for that byte, so that a silent caller delays nobody. The
// connections count within the limit meanwhile.
type detector struct {
	limiter  *connLimiter
	config   *tls.Config
	ctx      context.Context //nolint:containedctx // ends when the listener is closed
	cancel   context.CancelFunc
	accepted chan accepted
	running  sync.WaitGroup
}

// accepted is a result of [net.Listener.Accept].
type accepted struct {
	conn net.Conn
	err  error
}

func newDetector(l *connLimiter, config *tls.Config) *detector {
	d := &detector{limiter: l, config: config, accepted: make(chan accepted)}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	d.running.Go(d.acceptAll)
	return d
}

func (d *detector) acceptAll() {
	for {
		c, err := d.limiter.accept()
		if err == nil {
			d.running.Go(func() { d.detect(c) })
		} else if !d.deliver(accepted{err: err}) { // net/http decides whether to go on
			return
		}
	}
}

// recordTypeHandshake is the first byte of a TLS connection. No HTTP request begins with it.
const recordTypeHandshake = 0x16

// detect waits for the first byte. The handshake follows in net/http, which limits its time.
func (d *detector) detect(c *conn) {
	stop := context.AfterFunc(d.ctx, func() { _ = c.Close() })
	_ = c.SetReadDeadline(time.Now().Add(readHeaderTimeout))
	first, err := c.peek()
	_ = c.SetReadDeadline(time.Time{})
	stop()
	next := accepted{conn: c}
	if first == recordTypeHandshake {
		next.conn = tls.Server(c, d.config)
	}
	if err != nil || !d.deliver(next) {
		_ = c.Close()
	}
}

// deliver passes a result to Accept. It returns false if the listener is closed.
func (d *detector) deliver(a accepted) bool {
	select {
	case d.accepted <- a:
		return true
	case <-d.ctx.Done():
		return false
	}
}

// Accept implements [net.Listener].
func (d *detector) Accept() (net.Conn, error) {
	select {
	case a := <-d.accepted:
		return a.conn, a.err
	case <-d.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener]. It also closes the connections that have sent nothing yet.
func (d *detector) Close() error {
	d.cancel()
	return d.limiter.Close()
}

// Addr implements [net.Listener].
func (d *detector) Addr() net.Addr { return d.limiter.Addr() }
