package shed

import (
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"
)

const (
	// congestionMemory is how long a congestion lasts after its last sign.
	congestionMemory = time.Second
	// maxFloodDelay is the longest time for which a refusal keeps a connection of a flood busy, at no
	// cost. The flood opens more connections, but few of those get in.
	maxFloodDelay = time.Second
)

// Congestion holds the shared state of a process's listeners and connections. A nil Congestion
// sheds nothing.
type Congestion struct {
	turns    *turns
	isUrgent func(first []byte) bool
	started  time.Time
	end      atomic.Int64 // nanoseconds after started
	floods   atomic.Int64
}

// New returns a Congestion that has not begun. IsUrgent gets the first bytes of a connection that
// would be refused, and reports whether it gets in anyway.
func New(isUrgent func(first []byte) bool) *Congestion {
	return &Congestion{turns: newTurns(), isUrgent: isUrgent, started: time.Now()}
}

// Lasts reports whether callers have lately waited long, or have been refused.
func (c *Congestion) Lasts() bool {
	return c != nil && int64(time.Since(c.started)) < c.end.Load()
}

// note records a sign of congestion.
func (c *Congestion) note() { c.end.Store(int64(time.Since(c.started) + congestionMemory)) }

// Guard returns a listener with a door, if l is a TCP listener. Refused gets the connections that
// the door closes. It does not learn of those that the system refuses.
func (c *Congestion) Guard(l net.Listener, refused func(net.Addr)) net.Listener {
	tcp, ok := l.(*net.TCPListener)
	if !ok || c == nil {
		return l
	}
	return &door{
		TCPListener: tcp, congestion: c, refused: refused, batch: doorBatch * c.turns.processors,
	}
}

// CountFlood counts a call that was refused because its client keeps exceeding a limit. It returns
// how long to hold the refusal back, which is 0 unless the congestion lasts.
func (c *Congestion) CountFlood() time.Duration {
	if !c.Lasts() {
		return 0
	}
	c.floods.Add(1)
	return maxFloodDelay/2 + rand.N(maxFloodDelay/2) // or all of a flood would return at once
}
