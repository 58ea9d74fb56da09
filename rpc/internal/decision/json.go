package decision

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// The rules need one or two fields of each document, and a node has checked the syntax before it
// kept the document. So these functions only skip to a field. For valid JSON they agree with
// encoding/json. For other input their results mean nothing, but they do not panic.

// Field returns the value of a field of a JSON object, or nil. Of several, it returns the last.
func Field(object []byte, name string) (value []byte) {
	eachField(object, func(key, v []byte) {
		if string(key) == name {
			value = v
		}
	})
	return value
}

// eachField visits the fields of a JSON object.
func eachField(object []byte, visit func(name, value []byte)) {
	plain := isPlain(object)
	rest, more := cutByte(object, '{')
	for more {
		var key, value []byte
		key, rest = cutValue(rest)
		rest, _ = cutByte(rest, ':')
		value, rest = cutValue(rest)
		if name, ok := unquote(key, plain); ok {
			visit(name, value)
		}
		rest, more = cutByte(rest, ',')
	}
}

// isNull reports whether a field is missing or null.
func isNull(value []byte) bool { return value == nil || string(value) == "null" }

// identifier returns the text of a string or a whole number. It is empty for null.
func identifier(value []byte) (id string, ok bool) {
	if isNull(value) {
		return "", true
	}
	if text, ok := Text(value); ok {
		return string(text), true
	}
	return wholeNumber(string(value))
}

// Text returns the text of a JSON string. It may share memory with value.
func Text(value []byte) (text []byte, ok bool) { return unquote(value, false) }

// isPlain reports whether all strings in b stand for themselves. One look at a whole document is
// faster than one at each string.
func isPlain(b []byte) bool { return bytes.IndexByte(b, '\\') < 0 && utf8.Valid(b) }

func unquote(value []byte, knownPlain bool) (text []byte, ok bool) {
	if len(value) < 2 || value[0] != '"' {
		return nil, false
	}
	if knownPlain || isPlain(value) {
		return value[1 : len(value)-1], true
	}
	var s string
	err := json.Unmarshal(value, &s)
	return []byte(s), err == nil
}

// Names returns the permissions or the exceptions in a JSON value.
func Names(array []byte) (names []string, ok bool) {
	names = []string{}
	ok = eachName(array, func(name []byte) { names = append(names, string(name)) })
	return names, ok
}

// eachName visits the strings of a JSON array, and reports whether it has nothing else. SQL
// aggregates no rows to null, or to [null] after an outer join, so those pass as no names. A
// missing value does not.
func eachName(array []byte, visit func(name []byte)) bool {
	plain := isPlain(array)
	return string(array) == "null" || eachElement(array, func(element []byte) bool {
		name, ok := unquote(element, plain)
		if ok {
			visit(name)
		}
		return ok || string(element) == "null"
	})
}

// eachElement reports whether a value is a JSON array, and accept is true for all its elements.
func eachElement(array []byte, accept func(element []byte) bool) bool {
	rest, more := cutByte(array, '[')
	if _, empty := cutByte(rest, ']'); !more || empty {
		return more
	}
	for more {
		var element []byte
		element, rest = cutValue(rest)
		if !accept(element) {
			return false
		}
		rest, more = cutByte(rest, ',')
	}
	return true
}

// cutByte removes c from the beginning of b, after any space.
func cutByte(b []byte, c byte) (rest []byte, found bool) {
	if b = skipSpace(b); len(b) > 0 && b[0] == c {
		return b[1:], true
	}
	return b, false
}

func skipSpace(b []byte) []byte {
	for len(b) > 0 && b[0] <= ' ' {
		b = b[1:]
	}
	return b
}

// cutValue splits b after its first value.
func cutValue(b []byte) (value, rest []byte) {
	b = skipSpace(b)
	depth := 0
	for i := 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			i = closingQuote(b, i)
		case '{', '[':
			depth++
		case '}', ']':
			if depth--; depth < 0 {
				return b[:i], b[i:]
			}
		case ',', ':', ' ', '\t', '\r', '\n':
			if depth == 0 {
				return b[:i], b[i:]
			}
		}
	}
	return b, nil
}

// closingQuote returns the index of the quote that ends the string at index i, or len(b).
func closingQuote(b []byte, i int) int {
	for {
		n := bytes.IndexByte(b[i+1:], '"')
		if n < 0 {
			return len(b)
		}
		i += 1 + n
		backslashes := 0
		for b[i-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			return i
		}
	}
}
