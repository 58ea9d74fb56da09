package dispatch

import (
	"crypto/rand"
	"encoding/binary"
	"math"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/request"
)

// A token has the states of up to MaxKeyStates entries. A client that sends it with its next
// read gets no older values. The layout in bytes, with big-endian numbers:
//
//	format (1) | states (1) | each: flags (1) process (8) entry (8) asOf (8) lag (4) [version (8)]
//
// Process is a random number of the process that answered. Only that process can compare asOf.
// Entry is a hash of the names. Lag is the time in µs from asOf to readBy. Bit 0 of the flags
// says that a version follows.
//
// The token of a batch of decisions may have more states than it can count. It goes only to another
// node; see [CombinedFreshness.States].
//
// Tokens are not secret, and clients may forge them. That gives no more access than max_age and
// min_version do.
const (
	tokenFormat     = 2
	tokenHeader     = 1 + 1
	maxKeyStateSize = 1 + 8 + 8 + 8 + 4 + 8
	// MaxKeyStates is the largest number of entries in the answer to one operation.
	MaxKeyStates = decision.MaxRoles + 4
	// singleToken is the longest token of one entry.
	singleToken = tokenHeader + maxKeyStateSize

	flagVersioned = 1
)

var errInvalidToken = request.InvalidField("after", "is not a token")

// keyState is the state of one entry when it was read.
type keyState struct {
	processID uint64 // of the process that answered
	entry     uint64
	asOf      time.Duration // see [cache.Answer]
	readBy    time.Duration // rounded up to µs
	version   uint64
	versioned bool
}

func keyStateOf(processID uint64, k request.Key, a *cache.Answer) keyState {
	return keyState{
		processID: processID, entry: hashKey(k), asOf: a.AsOf, readBy: a.ReadBy,
		version: a.Version, versioned: a.Versioned,
	}
}

// hashKey returns the same hash on every node. The odd multiplier (from xxhash) makes the
// order of the names matter.
func hashKey(k request.Key) uint64 {
	const multiplier = 11400714785074694791
	h := xxhash.Sum64String(k.Tenant)*multiplier + xxhash.Sum64String(k.Kind)
	return h*multiplier + xxhash.Sum64String(k.Key)
}

// newProcessID returns a random number for this process.
func newProcessID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:])
}

// appendToken appends a token with up to MaxKeyStates states.
func appendToken(b []byte, states ...keyState) []byte {
	b = append(b, tokenFormat, byte(len(states)))
	for i := range states {
		b = states[i].append(b)
	}
	return b
}

// extendToken adds a state to a token.
func extendToken(token []byte, s *keyState) []byte {
	token[1]++
	return s.append(token)
}

func (s *keyState) append(b []byte) []byte {
	var flags byte
	if s.versioned {
		flags |= flagVersioned
	}
	b = append(b, flags)
	b = binary.BigEndian.AppendUint64(b, s.processID)
	b = binary.BigEndian.AppendUint64(b, s.entry)
	b = binary.BigEndian.AppendUint64(b, uint64(s.asOf))
	b = binary.BigEndian.AppendUint32(b, s.lag())
	if s.versioned {
		b = binary.BigEndian.AppendUint64(b, s.version)
	}
	return b
}

// lag returns the time from asOf to readBy in µs.
func (s *keyState) lag() uint32 {
	lag := (s.readBy - s.asOf + time.Microsecond - 1) / time.Microsecond
	return uint32(min(max(lag, 0), math.MaxUint32))
}

// token is a decoded token. The zero value has no states.
type token struct{ states []keyState }

// decodeToken decodes a token. No bytes are the zero token.
func decodeToken(b []byte) (t token, err error) {
	if len(b) == 0 {
		return token{}, nil
	}
	if len(b) < tokenHeader || b[0] != tokenFormat {
		return token{}, errInvalidToken
	}
	n := int(b[1])
	b = b[tokenHeader:]
	if n < 1 || n > MaxKeyStates || len(b) > n*maxKeyStateSize {
		return token{}, errInvalidToken
	}
	t.states = make([]keyState, n)
	for i := range t.states {
		if b, err = t.states[i].decode(b); err != nil {
			return token{}, err
		}
	}
	if len(b) != 0 {
		return token{}, errInvalidToken
	}
	return t, nil
}

// decode decodes a state from the start of b and returns the rest of b.
func (s *keyState) decode(b []byte) ([]byte, error) {
	if len(b) < maxKeyStateSize-8 || b[0]&^flagVersioned != 0 {
		return nil, errInvalidToken
	}
	s.versioned = b[0] == flagVersioned
	s.processID = binary.BigEndian.Uint64(b[1:])
	s.entry = binary.BigEndian.Uint64(b[9:])
	s.asOf = time.Duration(binary.BigEndian.Uint64(b[17:]))
	s.readBy = s.asOf + time.Duration(binary.BigEndian.Uint32(b[25:]))*time.Microsecond
	b = b[maxKeyStateSize-8:]
	if s.asOf < 0 || s.readBy < s.asOf {
		return nil, errInvalidToken
	}
	if !s.versioned {
		return b, nil
	}
	if len(b) < 8 {
		return nil, errInvalidToken
	}
	s.version = binary.BigEndian.Uint64(b)
	return b[8:], nil
}

// lookup returns the state of an entry, or nil.
func (t *token) lookup(k request.Key) *keyState {
	if len(t.states) == 0 {
		return nil
	}
	hash := hashKey(k)
	for i := range t.states {
		if t.states[i].entry == hash {
			return &t.states[i]
		}
	}
	return nil
}

// applyTo adds the state to the bounds of a read. Only the process that issued the state can
// compare asOf. Another process reads the origin if the state has no version either.
func (s *keyState) applyTo(processID uint64, now time.Duration, o *cache.ReadOptions) error {
	ours := s.processID == processID
	if s.versioned {
		o.MinVersion = max(o.MinVersion, s.version)
	}
	switch {
	case ours && s.asOf > now:
		return errInvalidToken // forged: asOf is in the future
	case ours:
		o.AsOf, o.ReadBy = s.asOf, min(s.readBy, now)
	case s.version == 0:
		o.MaxAge, o.HasMaxAge = 0, true
	}
	return nil
}
