package peers

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"sync"
	"time"
)

const (
	// dialTimeout bounds all attempts to get a TCP connection. The first one may take all of it.
	dialTimeout = 2 * time.Second
	// attemptTimeout bounds each further attempt, and so the number of their sockets.
	attemptTimeout = 300 * time.Millisecond
	// pollInterval is how often a busy Go process looks at its sockets. An earlier attempt would
	// mostly open a second connection.
	pollInterval = 10 * time.Millisecond
	// handshakeTimeout suits a node that lacks CPU time. A new handshake would only add to its work.
	handshakeTimeout = 5 * time.Second

	// An HTTP/2 connection gets a ping after connPingAfter of silence. Without an answer within
	// connPingTimeout, it is half open, and ends.
	connPingAfter   = 2 * time.Second
	connPingTimeout = 3 * time.Second
	// connIdleTimeout is shorter than the idle timeout of the server.
	connIdleTimeout = 90 * time.Second
)

var (
	errDialTimeout = errors.New("dial: the node accepts no connection")
	errConnClosed  = errors.New("node closed the connection")
)

// dialer opens connections.
type dialer struct {
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	tls  *tls.Config
}

// open returns a connection after its handshake.
func (d dialer) open(ctx context.Context, to route, pause time.Duration) (*http.ClientConn, error) {
	socket, err := d.connect(ctx, to.address, pause)
	if err != nil {
		return nil, err
	}
	// A transport writes its protocols into its settings, and offers all that it finds there.
	settings := d.tls.Clone()
	if settings != nil {
		settings.NextProtos = nil
	}
	if settings != nil && settings.CurvePreferences == nil {
		// Nodes choose the first. By default, a key for P-384 would double the CPU time of a dial.
		settings.CurvePreferences = []tls.CurveID{tls.X25519MLKEM768, tls.X25519, tls.CurveP384}
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(to.lane == expressLane)
	protocols.SetHTTP2(to.lane != expressLane)
	protocols.SetUnencryptedHTTP2(to.lane != expressLane)
	transport := &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return socket, nil },
		Protocols:   protocols, TLSClientConfig: settings, TLSHandshakeTimeout: handshakeTimeout,
		HTTP2:           &http.HTTP2Config{SendPingTimeout: connPingAfter, PingTimeout: connPingTimeout},
		IdleConnTimeout: connIdleTimeout, DisableCompression: true,
	}
	conn, err := transport.NewClientConn(ctx, to.scheme, to.address)
	if err != nil {
		_ = socket.Close()
		return nil, asClosed(err)
	}
	return conn, nil
}

// asClosed marks the error of a connection that has ended as [errConnClosed], unless another
// connection would fail in the same way.
func asClosed(err error) error {
	timeout, ok := errors.AsType[net.Error](err)
	if isCertificateError(err) || (ok && timeout.Timeout()) {
		return err
	}
	return fmt.Errorf("%w: %w", errConnClosed, err)
}

// connect starts attempts until the first one succeeds or is refused.
//
// The system of a congested node may drop a SYN, and TCP repeats it only after a second. With a
// distant node, the first attempt wins. The others end before TCP's handshake does, so the node
// does not see them.
func (d dialer) connect(ctx context.Context, address string,
	pause time.Duration) (net.Conn, error) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithTimeoutCause(ctx, dialTimeout, errDialTimeout)
	defer cancel()

	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	attempt := func(timeout time.Duration) {
		attemptCtx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		conn, err := d.dial(attemptCtx, "tcp", address)
		if failure, ok := errors.AsType[net.Error](err); ok && failure.Timeout() {
			return
		}
		select {
		case results <- result{conn, err}:
		case <-ctx.Done():
			if err == nil {
				_ = conn.Close()
			}
		}
	}
	attempts.Go(func() { attempt(dialTimeout) })
	for {
		select {
		case r := <-results:
			return r.conn, r.err
		case <-time.After(withJitter(max(pause, pollInterval))):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		// A timer's goroutine skips the queue, in which an attempt that has succeeded may wait.
		runtime.Gosched()
		select {
		case r := <-results:
			return r.conn, r.err
		default:
			attempts.Go(func() { attempt(attemptTimeout) })
		}
	}
}
