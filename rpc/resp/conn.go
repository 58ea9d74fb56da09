package resp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/internal/request"
	"github.com/tenantry/tenantry/rpc/server"
)

const (
	// flushBytes is the size at which replies are sent before the last command has been answered.
	flushBytes = 32 << 10
	// smallBytes is the size of the buffer in which an encrypted connection waits for a command.
	smallBytes = 512
)

// conn is a connection. Only its goroutine uses it, except for out.push and in.end.
type conn struct {
	*Server
	client
	replies // to the commands that have arrived

	id     int64
	socket *server.Conn
	in     input
	out    output

	base context.Context //nolint:containedctx // of the connection, without a caller
	// caller is base with the caller, or nil: nobody has asked who it is. Forget ends it.
	caller context.Context //nolint:containedctx // of the connection
	forget context.CancelFunc

	busy  bool         // answers commands; they have replies that are not sent
	lap   time.Time    // the end of the last command
	code  connect.Code // of the command in progress; 0: success
	reads readAhead
	near  nearCache
}

// run answers commands until the connection ends.
func (c *conn) run() {
	defer func() {
		c.reset()
		c.reads.clear()
		_ = c.finish() // fails if the client is gone
		c.in.release()
	}()
	if raw := c.socket.Raw(); raw != nil && c.tls == nil {
		c.serveSocket(raw)
	} else {
		c.serveStream()
	}
}

// serveSocket reads only when something has arrived, so that a silent client needs no buffer. It
// sends the replies when nothing more has arrived, so that a busy client gets many at once.
func (c *conn) serveSocket(raw syscall.RawConn) {
	var err error
	receive := func(fd uintptr) (done bool) { // Close waits for it, so it must not block
		read := func(p []byte) (int, error) { return syscall.Read(int(fd), p) }
		if err = c.in.receive(read, c.isKnown); c.busy || !errors.Is(err, syscall.EAGAIN) {
			return true
		}
		c.in.rest()
		return false
	}
	for err == nil && raw.Read(receive) == nil {
		if errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EINTR) {
			err = c.finish()
		} else {
			err = c.answer(err)
		}
	}
}

// serveStream serves an encrypted connection. It waits with a small buffer.
func (c *conn) serveStream() {
	small := make([]byte, smallBytes)
	for {
		read := c.in.from.Read
		if c.in.buffers == nil {
			n, _ := c.in.from.Read(small) // without a byte, the connection has ended
			read = func(p []byte) (int, error) { return copy(p, small[:n]), nil }
		}
		if c.answer(c.in.receive(read, c.isKnown)) != nil || c.finish() != nil {
			return
		}
	}
}

// errQuit ends a connection in order.
var errQuit = errors.New("the client quits")

// answer answers the commands that have arrived. It takes the result of [input.receive]. After an
// error, the connection ends.
func (c *conn) answer(err error) error {
	if errors.Is(err, errLargeInput) {
		c.socket.Report(LimitCommands)
	} else if err != nil {
		return err
	}
	if !c.busy {
		c.busy, c.buffer = true, c.in.output
		c.socket.Begin()
		c.out.enter(answering)
	}
	c.lap = time.Now()
	var args [][]byte
	for err == nil {
		if args, err = c.in.next(); args == nil {
			break
		}
		if err = c.execute(args); err != nil {
			return err
		}
	}
	if err != nil {
		c.failure(err.Error())
	}
	c.reads.clear() // what arrives later needs a later read
	if err == nil && (c.out.holdsPushes() || len(c.reads.reserved) > 0) {
		return c.flush() // a client may never pause
	}
	return err
}

// finish sends the replies, and returns the buffers.
func (c *conn) finish() error {
	if !c.busy {
		c.in.rest()
		return nil
	}
	err := c.out.finish(c.buffer, idle)
	c.reads.release()
	c.in.output, c.buffer, c.busy = c.buffer[:0], nil, false
	c.in.rest()
	c.socket.End()
	return err
}

// flush sends the replies so far, and the pushes that follow them. Call it between two commands.
func (c *conn) flush() error {
	defer c.reads.release()
	if c.executing {
		return c.flushPart()
	}
	defer c.emptyBuffer()
	return c.out.finish(c.buffer, answering)
}

// flushPart sends the replies so far, while a command runs.
func (c *conn) flushPart() error {
	defer c.emptyBuffer()
	return c.out.write(c.buffer)
}

func (c *conn) emptyBuffer() {
	if c.buffer, c.replyAt = c.buffer[:0], -1; cap(c.buffer) > 2*flushBytes {
		c.buffer = nil
	}
}

// flushWhole sends the replies that are complete. It reports whether nothing else has been sent, so
// that a push may follow.
func (c *conn) flushWhole() bool {
	switch {
	case !c.executing:
		_ = c.flushPart() // if it fails, the next one fails too
		return true
	case c.replyAt < 0:
		return false
	}
	_ = c.out.write(c.buffer[:c.replyAt])
	c.buffer, c.replyAt = append(c.buffer[:0], c.buffer[c.replyAt:]...), 0
	return true
}

// commandTimeout bounds a command. The commands behind it wait.
const commandTimeout = 10 * time.Second

// wait calls f, which may take long. It does not delay earlier replies and pushes. A panic becomes
// an error.
func (c *conn) wait(f func(context.Context) error) (err error) {
	defer request.Recover(func(panicked error) { err = panicked })
	if c.flushWhole() {
		c.out.enter(waiting)
		defer c.out.enter(answering)
	}
	ctx, cancel := context.WithTimeout(c.caller, commandTimeout)
	defer cancel()
	return f(ctx)
}

// isKnown reports whether the client has authenticated, if it needs to.
func (c *conn) isKnown() bool { return c.caller != nil || c.identify("") == nil }

// identify finds the caller by a token. Without a token, a client certificate can identify it. The
// connection ends soon after the caller has lost a permission.
func (c *conn) identify(token string) error {
	header := http.Header{}
	if token != "" {
		header["Authorization"] = []string{"Bearer " + token}
	}
	ctx, cancel := context.WithCancel(c.base)
	ctx, err := c.Requests.Identify(ctx, header)
	if err != nil {
		cancel()
		return err
	}
	if c.forget != nil {
		c.forget()
		c.changeCaller(ctx)
	}
	c.caller, c.forget = ctx, cancel
	c.Requests.Recheck(ctx, header, c.in.end)
	return nil
}

// changeCaller drops what the last caller has read and followed, unless the next one may read the
// same tenants.
func (c *conn) changeCaller(next context.Context) {
	c.reads.clear()
	caller := request.CallerFromContext(next)
	if c.tracking.on && !caller.Equal(request.CallerFromContext(c.caller)) {
		c.tracker.restrict(c, caller.Tenants.Contains)
	}
}

// reset forgets everything about the client.
func (c *conn) reset() {
	if c.forget != nil {
		c.forget()
	}
	c.tracker.forget(c)
	c.endTransaction()
	c.caller, c.forget = nil, nil
	c.client = client{connected: c.connected}
	c.resp3 = false
}

// fail replies with an error.
func (c *conn) fail(err error) {
	e := c.Requests.ToError(err)
	c.code = e.Code
	if e.Code == connect.CodeUnauthenticated {
		c.failure("NOAUTH Authentication required.")
		return
	}
	c.failure(describe(e.Code, e.Reason, e.Message, e.Retry))
}

// describe returns the text of an error. Its first word tells clients what to do.
func describe(code connect.Code, reason, message string, retry time.Duration) string {
	word := "ERR"
	switch {
	case code == connect.CodePermissionDenied:
		word = "NOPERM"
	case reason == request.ReasonTenantRate:
		word = "THROTTLED"
	case retry > 0, code == connect.CodeUnavailable, code == connect.CodeDeadlineExceeded:
		word, retry = "TRYAGAIN", cmp.Or(retry, request.DefaultRetry)
	}
	if retry == 0 {
		return word + " " + message
	}
	retry = max(retry.Round(time.Millisecond), time.Millisecond)
	return fmt.Sprintf("%s %s; retry in %v", word, message, retry)
}
