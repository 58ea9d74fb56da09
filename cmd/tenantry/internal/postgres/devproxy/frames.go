package devproxy

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"iter"

	"github.com/jackc/pgx/v5/pgproto3"
)

const (
	// headerSize covers the type and the length of a message.
	headerSize = 5
	// maxMessage is the limit of PostgreSQL itself.
	maxMessage = 1 << 30
	bufferSize = 32 << 10
)

var errNotPostgres = errors.New("the peer does not speak the protocol of PostgreSQL")

// frame is one whole message. The proxy passes it on without decoding it, so it also relays the
// messages that pgproto3 does not know.
type frame []byte

func (f frame) kind() byte { return f[0] }

func (f frame) body() []byte { return f[headerSize:] }

// newScanner returns a scanner whose tokens are all whole messages that have arrived.
func newScanner(r io.Reader) *bufio.Scanner {
	s := bufio.NewScanner(r)
	s.Buffer(make([]byte, bufferSize), maxMessage+headerSize)
	s.Split(splitFrames)
	return s
}

func splitFrames(data []byte, _ bool) (advance int, token []byte, _ error) {
	for len(data)-advance >= headerSize {
		length := binary.BigEndian.Uint32(data[advance+1:]) // it counts itself
		if length < 4 || length > maxMessage {
			return 0, nil, errNotPostgres
		}
		end := advance + 1 + int(length)
		if end > len(data) {
			break
		}
		advance = end
		token = data[:end]
	}
	return advance, token, nil
}

// frames returns the messages in a token of [newScanner].
func frames(token []byte) iter.Seq[frame] {
	return func(yield func(frame) bool) {
		for len(token) > 0 {
			size := 1 + binary.BigEndian.Uint32(token[1:])
			if !yield(token[:size]) {
				return
			}
			token = token[size:]
		}
	}
}

// encode appends messages to dst.
func encode(dst []byte, messages ...pgproto3.Message) []byte {
	for _, m := range messages {
		dst, _ = m.Encode(dst) // it fails only for sizes that the proxy never builds
	}
	return dst
}
