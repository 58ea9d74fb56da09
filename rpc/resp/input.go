package resp

import (
	"cmp"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// bufferBytes is the size of a buffer for input. A pipeline of 200 short commands fits.
	bufferBytes = 16 << 10
	// maxLargeBytes bounds the buffers of all connections that have grown beyond bufferBytes, and
	// their transactions.
	maxLargeBytes = 128 << 20
	// arrivalTimeout bounds the time from the first byte of a command to the last one.
	arrivalTimeout = 30 * time.Second
	// gatherTime bounds [input.gather]. TLS has no read that does not block.
	gatherTime = time.Millisecond
)

// errLargeInput ends a connection that sends a large command while many others do, or before it has
// authenticated.
var errLargeInput = errors.New("ERR limit exceeded: bytes of commands that have not arrived")

// buffers are what a connection needs while it answers commands.
type buffers struct {
	parser parser
	data   []byte // from the client
	done   int    // bytes of data that are parsed
	args   [][]byte
	output []byte
}

// bufferPool holds the buffers that no connection uses.
type bufferPool struct {
	free  sync.Pool // of *buffers
	large budget    // see maxLargeBytes
}

func (p *bufferPool) get() *buffers {
	if b, ok := p.free.Get().(*buffers); ok {
		return b
	}
	return &buffers{data: make([]byte, 0, bufferBytes)}
}

// put takes buffers back, except for those that have grown.
func (p *bufferPool) put(b *buffers) {
	if grown := cap(b.data) - bufferBytes; grown > 0 {
		p.large.add(-grown)
		return
	}
	const most = 2048
	if cap(b.output) > 2*flushBytes || cap(b.args) > most {
		return
	}
	b.parser.missing, b.data, b.done, b.output = 0, b.data[:0], 0, b.output[:0]
	p.free.Put(b)
}

// input receives the commands of a client.
type input struct {
	*buffers // nil while the client is silent

	from  net.Conn
	pool  *bufferPool
	slow  bool // a part of a command has arrived, and there is a deadline
	ended atomic.Bool
}

// receive reads once. MayGrow reports whether the client may send a large command.
func (in *input) receive(read func([]byte) (int, error), mayGrow func() bool) error {
	if in.buffers == nil {
		in.buffers = in.pool.get()
	}
	if size := cap(in.data); len(in.data) == size {
		if !mayGrow() || !in.pool.large.reserve(size, size) {
			return errLargeInput
		}
		in.data = append(make([]byte, 0, 2*size), in.data...)
	}
	n, err := read(in.data[len(in.data):cap(in.data)])
	if n > 0 {
		in.data = in.data[:len(in.data)+n]
		return nil // the next read returns the error again
	}
	return cmp.Or(err, io.EOF)
}

// gather reads what has arrived, as far as the buffer has room. The next read repeats an error.
func (in *input) gather() {
	in.setSlow(false)
	in.setDeadline(time.Now().Add(gatherTime))
	defer in.setDeadline(time.Time{})
	var err error
	for err == nil {
		err = in.receive(in.from.Read, func() bool { return false })
	}
}

// next returns the next command that has arrived, or nil. It is valid until the next receive.
func (in *input) next() (args [][]byte, err error) {
	for {
		args, size, err := in.parser.next(in.data[in.done:], in.args)
		if err != nil || size == 0 {
			in.data, in.done = slices.Delete(in.data, 0, in.done), 0
			return nil, err
		}
		in.args = args
		in.done += size
		in.setSlow(false)
		if len(args) > 0 {
			return args, nil
		}
	}
}

// rest gives the client time for the rest of a command. If there is none, it returns the buffers.
func (in *input) rest() {
	isPart := in.buffers != nil && len(in.data) > 0
	in.setSlow(isPart)
	if !isPart {
		in.release()
	}
}

// setSlow sets or clears the deadline for the rest of a command.
func (in *input) setSlow(slow bool) {
	if slow == in.slow {
		return
	}
	in.slow = slow
	var end time.Time
	if slow {
		end = time.Now().Add(arrivalTimeout)
	}
	in.setDeadline(end)
}

// setDeadline sets the deadline of reads, but does not undo [input.end].
func (in *input) setDeadline(end time.Time) {
	_ = in.from.SetReadDeadline(end)
	if in.ended.Load() {
		in.end()
	}
}

func (in *input) release() {
	if in.buffers != nil {
		in.pool.put(in.buffers)
		in.buffers = nil
	}
}

// end makes the connection end after the commands that have arrived. Any goroutine may call it.
func (in *input) end() {
	in.ended.Store(true)
	_ = in.from.SetReadDeadline(time.Now()) // fails if the connection has ended
}
