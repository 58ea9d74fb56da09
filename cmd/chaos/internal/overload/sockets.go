package overload

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// errNoSocket means that the callers have too many connections. It is no fault of a node.
var errNoSocket = errors.New("the load generator has no socket left")

// sockets bounds the connections of all callers, so that the testbed always has files.
type sockets struct {
	limit int64
	open  atomic.Int64
}

// reserve sets the limit, and makes room in the table of files. Each time that Linux grows that
// table, all threads that open a file wait, on a busy machine for hundreds of milliseconds.
func (s *sockets) reserve() error {
	const most = 20_000 // Linux has 28,232 local ports for one address
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return err
	}
	s.limit = int64(min(most, files.Cur/10*9))
	last, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(syscall.Stderr),
		syscall.F_DUPFD_CLOEXEC, uintptr(s.limit))
	if errno != 0 {
		return errno
	}
	return syscall.Close(int(last))
}

// dialFunc returns a connection to an address.
type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// dialer returns a function that connects and shakes hands within a timeout. Nil means plaintext.
func (s *sockets) dialer(config *tls.Config, timeout time.Duration) dialFunc {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		conn, err := s.dial(ctx, address)
		if err != nil || config == nil {
			return conn, err
		}
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			_ = conn.Close()
			return nil, err
		}
		return secure, nil
	}
}

func (s *sockets) dial(ctx context.Context, address string) (net.Conn, error) {
	release := func() { s.open.Add(-1) }
	if s.open.Add(1) > s.limit {
		release()
		return nil, errNoSocket
	}
	dialer := net.Dialer{KeepAlive: -1} // saves system calls
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		release()
		return nil, err
	}
	return &socket{Conn: conn, release: sync.OnceFunc(release)}, nil
}

// socket is a counted connection.
type socket struct {
	net.Conn

	release func()
}

// Close implements [net.Conn].
func (s *socket) Close() error {
	s.release()
	return s.Conn.Close()
}
