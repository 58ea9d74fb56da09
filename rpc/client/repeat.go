package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

const (
	// repeatAfter is the silence on a used connection after which a request is repeated.
	// A near deadline shortens it, down to minRepeatAfter.
	repeatAfter, minRepeatAfter = time.Second, 100 * time.Millisecond
	// After a late answer, silence means little. For slowTime, repeats wait slowFactor times as long.
	slowTime, slowFactor = 5 * time.Second, 3
	maxRepeats           = 32 // at the same time
)

// repeater sends requests without side effects. An idle connection may have died without a reset,
// for example while this process was frozen. So if a used connection fails or stays silent, the
// repeater also asks on a new one. The first request goes on, because the node may only be slow.
type repeater struct {
	places    chan struct{} // one for each open repeat
	overloads *overloads
	slow      moment // the last late answer
	// dead is the last connection that lost to a new one. With HTTP/2, the transport may go on using
	// it until a ping fails, so its requests are repeated at once.
	dead atomic.Pointer[net.Conn]
}

// roundTrip returns the earlier response, or the error of the first request. The caller must end
// the context of req after the call.
func (r *repeater) roundTrip(t *http.Transport, at *address,
	req *http.Request) (*http.Response, error) {
	// Connect has one reader for all bodies, and frees the message when the call ends.
	message := make([]byte, req.ContentLength)
	if _, err := io.ReadFull(req.Body, message); err != nil {
		return nil, err
	}
	var (
		timer     *time.Timer
		reused    atomic.Pointer[net.Conn] // nil if the first request has a new connection
		hasOwn    atomic.Bool              // the first request has finished a TLS handshake
		answered  atomic.Bool
		hasFailed atomic.Bool // the first request
		began     = time.Now()
	)
	trace := &httptrace.ClientTrace{
		TLSHandshakeDone: func(tls.ConnectionState, error) { hasOwn.Store(true) },
		GotConn: func(c httptrace.GotConnInfo) {
			// HTTP/2 calls a connection new at its first use, even if an earlier request dialed it.
			if c.Reused || req.URL.Scheme == "https" && !hasOwn.Load() {
				reused.Store(&c.Conn)
			}
			if dead := r.dead.Load(); dead != nil && *dead == c.Conn && timer.Stop() {
				timer.Reset(0)
			}
		},
	}
	first, stopFirst := withBody(httptrace.WithClientTrace(req.Context(), trace), req, message)
	second, stopSecond := withBody(req.Context(), req, message)

	// Whichever request sets answered stops the other one.
	repeated := make(chan *http.Response, 1) // closed if the repeat has not won
	repeat := func() {
		defer close(repeated)
		if reused.Load() == nil {
			return
		}
		res, err := r.onNewConnection(t, at, second, func() bool {
			return !hasFailed.Load() && at.answered.isWithin(time.Since(began))
		})
		if err != nil {
			return
		}
		if answered.Swap(true) {
			_ = res.Body.Close()
			return
		}
		stopFirst()
		repeated <- res
	}
	timer = time.AfterFunc(r.patience(req.Context()), repeat)
	res, err := at.pacer.roundTrip(t, first)
	hasFailed.Store(err != nil)
	isLate := !timer.Stop()
	switch {
	case err == nil && !answered.Swap(true):
		stopSecond()
		if isLate {
			r.slow.note()
			r.dead.Store(nil)
		}
		return res, nil
	case err == nil:
		_ = res.Body.Close()
	case !isLate:
		repeat()
	}
	res, ok := <-repeated
	if !ok {
		return nil, err
	}
	if !at.isOverloaded() { // or the connection was only slow
		r.dead.Store(reused.Load())
		t.CloseIdleConnections() // they have probably died too
	}
	return res, nil
}

// patience returns the time before a repeat or a hedge. It leaves most of the call's time for the
// answer.
func (r *repeater) patience(ctx context.Context) time.Duration {
	patience := repeatAfter
	if deadline, ok := ctx.Deadline(); ok {
		patience = max(minRepeatAfter, min(patience, time.Until(deadline)/(slowFactor+1)))
	}
	if r.slow.isWithin(slowTime) {
		patience *= slowFactor
	}
	return patience
}

// onNewConnection sends a repeat. IsQueued reports whether the node answers others meanwhile.
func (r *repeater) onNewConnection(t *http.Transport, at *address, req *http.Request,
	isQueued func() bool) (*http.Response, error) {
	select {
	case r.places <- struct{}{}:
		defer func() { <-r.places }()
	case <-req.Context().Done():
		return nil, req.Context().Err()
	}
	isOverloaded := at.isOverloaded() || r.slow.isWithin(overloadTime)
	if isOverloaded && (isQueued() || !r.overloads.spend()) {
		return nil, errNoRetry()
	}
	t = t.Clone()
	t.DisableKeepAlives = true
	// It needs no place, because the first request has one.
	return at.pacer.newTicket(req).send(t, req, time.Now())
}

// withBody returns a copy of a request that can end alone.
func withBody(ctx context.Context, req *http.Request,
	message []byte) (*http.Request, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	req = req.WithContext(ctx)
	req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(message)), nil }
	req.Body, _ = req.GetBody()
	return req, cancel
}
