package resp

import (
	"cmp"
	"context"
	"errors"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"github.com/tenantry/tenantry/rpc/server"
)

const (
	// smallBytes is the size of the buffer in which an encrypted connection waits for a command. It
	// is a prime, so that equal commands rarely end with it.
	smallBytes = 509
	// maxFollowing bounds the commands that are searched for more reads.
	maxFollowing = 2000
	// slowAnswer is the time after which many commands may wait behind an answer.
	slowAnswer = 5 * time.Millisecond
)

// conn receives the commands of a client, and passes each to the part that answers it. Only its
// goroutine uses the parts, except for output.push, input.end, and the tracked entries.
type conn struct {
	server    *Server
	socket    *server.Conn
	in        input
	w         writer
	caller    caller
	handshake handshake
	reads     reader
	near      nearCache
	tx        transaction
	streak    streak

	busy bool          // answers commands; they have replies that are not sent
	lap  time.Duration // the end of the last command, since the start of the server
}

func newConn(s *Server, socket *server.Conn) *conn {
	c := &conn{server: s, socket: socket, in: input{from: socket, pool: &s.buffers}}
	w, who, near := &c.w, &c.caller, &c.near
	c.w.out = output{to: socket, all: &s.pushes, overflow: func() {
		socket.Report(LimitPushes)
		_ = socket.Close()
	}}
	c.caller = caller{requests: s.Requests, revoked: c.in.end, base: context.Background()}
	c.handshake = handshake{
		w: w, caller: who, near: near, socket: socket, id: s.lastID.Add(1), connected: time.Now(),
	}
	c.reads = reader{server: s, caller: who, w: w, near: near, following: c.following}
	c.near = nearCache{tracker: s.tracker, caller: who, w: w}
	c.tx = transaction{w: w, reads: &c.reads, near: near, memory: &s.buffers.large, socket: socket}
	return c
}

// run answers commands until the connection ends.
func (c *conn) run() {
	defer func() {
		c.tx.end()     // a panic may have ended EXEC
		_ = c.finish() // fails if the client is gone
		c.forget()
		c.in.release()
	}()
	if raw := c.socket.Raw(); raw != nil && c.server.tls == nil {
		c.serveSocket(raw)
	} else {
		c.serveStream()
	}
}

// serveSocket reads only when something has arrived, so that a silent client needs no buffer. It
// sends the replies when nothing more has arrived, so that a busy client gets many at once.
func (c *conn) serveSocket(raw syscall.RawConn) {
	var err error
	var n, size int                           // of the last read
	receive := func(fd uintptr) (done bool) { // Close waits for it, so it must not block
		read := func(p []byte) (_ int, err error) {
			size = len(p)
			n, err = syscall.Read(int(fd), p)
			return n, err
		}
		if err = c.in.receive(read, c.caller.isKnown); c.busy || !errors.Is(err, syscall.EAGAIN) {
			return true
		}
		c.in.rest()
		return false
	}
	for err == nil && raw.Read(receive) == nil {
		if errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EINTR) {
			err = c.finish()
		} else {
			err = c.answer(cmp.Or(err, c.socket.AwaitTurn(n, size)))
		}
	}
}

// serveStream serves an encrypted connection. It waits with a small buffer.
func (c *conn) serveStream() {
	small := make([]byte, smallBytes)
	for {
		read, cut := c.in.from.Read, false
		if c.in.buffers == nil {
			n, _ := c.in.from.Read(small) // without a byte, the connection has ended
			read = func(p []byte) (int, error) { return copy(p, small[:n]), nil }
			cut = n == len(small) && small[n-1] != '\n'
		}
		err := c.in.receive(read, c.caller.isKnown)
		if !cut { // otherwise the rest of a pipeline comes first, so that its reads run together
			err = c.answer(err)
		}
		if err != nil || c.finish() != nil {
			return
		}
		// A read returns one TLS record. Each would otherwise wait for a proof of its own.
		for !cut && c.wasSlow() {
			c.in.gather()
			if c.answer(nil) != nil || c.finish() != nil {
				return
			}
		}
	}
}

// wasSlow reports whether the reads of the last input took long.
func (c *conn) wasSlow() bool {
	return c.server.started.Add(c.lap).Sub(c.reads.arrival) >= slowAnswer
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
		c.busy, c.w.buffer = true, c.in.output
		c.socket.Begin()
		c.w.out.enter(answering)
	}
	c.lap = time.Since(c.server.started)
	c.reads.arrival = c.server.started.Add(c.lap)
	var args [][]byte
	commands := 0
	c.w.isFlood = false
	for ; err == nil && c.w.err == nil; commands++ {
		if args, err = c.in.next(); args == nil {
			break
		}
		if c.extendStreak(args) {
			continue
		}
		c.endStreak()
		c.w.begin()
		c.execute(args)
		c.w.end()
	}
	c.endStreak()
	if err != nil {
		c.w.failure(err.Error())
		return err
	}
	if c.w.isFlood && commands == 1 { // a pipeline may have commands of other tenants
		time.Sleep(c.socket.CountFlood()) //nolint:forbidigo // a second at most
	}
	c.reads.forget() // a later command needs a later read
	c.reads.current = read{}
	if c.w.out.holdsPushes() || len(c.w.rooms) > 0 {
		c.w.flush(answering) // a client may never pause
	}
	if c.socket.MustLeave() && !c.tx.open {
		return errQuit
	}
	return c.w.err
}

// finish sends the replies, and returns the buffers.
func (c *conn) finish() error {
	if c.busy {
		c.w.flush(idle)
		c.in.output, c.w.buffer, c.busy = c.w.buffer, nil, false
		c.socket.End()
	}
	c.in.rest()
	return c.w.err
}

// execute answers a command, or queues it after MULTI.
func (c *conn) execute(args [][]byte) {
	cmd, err := c.server.resolve(args)
	if err == nil && cmd.flags&open == 0 {
		err = c.caller.check()
	}
	if err == nil && c.tx.open && cmd.flags&immediate == 0 {
		err = c.tx.enqueue(args)
	} else if err == nil {
		c.call(cmd, args)
	}
	if err != nil {
		c.refuse(cmd, args, err)
	}
	if c.near.caching && !c.tx.open && !c.w.nested && (cmd == nil || !is(args[0], "CLIENT")) {
		c.near.caching = false
	}
	if c.w.isFull() {
		c.w.flush(answering)
	}
}

// call runs a command, and counts it if it reads.
func (c *conn) call(cmd *command, args [][]byte) {
	if cmd.flags&barrier != 0 {
		c.reads.forget()
	}
	var err error
	if cmd.parse != nil {
		err = c.reads.answer(cmd, args)
	} else if err = cmd.run(c, args); err == nil && cmd.flags&saysOK != 0 {
		c.w.ok()
	}
	var code connect.Code
	if err != nil {
		code = c.w.fail(c.server.Requests, err)
		if cmd.method != nil {
			c.near.abandon(cmd.keysOf(args))
		}
	}
	if cmd.method != nil {
		cmd.method.Count(code, c.nextLap())
	}
}

// nextLap returns the time since the end of the last command.
func (c *conn) nextLap() time.Duration {
	last := c.lap
	c.lap = time.Since(c.server.started) // reads one clock; time.Now reads two
	return c.lap - last
}

// refuse replies to a command that does not run, and may be unknown. That spoils a transaction.
func (c *conn) refuse(cmd *command, args [][]byte, err error) {
	c.tx.spoiled = c.tx.open
	if cmd != nil && cmd.name == "exec" {
		c.tx.end()
		if errors.As(err, new(redisError)) {
			err = errorf("EXECABORT Transaction discarded because of: %s", err.Error()[len("ERR "):])
		}
	}
	if code := c.w.fail(c.server.Requests, err); cmd != nil && cmd.method != nil {
		cmd.method.Count(code, 0)
	}
	if cmd == nil && len(args) > 1 {
		if _, err := parseKey(args[1]); err == nil { // a read that only Redis has, such as HGET
			c.near.abandon(args[1:2])
		}
	}
}

// following yields the commands behind the current one, as far as they have arrived.
func (c *conn) following(yield func(args [][]byte) bool) {
	for _, args := range c.tx.queue {
		if !yield(args) {
			return
		}
	}
	var p parser
	var args [][]byte
	rest := c.in.data[c.in.done:]
	for range maxFollowing {
		var size int
		if args, size, _ = p.next(rest, args); size == 0 || len(args) > 0 && !yield(args) {
			return
		}
		rest = rest[size:]
	}
}

// forget forgets everything about the client.
func (c *conn) forget() {
	c.caller.forget()
	c.reads.forget()
	c.near.end()
	c.tx.end()
	c.handshake.name, c.handshake.library, c.handshake.libVersion = "", "", ""
	c.w.resp3, c.w.off, c.w.muted = false, false, c.w.muted && !c.w.off
}

func (c *conn) reset([][]byte) error {
	c.forget()
	c.w.simple("RESET")
	return nil
}

func (c *conn) exec([][]byte) error { return c.tx.exec(c.execute) }

func (c *conn) quit([][]byte) error {
	c.w.err = errQuit
	return nil
}
