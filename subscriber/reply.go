package subscriber

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"syscall"
)

// secure adds TLS, if configured, and the check of replies to a socket. addr is the server's
// address; see [splitAddress].
func (c Config) secure(ctx context.Context, socket net.Conn, addr string) (net.Conn, error) {
	checked := &replyConn{Conn: socket, replies: replyCheck{limit: int64(c.QueueBytes)}}
	if c.TLS == nil {
		if raw, ok := socket.(syscall.Conn); ok {
			return &rawReplyConn{checked, raw}, nil
		}
		return checked, nil
	}
	conf := c.TLS.Clone()
	if conf.ServerName == "" {
		_, conf.ServerName = splitAddress(addr)
	}
	if verify := conf.VerifyConnection; verify != nil {
		conf.VerifyConnection = func(s tls.ConnectionState) error {
			s.ServerName = conf.ServerName // crypto/tls leaves out an IP address
			return verify(s)
		}
	}
	encrypted := tls.Client(socket, conf)
	if err := encrypted.HandshakeContext(ctx); err != nil {
		_ = socket.Close()
		return nil, err
	}
	checked.Conn = encrypted
	return checked, nil
}

// replyConn checks the replies of a Redis server before go-redis parses them, and closes the
// connection after an impossible one. go-redis allocates an array of any announced length, and a
// process cannot recover when it is out of memory.
type replyConn struct {
	net.Conn

	replies replyCheck
}

// rawReplyConn lets go-redis ask the socket whether the server has closed it.
type rawReplyConn struct {
	*replyConn
	syscall.Conn
}

var _ syscall.Conn = (*rawReplyConn)(nil)

func (c *replyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if invalid := c.replies.check(p[:n]); invalid != nil {
		_ = c.Close()
		return 0, invalid
	}
	return n, err
}

const (
	// elementBytes is the size that counts for an element of an array. go-redis needs 16 bytes before
	// the element arrives.
	elementBytes = 64
	// maxLineBytes limits a line, such as an error.
	maxLineBytes = 64 << 10
)

var (
	errLargeReply   = errors.New("the server announced a reply beyond the limit")
	errLongLine     = errors.New("the server sent a line without an end")
	errInvalidReply = errors.New("the server does not speak the Redis protocol")
)

// replyCheck follows a stream of RESP2 replies. It looks at each line and skips the bytes of
// strings, so its cost does not depend on their size.
type replyCheck struct {
	limit   int64 // of a whole reply
	used    int64 // by the current reply
	missing int64 // values of the current reply that have not begun
	body    int64 // bytes of the current string that have not arrived, with its line end

	// These describe the current line.
	kind     byte // its first byte; 0 before it
	last     byte
	size     int // without the first byte
	length   int64
	negative bool
}

// check checks the next bytes of the stream. After an error, the stream is unusable.
func (c *replyCheck) check(data []byte) error {
	for len(data) > 0 {
		if n := min(c.body, int64(len(data))); n > 0 {
			data, c.body = data[n:], c.body-n
			continue
		}
		if err := c.next(data[0]); err != nil {
			return err
		}
		data = data[1:]
	}
	return nil
}

// next checks the next byte of a line.
func (c *replyCheck) next(b byte) error {
	if c.kind == 0 {
		return c.beginLine(b)
	}
	last := c.last
	c.last = b
	c.size++
	counts := c.kind == '$' || c.kind == '*'
	switch {
	case b == '\n' && last == '\r':
		return c.endLine(counts)
	case b == '\n', counts && last == '\r':
		return errInvalidReply
	case c.size > maxLineBytes:
		return errLongLine
	case !counts, b == '\r':
	case b == '-' && c.size == 1:
		c.negative = true
	case b < '0' || b > '9':
		return errInvalidReply
	default:
		if c.length = 10*c.length + int64(b-'0'); c.length > c.limit {
			return fmt.Errorf("%w of %d bytes", errLargeReply, c.limit)
		}
	}
	return nil
}

func (c *replyCheck) beginLine(b byte) error {
	switch b {
	case '+', '-', ':', '$', '*':
	default: // also the types of RESP3, which no connection asks for
		return fmt.Errorf("%w: a reply begins with %q", errInvalidReply, b)
	}
	if c.missing == 0 {
		c.missing, c.used = 1, 0
	}
	c.missing--
	c.kind, c.last, c.size, c.length, c.negative = b, b, 0, 0, false
	return nil
}

// endLine applies the length of a string or an array. The length -1 stands for null.
func (c *replyCheck) endLine(counts bool) error {
	kind := c.kind
	c.kind = 0
	switch {
	case !counts:
		return nil
	case c.size < len("0\r\n"), c.negative && c.length != 1:
		return errInvalidReply
	case c.negative:
		return nil
	case kind == '*':
		c.missing += c.length
		c.used += c.length * elementBytes
	default:
		c.body = c.length + int64(len("\r\n"))
		c.used += c.length
	}
	if c.used > c.limit {
		return fmt.Errorf("%w of %d bytes", errLargeReply, c.limit)
	}
	return nil
}
