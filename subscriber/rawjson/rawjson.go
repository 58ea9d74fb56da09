// Package rawjson navigates JSON text without decoding it. It is internal to Tenantry, and may
// change in any release.
//
// The functions expect valid JSON. On invalid text they may miss members, but they never panic,
// recurse, or loop forever. Names match exactly, and the last of two equal names counts. Results
// share the memory of the text. All functions are safe for concurrent use.
package rawjson

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"iter"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Member returns the last member with this name, or nil.
func Member(object []byte, name string) []byte {
	var found []byte
	for quoted, value := range Members(object) {
		if NameEquals(quoted, name) {
			found = value
		}
	}
	return found
}

// longestEscape is the length of an escape such as \u0041.
const longestEscape = 6

// NameEquals compares a JSON string with a name. Its cost depends on the length of the name only.
func NameEquals(quoted []byte, name string) bool {
	text := quoted[1 : len(quoted)-1]
	if len(text) < len(name) || len(text) > longestEscape*len(name) {
		return false
	}
	if bytes.IndexByte(text, '\\') < 0 {
		return string(text) == name
	}
	var short [64]byte
	s, ok := unescape(short[:0], text)
	return ok && string(s) == name
}

// Members yields the quoted name and the value of each member. The object begins with its brace.
func Members(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		for i := SkipSpace(object, 1); i < len(object) && object[i] == '"'; {
			end := Skip(object, i)
			colon := SkipSpace(object, end)
			if end-i < 2 || colon >= len(object) || object[colon] != ':' {
				return
			}
			start := SkipSpace(object, colon+1)
			stop := Skip(object, start)
			if stop == start || !yield(object[i:end], object[start:stop:stop]) {
				return
			}
			i = next(object, stop)
		}
	}
}

// Elements yields the elements of an array, which begins with its bracket.
func Elements(array []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for i := SkipSpace(array, 1); i < len(array) && array[i] != ']'; {
			end := Skip(array, i)
			if end == i || !yield(array[i:end]) {
				return
			}
			i = next(array, end)
		}
	}
}

// next returns the start of the next element or member. A comma may precede it at i.
func next(raw []byte, i int) int {
	if i = SkipSpace(raw, i); i < len(raw) && raw[i] == ',' {
		return SkipSpace(raw, i+1)
	}
	return len(raw)
}

// SkipSpace returns the index of the first byte at or after i that is not white space.
func SkipSpace(raw []byte, i int) int {
	for i < len(raw) && (raw[i] == ' ' || raw[i] == '\t' || raw[i] == '\n' || raw[i] == '\r') {
		i++
	}
	return min(i, len(raw))
}

// Skip returns the end of the value that starts at i.
func Skip(raw []byte, i int) int {
	if i >= len(raw) {
		return len(raw)
	}
	switch raw[i] {
	case '"':
		return skipString(raw, i)
	case '{', '[':
		return skipNested(raw, i)
	}
	return skipLiteral(raw, i)
}

func skipNested(raw []byte, i int) int {
	for depth := 0; i < len(raw); i++ {
		switch raw[i] {
		case '"':
			i = skipString(raw, i) - 1
		case '{', '[':
			depth++
		case '}', ']':
			if depth--; depth == 0 {
				return i + 1
			}
		}
	}
	return len(raw)
}

// skipString reads byte by byte. Searching for the next quote would be faster in long strings, but
// slow in a string of escaped quotes.
func skipString(raw []byte, i int) int {
	for i++; i < len(raw); i++ {
		switch raw[i] {
		case '"':
			return i + 1
		case '\\':
			i++
		}
	}
	return len(raw)
}

func skipLiteral(raw []byte, i int) int {
	for ; i < len(raw); i++ {
		switch raw[i] {
		case '"', ',', ':', '{', '}', '[', ']', ' ', '\t', '\n', '\r':
			return i
		}
	}
	return i
}

// Unquote returns the text of a JSON string. It fails for invalid strings and for half a surrogate
// pair.
func Unquote(raw []byte) (string, bool) {
	if len(raw) < 2 || raw[0] != '"' || raw[len(raw)-1] != '"' {
		return "", false
	}
	text := raw[1 : len(raw)-1]
	if bytes.IndexByte(text, '\\') < 0 {
		return string(text), true
	}
	s, ok := unescape(nil, text)
	return string(s), ok
}

// unescape appends the text of a JSON string without its quotes.
func unescape(dst, text []byte) ([]byte, bool) {
	for {
		i := bytes.IndexByte(text, '\\')
		if i < 0 {
			return append(dst, text...), true
		}
		r, n := escape(text[i:])
		if n == 0 {
			return nil, false
		}
		dst = utf8.AppendRune(append(dst, text[:i]...), r)
		text = text[i+n:]
	}
}

// escape decodes the escape at the start of text and returns its length, or 0 if it is invalid.
// Half a surrogate pair is invalid here. encoding/json decodes it to U+FFFD, which would make
// different keys equal.
func escape(text []byte) (r rune, n int) {
	if len(text) < 2 {
		return 0, 0
	}
	if text[1] != 'u' {
		i := strings.IndexByte(`"\/bfnrt`, text[1])
		if i < 0 {
			return 0, 0
		}
		return rune("\"\\/\b\f\n\r\t"[i]), 2
	}
	r = codeUnit(text)
	if r < 0 {
		return 0, 0
	}
	if !utf16.IsSurrogate(r) {
		return r, longestEscape
	}
	if r = utf16.DecodeRune(r, codeUnit(text[longestEscape:])); r == utf8.RuneError {
		return 0, 0
	}
	return r, 2 * longestEscape
}

// codeUnit decodes an escape such as \u0041 at the start of text, or returns -1.
func codeUnit(text []byte) rune {
	var unit [2]byte
	if len(text) < longestEscape || text[0] != '\\' || text[1] != 'u' {
		return -1
	}
	if _, err := hex.Decode(unit[:], text[2:longestEscape]); err != nil {
		return -1
	}
	return rune(binary.BigEndian.Uint16(unit[:]))
}

// Compact appends JSON text without white space between its tokens.
func Compact(dst *bytes.Buffer, raw []byte) {
	start := 0
	for i := 0; i < len(raw); {
		switch raw[i] {
		case '"':
			i = skipString(raw, i)
		case ' ', '\t', '\n', '\r':
			dst.Write(raw[start:i])
			i = SkipSpace(raw, i)
			start = i
		default:
			i++
		}
	}
	dst.Write(raw[start:])
}

// HasTooManyValues reports whether JSON text may hold more than limit values, including nested
// ones.
func HasTooManyValues(raw []byte, limit int) bool {
	if len(raw) <= limit {
		return false // each value has a byte of its own
	}
	n := 1
	for i := 0; i < len(raw) && n <= limit; i++ {
		switch raw[i] {
		case '"':
			i = skipString(raw, i) - 1
		case ',', '[', '{':
			n++
		}
	}
	return n > limit
}

// IsTooDeep reports whether JSON text nests more than limit objects and arrays. It needs no memory,
// so it can protect a parser that recurses. If the text is not JSON, the count is meaningless.
func IsTooDeep(raw []byte, limit int) bool {
	depth := 0
	for i := 0; i < len(raw) && depth <= limit; i++ {
		switch raw[i] {
		case '"':
			i = skipString(raw, i) - 1
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
	}
	return depth > limit
}
