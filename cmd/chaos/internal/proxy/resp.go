package proxy

import (
	"bytes"
	"strconv"
)

// framer splits the stream of a Redis server into frames, so that the proxy can drop messages
// and follow subscriptions.
type framer struct {
	rest          []byte
	subscriptions subscriptions
}

// maxFrame limits the buffered part of an incomplete frame.
const maxFrame = 64 << 20

// add returns the frames that the new data completes, without messages if drop is set. Data that
// is not a frame passes unchanged.
func (f *framer) add(data []byte, drop bool) []byte {
	f.rest = append(f.rest, data...)
	var out []byte
	for {
		n, ok := frameSize(f.rest)
		if !ok || len(f.rest) > maxFrame {
			out, f.rest = append(out, f.rest...), nil
			return out
		}
		if n == 0 {
			return out
		}
		f.subscriptions.note(f.rest[:n])
		if !drop || !isMessage(f.rest[:n]) {
			out = append(out, f.rest[:n]...)
		}
		f.rest = f.rest[n:]
	}
}

// isMessage reports whether a frame is a message of a subscription: an array or a push with
// "message" as its first element.
func isMessage(b []byte) bool {
	_, rest, ok := bytes.Cut(b, []byte("\r\n"))
	return ok && (b[0] == '*' || b[0] == '>') && bytes.HasPrefix(rest, []byte("$7\r\nmessage\r\n"))
}

// frameSize returns the size of the first frame, or 0 if it is incomplete. ok is false if the
// data is not a frame.
func frameSize(b []byte) (n int, ok bool) {
	end := bytes.Index(b, []byte("\r\n"))
	if end < 0 {
		return 0, true
	}
	n = end + 2
	count, err := strconv.Atoi(string(b[min(1, end):end]))
	switch b[0] {
	case '+', '-', ':', '_', '#', ',', '(':
		return n, true
	case '$', '=', '!':
		if count < 0 {
			return n, err == nil
		}
		if n += count + 2; n > len(b) {
			n = 0
		}
		return n, err == nil
	case '%', '|':
		count *= 2
	case '*', '>', '~':
	default:
		return 0, false
	}
	for range count {
		if err != nil || n >= len(b) {
			return 0, err == nil
		}
		m, ok := frameSize(b[n:])
		if m == 0 {
			return 0, ok
		}
		n += m
	}
	return n, err == nil
}
