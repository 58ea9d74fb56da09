package server

import (
	"math/rand/v2"
	"net/http"
	"time"
)

// A connection is due to move after minStay plus up to staySpread. Without the spread, callers that
// connected together after a restart would always reconnect together.
const (
	minStay    = 30 * time.Second
	staySpread = 20 * time.Second
)

// reconnectHeader replaces "Connection: close" in HTTP/2. In a response, it asks the caller to use
// a new connection for its next calls. In a request, it says that the caller prefers a GOAWAY.
const reconnectHeader = "Tenantry-Reconnect"

// Moves tells a [Server] when to move its callers. All functions are required, and must return
// soon.
type Moves struct {
	// IsExempt reports whether the caller of a request has no other server to go to.
	IsExempt func(*http.Request) bool
	// IsDraining reports whether the server is about to stop.
	IsDraining func() bool
	// IsCutOff reports whether the server has no answers, although others may have. Nothing would
	// ever end its connections, so the callers of all protocols must leave.
	IsCutOff func() bool
	// IsPaused reports whether a move could harm callers now. It affects neither of those two.
	IsPaused func() bool
}

// MoveCallers makes callers connect again every 30 to 50 s. A TCP balancer picks a server once for
// each connection, so an added server would otherwise get no calls. While the server drains, each
// answer over HTTP/1.1 ends its connection, so that no request crosses the final close.
//
// Only an answer moves a caller, and calls that have begun go on. Call MoveCallers before Run.
// Default: callers stay.
func (s *Server) MoveCallers(m Moves) {
	s.listener.isCutOff = m.IsCutOff
	next := s.http.Handler
	s.http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		moving := &movingWriter{ResponseWriter: w, request: r, moves: &m}
		next.ServeHTTP(moving, r)
		moving.decide() // the handler may have written nothing
	})
}

// movingWriter decides about a move just before the header leaves. A call may begin before a drain,
// and be the last one that its connection gets in.
type movingWriter struct {
	http.ResponseWriter

	request    *http.Request
	moves      *Moves
	hasDecided bool
}

func (w *movingWriter) decide() {
	if w.hasDecided {
		return
	}
	w.hasDecided = true
	switch r := w.request; {
	case w.moves.mustEnd(r):
		w.Header().Set("Connection", "close")
	case w.moves.isDue(r):
		askToReconnect(w.Header(), r)
	}
}

func (w *movingWriter) WriteHeader(status int) {
	w.decide()
	w.ResponseWriter.WriteHeader(status)
}

func (w *movingWriter) Write(p []byte) (int, error) {
	w.decide()
	return w.ResponseWriter.Write(p)
}

// Flush implements [http.Flusher].
func (w *movingWriter) Flush() { _ = w.FlushError() }

// FlushError is what [http.ResponseController] calls.
func (w *movingWriter) FlushError() error {
	w.decide()
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap is for [http.ResponseController].
func (w *movingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// mustEnd reports whether the answer to a request should end its connection, whatever the caller
// prefers.
func (m *Moves) mustEnd(r *http.Request) bool {
	if r.ProtoMajor == 1 {
		return (m.IsDraining() || m.IsCutOff()) && !m.IsExempt(r)
	}
	// A drain sends HTTP/2 no early GOAWAY. Until the balancer notices the drain, callers would come
	// back for the next one, and gRPC repeats a refused call only once.
	return connOf(r.Context()).MustLeave() && !m.IsExempt(r)
}

// cutOffStay keeps a caller that comes back from losing each further call with its connection.
const cutOffStay = 2 * time.Second

// MustLeave reports whether a connection with concurrent calls should end after its next answer;
// see [Moves.IsCutOff].
func (c *conn) MustLeave() bool {
	l := c.limiter
	return l.isCutOff != nil && l.isCutOff() && time.Since(l.started)-c.opened >= cutOffStay
}

// isDue reports whether the answer to a request should move its caller.
func (m *Moves) isDue(r *http.Request) bool {
	// In a congestion, a caller may not get in again. Those who are left out try other servers.
	c := connOf(r.Context())
	return c.renewStay() && !c.turn.Congestion.Lasts() && !m.IsExempt(r) && !m.IsPaused()
}

// askToReconnect sets a header of the response.
//
// In HTTP/2, net/http turns "Connection: close" into a GOAWAY, and refuses the calls that cross it.
// gRPC's libraries repeat those. Other clients and proxies fail them, and a request does not show
// whether a proxy has sent it. So a caller must ask for the GOAWAY.
func askToReconnect(h http.Header, r *http.Request) {
	if r.ProtoMajor == 1 || r.Header.Get(reconnectHeader) == "true" {
		h.Set("Connection", "close")
		return
	}
	h.Set(reconnectHeader, "true")
}

// stayFrom returns the end of a stay. Both times count from the start of the limiter.
func stayFrom(begin time.Duration) int64 {
	return int64(begin + minStay + rand.N(staySpread))
}

// renewStay reports whether the stay of a connection has ended, and then begins another one. So the
// connections that outlast a pause do not move together after it.
func (c *conn) renewStay() bool {
	now := time.Since(c.limiter.started)
	end := c.stayEnd.Load()
	if int64(now) < end {
		return false
	}
	return c.stayEnd.CompareAndSwap(end, stayFrom(now))
}
