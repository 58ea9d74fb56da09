package client

import (
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// reconnectHeader is how a node asks for a new connection in HTTP/2, so that a load balancer can
	// pick another node.
	reconnectHeader = "Tenantry-Reconnect"
	// reconnectPause is the shortest time between two such connections. A proxy passes the header on
	// for each of its own connections to the nodes, and it may have hundreds.
	reconnectPause = 10 * time.Second
)

// reconnect replaces the connection to one address when a node asks for that.
type reconnect struct {
	isDue     atomic.Bool
	notBefore atomic.Int64 // a [time.Duration] since nodes.started
}

// note looks at the header of a response.
func (r *reconnect) note(h http.Header, now time.Duration) {
	if h.Get(reconnectHeader) == "" || int64(now) < r.notBefore.Load() {
		return
	}
	r.notBefore.Store(int64(now + reconnectPause))
	r.isDue.Store(true)
}

// take reports whether the next call should be the last one that begins on its connection.
func (r *reconnect) take() bool { return r.isDue.CompareAndSwap(true, false) }
