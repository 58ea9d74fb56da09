package resp

import (
	"math"
	"strconv"
	"time"

	"github.com/tidwall/redcon"

	"github.com/tenantry/tenantry/cache"
)

// replies collects the replies to commands, in the version of the protocol that the client has
// chosen. RESP2 has no maps, sets, and booleans.
type replies struct {
	buffer []byte
	resp3  bool
	// isFlood is set by the refusal of a tenant that keeps exceeding its limit.
	isFlood bool
}

func (r *replies) number(kind byte, n int64) {
	r.buffer = append(r.buffer, kind)
	r.buffer = strconv.AppendInt(r.buffer, n, 10)
	r.buffer = append(r.buffer, '\r', '\n')
}

func (r *replies) line(kind byte, text string) {
	r.buffer = append(r.buffer, kind)
	for i := range len(text) {
		r.buffer = append(r.buffer, max(text[i], ' ')) // a line end would begin another reply
	}
	r.buffer = append(r.buffer, '\r', '\n')
}

func (r *replies) ok()              { r.simple("OK") }
func (r *replies) simple(s string)  { r.line('+', s) }
func (r *replies) failure(s string) { r.line('-', s) }
func (r *replies) integer(n int64)  { r.number(':', n) }

// array begins an array of n values.
func (r *replies) array(n int) { r.number('*', int64(n)) }

// mapping begins a map of n pairs.
func (r *replies) mapping(n int) {
	if r.resp3 {
		r.number('%', int64(n))
	} else {
		r.array(2 * n)
	}
}

// set begins a set of n values.
func (r *replies) set(n int) {
	if r.resp3 {
		r.number('~', int64(n))
	} else {
		r.array(n)
	}
}

func (r *replies) protocol() int64 {
	if r.resp3 {
		return 3
	}
	return 2
}

// either appends the first form in RESP2, and the second in RESP3.
func (r *replies) either(forms ...string) { r.buffer = append(r.buffer, forms[r.protocol()-2]...) }

func (r *replies) null()      { r.either("$-1\r\n", "_\r\n") }
func (r *replies) nullArray() { r.either("*-1\r\n", "_\r\n") }

func (r *replies) boolean(b bool) {
	if b {
		r.either(":1\r\n", "#t\r\n")
	} else {
		r.either(":0\r\n", "#f\r\n")
	}
}

func (r *replies) bytes(b []byte) { r.buffer = redcon.AppendBulk(r.buffer, b) }
func (r *replies) text(s string)  { r.buffer = redcon.AppendBulkString(r.buffer, s) }

// document is a text for people.
func (r *replies) document(s string) {
	if !r.resp3 {
		r.text(s)
		return
	}
	r.number('=', int64(len("txt:")+len(s)))
	r.buffer = append(r.buffer, "txt:"...)
	r.buffer = append(r.buffer, s...)
	r.buffer = append(r.buffer, '\r', '\n')
}

// unsigned is an integer, or a text if clients cannot read it as one.
func (r *replies) unsigned(n uint64) {
	if n > math.MaxInt64 {
		r.text(strconv.FormatUint(n, 10))
	} else {
		r.integer(int64(n))
	}
}

func (r *replies) texts(all []string) {
	r.array(len(all))
	for _, s := range all {
		r.text(s)
	}
}

// pair appends a pair of a map.
func (r *replies) pair(key, value string) {
	r.text(key)
	r.text(value)
}

// count appends a pair of a map.
func (r *replies) count(key string, n int64) {
	r.text(key)
	r.integer(n)
}

// freshness appends three pairs of a map.
func (r *replies) freshness(state cache.State, source cache.Source, age time.Duration) {
	r.pair("freshness", state.String())
	r.pair("source", [...]string{"memory", "event", "peer", "origin", "unknown"}[min(source, 4)])
	r.count("age_ms", age.Milliseconds())
}

func (r *replies) value(a *cache.Answer) {
	if a.Absent {
		r.null()
	} else {
		r.bytes(a.Value)
	}
}
