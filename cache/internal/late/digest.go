package late

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Digest identifies a JSON value, in any spelling: a publisher may write 3.0 and the origin 3,
// and a database may reorder members. Only its lowest bits depend on the order in arrays.
type Digest uint64

// The digests that no value has.
const (
	Unknown Digest = iota
	Absence
)

const (
	orderBits Digest = 1<<20 - 1
	// maxDigestDepth is above the nesting of any valid value. Deeper text counts byte for byte.
	maxDigestDepth = 128
)

// DigestOf returns the digest of a value, or of an absence.
func DigestOf(value []byte, absent bool) Digest {
	if absent {
		return Absence
	}
	d := digester{value}
	content, order := d.value(0)
	return 1<<63 | Digest(content)&^orderBits | Digest(order)&orderBits
}

// Resembles reports whether two values differ at most in the order of their arrays.
func (d Digest) Resembles(o Digest) bool { return d > Absence && d&^orderBits == o&^orderBits }

// WithKey hashes a key and its value. It ignores the order in arrays.
func (d Digest) WithKey(key string) uint64 {
	return mix(xxhash.Sum64String(key), uint64(d&^orderBits))
}

// digester hashes JSON in one pass, because it runs for each event. It ends on any input.
type digester struct{ rest []byte }

// value consumes a value. It returns a hash without the order of arrays, and one with it.
func (d *digester) value(depth int) (content, order uint64) {
	token := d.token()
	switch {
	case len(token) == 0:
		return 0, 0
	case depth > maxDigestDepth:
		content, d.rest = xxhash.Sum64(d.rest), nil
		return content, content
	case token[0] != '[' && token[0] != '{':
		content = hashScalar(token)
		return content, content
	}
	for index := uint64(0); d.more(); index++ {
		name, place := uint64(0), index
		if token[0] == '{' {
			name, place = d.value(depth + 1)
		}
		c, o := d.value(depth + 1)
		content, order = content+mix(name, c), order+mix(place, o)
	}
	d.token()
	return mix(uint64(token[0]), content), order
}

const jsonSeparators = " \t\r\n,:"

// more skips separators, and reports whether a value follows.
func (d *digester) more() bool {
	for len(d.rest) > 0 && strings.IndexByte(jsonSeparators, d.rest[0]) >= 0 {
		d.rest = d.rest[1:]
	}
	return len(d.rest) > 0 && d.rest[0] != ']' && d.rest[0] != '}'
}

// token consumes a bracket or a scalar. It is empty only at the end.
func (d *digester) token() (token []byte) {
	end := 1
	switch {
	case !d.more(), d.rest[0] == '[', d.rest[0] == '{':
	case d.rest[0] == '"':
		for ; end < len(d.rest) && d.rest[end] != '"'; end++ {
			if d.rest[end] == '\\' {
				end++
			}
		}
		end++
	default:
		if end = bytes.IndexAny(d.rest, jsonSeparators+"]}"); end < 0 {
			end = len(d.rest)
		}
	}
	end = min(end, len(d.rest))
	token, d.rest = d.rest[:end], d.rest[end:]
	return token
}

func hashScalar(token []byte) uint64 {
	switch first := token[0]; {
	case first == '-', first >= '0' && first <= '9':
		return hashNumber(token)
	case bytes.IndexByte(token, '\\') >= 0:
		if text := ""; json.Unmarshal(token, &text) == nil {
			return xxhash.Sum64String(`"` + text + `"`)
		}
	}
	return xxhash.Sum64(token)
}

// hashNumber hashes the sign, the significant digits, and the exponent. A float would lose digits.
func hashNumber(token []byte) uint64 {
	exponent := 0
	if i := bytes.IndexAny(token, "eE"); i >= 0 {
		exponent, _ = strconv.Atoi(string(token[i+1:]))
		token = token[:i]
	}
	whole, fraction, _ := bytes.Cut(token, []byte("."))
	digits := bytes.TrimLeft(append(append(make([]byte, 0, 32), whole...), fraction...), "-0")
	significant := bytes.TrimRight(digits, "0")
	if len(significant) == 0 {
		return 0
	}
	exponent += len(digits) - len(significant) - len(fraction)
	h := mix(uint64(exponent), xxhash.Sum64(significant))
	if token[0] == '-' {
		return ^h
	}
	return h
}

// mix hashes a pair with the finalizer of SplitMix64.
func mix(a, b uint64) uint64 {
	x := (a+1)*0x9e3779b97f4a7c15 + b
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
