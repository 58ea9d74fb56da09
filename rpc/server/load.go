package server

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/tenantry/tenantry/rpc/server/internal/shed"
)

var errCongested = errors.New("the server lacks CPU time")

// ShedLoad makes the server keep its pace when callers send more than it has CPU time for. It then
// serves some connections promptly, and lets the others wait or closes them. It refuses new ones,
// unless isUrgent accepts their first bytes, which anybody can forge.
//
// It needs a [net.TCPListener]. Call it before Run, and before [ConnServer.ShareLimits]. Default:
// all work waits in order of arrival.
func (s *Server) ShedLoad(isUrgent func(first []byte) bool) {
	if _, ok := s.listener.Listener.(*net.TCPListener); ok {
		s.listener.congestion = shed.New(isUrgent)
		s.listener.addDoor()
	}
}

func (a *connLimiter) addDoor() {
	a.Listener = a.congestion.Guard(a.Listener, func(from net.Addr) {
		a.refused(LimitCPU, func() string { return hostOf(from) })
	})
}

// IsCongested reports whether callers have waited long for CPU time within the last second, or have
// been refused for lack of it.
func (s *Server) IsCongested() bool { return s.listener.congestion.Lasts() }

// Trust exempts the connection of a call from [Server.ShedLoad], and from the limit on canceled
// calls. Outside of a [Server], it does nothing.
func Trust(ctx context.Context) {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		c.turn.Trust()
	}
}

// CountFlood tells the server that a call was refused because its client keeps exceeding a limit.
// It returns how long to hold the refusal back: 0 without a congestion, and outside of a [Server].
func CountFlood(ctx context.Context) time.Duration {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		return c.turn.Congestion.CountFlood()
	}
	return 0
}

// CountFlood is like the function [CountFlood].
func (c *Conn) CountFlood() time.Duration { return c.turn.Congestion.CountFlood() }

// AwaitTurn must follow each read from [Conn.Raw] of n bytes into a buffer of that size. It waits
// while the process lacks CPU time. After an error, the connection is closed.
func (c *Conn) AwaitTurn(n, size int) error { return c.awaitTurn(n, size) }

func (c *conn) awaitTurn(n, size int) error {
	if c.turn.After(n, size) {
		return nil
	}
	_ = c.Close()
	c.report(LimitCPU)
	return errCongested
}

func (c *conn) readInTurn(p []byte) (int, error) {
	c.turn.Before()
	n, err := c.Conn.Read(p)
	if refusal := c.awaitTurn(n, len(p)); refusal != nil {
		return 0, refusal
	}
	return n, err
}
