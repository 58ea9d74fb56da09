package resp

import (
	"io"
	"sync"
)

// Bounds of the messages that clients have not read. A connection is closed if it has more than
// maxPushBytes, or more than fewPushBytes while all together have more than maxAllPushBytes.
const (
	maxPushBytes    = 1 << 20
	fewPushBytes    = 8 << 10
	maxAllPushBytes = 64 << 20
)

// output orders what a connection sends: the replies of its own goroutine, and the pushes of
// others.
//
// A push can concern a value that is on its way into a reply. If the push overtook that reply, the
// client would keep the old value. So each push that arrives while the connection answers commands
// follows their replies. If a command waits, for example for the origin, the push is sent at once,
// too, because the client may have the value from an earlier reply.
type output struct {
	to       io.WriteCloser
	all      *budget // the pushes of all connections
	overflow func()  // ends the connection

	writing sync.Mutex // held during a write

	mu     sync.Mutex
	phase  phase
	pushes []byte // to be sent at once
	after  []byte // to be sent after the current replies
	unread int    // bytes of pushes, after, and the pushes in a write
	full   bool   // overflow was called
}

// phase is what the goroutine of a connection does.
type phase uint8

const (
	idle      phase = iota // waits for a command
	answering              // answers commands without waiting
	waiting                // answers a command that waits
)

// enter begins a phase. The client gets the pushes of the time before at once if a command waits
// now.
func (o *output) enter(p phase) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.phase = p
	if p == waiting && len(o.after) > 0 {
		o.count(len(o.after))
		o.send(o.after)
	}
}

// write sends replies. The last one may be incomplete if the phase is answering.
func (o *output) write(replies []byte) error {
	o.writing.Lock()
	defer o.writing.Unlock()
	o.writePushes() // later, they would land inside of a reply
	return o.writeAll(replies, 0)
}

// finish sends whole replies and the pushes that follow them, and begins the next phase.
func (o *output) finish(replies []byte, next phase) error {
	o.writing.Lock()
	defer o.writing.Unlock()
	o.mu.Lock()
	before, after := o.pushes, o.after
	o.phase, o.pushes, o.after = next, nil, nil
	o.mu.Unlock()
	_ = o.writeAll(before, len(before)) // if it fails, the next one fails too
	return o.writeAll(append(replies, after...), len(after))
}

// dropPushes drops the pushes that wait for finish, and reports whether there were any.
func (o *output) dropPushes() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := len(o.after)
	o.after = nil
	o.count(-n)
	return n > 0
}

// holdsPushes reports whether pushes wait for finish.
func (o *output) holdsPushes() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.after) > 0
}

// push sends a message from any goroutine. It never waits for the client.
func (o *output) push(message []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.full {
		return
	}
	if o.phase != idle {
		o.count(len(message))
		o.after = append(o.after, message...)
	}
	if o.phase != answering {
		o.count(len(message))
		o.send(message)
	}
}

// count counts n more bytes, and ends the connection if they are too many. The caller holds mu.
func (o *output) count(n int) {
	o.unread += n
	limit := maxPushBytes
	if !o.all.add(n) {
		limit = fewPushBytes
	}
	if o.unread > limit && !o.full {
		o.full = true
		go o.overflow()
	}
}

// send sends pushes in another goroutine. The caller holds mu.
func (o *output) send(pushes []byte) {
	if len(o.pushes) == 0 { // otherwise a goroutine already waits for its turn
		go func() { _ = o.write(nil) }()
	}
	o.pushes = append(o.pushes, pushes...)
}

// writePushes writes the pushes that need not wait. The caller holds writing.
func (o *output) writePushes() {
	o.mu.Lock()
	pushes := o.pushes
	o.pushes = nil
	o.mu.Unlock()
	_ = o.writeAll(pushes, len(pushes))
}

// writeAll writes data that contains the given bytes of pushes. After an error it closes the
// connection, because the client may have missed a push. The caller holds writing.
func (o *output) writeAll(data []byte, pushes int) error {
	if len(data) == 0 {
		return nil
	}
	_, err := o.to.Write(data)
	if err != nil {
		_ = o.to.Close()
	}
	if pushes > 0 {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.count(-pushes)
	}
	return err
}
