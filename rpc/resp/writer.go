package resp

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tenantry/tenantry/rpc/internal/limit"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

const (
	// flushBytes is the size at which replies are sent before the last command has been answered.
	flushBytes = 32 << 10
	// commandTimeout bounds a command. The commands behind it wait. Cold batches of one tenant share
	// its few slots at the origin, so together they may need over ten seconds.
	commandTimeout = 20 * time.Second
)

// writer collects the replies of a connection, and decides when to send them.
type writer struct {
	replies

	out   output
	rooms []*limit.Call // count the values in the replies
	err   error         // ends the connection

	// nested is set during EXEC. Its reply begins at replyAt, which is -1 if a part has been sent.
	nested  bool
	replyAt int
	// After CLIENT REPLY, the client wants no reply to any command, the next one, or this one.
	off, skip, muted bool
}

func (w *writer) isFull() bool { return len(w.buffer) >= flushBytes }

// hold releases a room, which may be nil, after the reply of the current command has been sent.
func (w *writer) hold(room *limit.Call) { w.rooms = append(w.rooms, room) }

func (w *writer) release() {
	for _, room := range w.rooms {
		room.Release()
	}
	w.rooms = nil
}

// pushAhead puts a push before the reply that comes next, or before the reply of EXEC. It does
// nothing if a part of that reply has been sent.
func (w *writer) pushAhead(push []byte) {
	switch {
	case !w.nested:
		w.buffer = append(w.buffer, push...)
	case w.replyAt >= 0:
		w.buffer = slices.Insert(w.buffer, w.replyAt, push...)
		w.replyAt += len(push)
	}
}

// flush sends the replies so far, and the pushes that follow them. Call it between two commands.
func (w *writer) flush(next phase) {
	if w.nested {
		w.flushPart()
	} else {
		w.sent(w.out.finish(w.wanted(len(w.buffer)), next))
	}
	w.release()
}

// flushPart sends the replies so far, while a command runs.
func (w *writer) flushPart() { w.sent(w.out.write(w.wanted(len(w.buffer)))) }

// wanted returns the first n bytes of the replies, unless the client wants none.
func (w *writer) wanted(n int) []byte {
	if w.muted {
		return nil
	}
	return w.buffer[:n]
}

func (w *writer) sent(err error) {
	w.buffer, w.replyAt, w.err = w.buffer[:0], -1, cmp.Or(w.err, err)
	if cap(w.buffer) > 2*flushBytes {
		w.buffer = nil
	}
}

// wait calls f, which may take long. It does not delay earlier replies and pushes, and it holds no
// room that f may need. A panic becomes an error.
func (w *writer) wait(ctx context.Context, f func(context.Context) error) (err error) {
	defer request.Recover(func(panicked error) { err = panicked })
	if !w.nested {
		w.flush(answering) // otherwise each wait of a pipeline would repeat all pushes so far
	} else if w.replyAt > 0 {
		w.err = cmp.Or(w.err, w.out.write(w.wanted(w.replyAt)))
		w.buffer, w.replyAt = append(w.buffer[:0], w.buffer[w.replyAt:]...), 0
	}
	w.release()                      // less than flushBytes are left
	if !w.nested || w.replyAt == 0 { // otherwise a push would land inside of a reply
		w.out.enter(waiting)
		defer w.out.enter(answering)
	}
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	return f(ctx)
}

// begin begins a command of the client.
func (w *writer) begin() {
	if w.off || w.skip {
		w.flushPart()
		w.muted, w.skip = true, false
	}
}

// end ends a command of the client.
func (w *writer) end() {
	if w.muted {
		w.buffer, w.muted = w.buffer[:0], false
	}
}

func (w *writer) clientReply(args [][]byte) error {
	switch {
	case w.nested:
		return redisError("ERR Command not allowed inside a transaction")
	case is(args[2], "ON"):
		w.off, w.muted = false, false
		w.ok()
	case is(args[2], "OFF"):
		w.off = true
	case is(args[2], "SKIP"):
		w.skip = true
	default:
		return errSyntax
	}
	return nil
}
