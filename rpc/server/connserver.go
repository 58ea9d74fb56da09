package server

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// ConnServer serves the connections of a listener with a function, for protocols other than HTTP.
// It bounds the connections like a [Server].
type ConnServer struct {
	listener *connLimiter
	serve    func(context.Context, *Conn)
	open     atomic.Int64
}

// NewConnServer returns a server that calls serve in a goroutine for each connection, and closes
// the connection afterward. The context ends when the server begins to stop. Then serve should
// finish what it does and return within 10 s. [ConnServer.Run] starts the server.
func NewConnServer(l net.Listener, serve func(context.Context, *Conn)) *ConnServer {
	return &ConnServer{listener: newConnLimiter(l), serve: serve}
}

// ShareLimits makes the connections count toward the limit of another server, so that either port
// can use what the other one does not need. Both shed load together, and refusals go to the
// observer of that server. Call it before Run.
func (s *ConnServer) ShareLimits(with *Server) {
	s.listener.connSet = with.listener.connSet
	s.listener.addDoor()
}

// Scale returns the part of a limit that applies now; see [Server.ScaleLimits].
func (s *ConnServer) Scale(limit int64) int64 { return s.listener.scale(limit) }

// acceptPause is the time until the next attempt after the system has refused a connection.
const acceptPause = 50 * time.Millisecond

// Run serves until ctx ends. Then it accepts no more connections, gives the others 10 s to finish,
// and closes them. It returns an error only if the listener failed.
func (s *ConnServer) Run(ctx context.Context) error {
	serving, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		<-serving.Done()
		_ = s.listener.Close() // wakes accept before it frees the port, so Run waits for it
	})
	err := s.accept(serving, &running)
	stop()
	defer time.AfterFunc(stopTimeout, s.closeAll).Stop()
	running.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// accept serves connections until the listener is closed.
func (s *ConnServer) accept(ctx context.Context, conns *sync.WaitGroup) error {
	for {
		c, err := s.listener.accept()
		switch {
		case err == nil:
			conns.Go(func() {
				s.open.Add(1)
				defer s.open.Add(-1)
				defer func() { _ = c.Close() }()
				s.serve(ctx, &Conn{c})
			})
		case errors.Is(err, net.ErrClosed):
			return err
		default: // such as too many open files
			select {
			case <-time.After(acceptPause):
			case <-ctx.Done():
			}
		}
	}
}

func (s *ConnServer) closeAll() {
	s.listener.mu.Lock()
	defer s.listener.mu.Unlock()
	for c := range s.listener.open {
		if c.limiter == s.listener {
			_ = c.Conn.Close()
		}
	}
}

// Connections returns the number of open connections.
func (s *ConnServer) Connections() int { return int(s.open.Load()) }

// Conn is a connection of a [ConnServer]. A write fails if the client does not read 64 KiB within
// 30 s. Writes must not overlap.
type Conn struct{ *conn }

// Begin marks the connection as busy, until End. At the limit of connections, idle ones are closed
// first.
func (c *Conn) Begin() { c.calls.Add(1) }

// End marks the connection as idle.
func (c *Conn) End() {
	c.calls.Add(-1)
	c.markWaiting(time.Now().Add(activeBonus))
}

// Report reports that the client has reached a limit.
func (c *Conn) Report(limit Limit) { c.report(limit) }

// Raw returns the socket, or nil if the connection has none.
func (c *Conn) Raw() syscall.RawConn {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}

// CloseWrite tells the client that nothing follows. The client can still send.
//
// net/http calls it too, after an error such as too large a header. Without it, a client that reads
// the response to its end gets a reset.
func (c *conn) CloseWrite() error {
	if socket, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return socket.CloseWrite()
	}
	return errors.ErrUnsupported
}
