package table

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/tenantry/tenantry/cache/internal/clock"
	"github.com/tenantry/tenantry/cache/internal/due"
)

// State says what an entry holds. The documentation of package cache shows what changes it.
type State uint8

// The states.
const (
	Trusted     State = iota // the origin's value, or that of an event with a higher version
	Provisional              // an event's value that the origin has not confirmed (C4)
	Granting                 // the same, if it may allow more than the origin has shown (C4)
	Disputed                 // an event's value that the origin contradicts, or may (C3)
	Outdated                 // a value that an event has declared old
	Behind                   // the origin's value, which lacks the change of an event (C3)
	Stub                     // no value: the item may exist, and may have a floor
)

// IsValid reports whether there is a value or an absence that no event has declared old.
func (s State) IsValid() bool { return s <= Disputed }

// HasTwoSides reports whether there is an event's value that alone gives no yes.
func (s State) HasTwoSides() bool { return s == Granting || s == Disputed }

// Source says who has shown the value of an entry.
type Source uint8

// The sources.
const (
	FromOrigin Source = iota
	FromEvent
	FromBoth // the origin, in agreement with the last event
)

// Generation tells whether there was a doubt since a value was verified. The upper half belongs to
// the bus connection, the lower half to the kind. Both only rise.
type Generation uint64

// Started reports whether the bus had confirmed the channels (C1). If not, nothing is verified.
func (g Generation) Started() bool { return g.OfKind() != 0 }

// OfBus returns the upper half.
func (g Generation) OfBus() uint32 { return uint32(g >> 32) }

// OfKind returns the lower half.
func (g Generation) OfKind() uint32 { return uint32(g) }

// Head is the part of an entry that has a fixed size.
type Head struct {
	Version    uint64        // valid if Versioned
	Floor      uint64        // the highest version of an event or a document
	Generation Generation    // in which the value was verified
	Verified   clock.Instant // start of the verifying origin read, or arrival of the event
	Expires    clock.Instant
	Lag        uint16 // from Verified until the value had been read; see [LagSince]
	State      State
	Next       due.Reason // of the read that the entry waits for
	Source     Source

	Versioned      bool
	Absent         bool // the item does not exist
	FloorFromEvent bool // no origin read has had the version Floor
}

// Draft is an entry that can still be changed.
type Draft struct {
	Head
	Key    string
	Value  []byte
	Parsed string // see [Entry.Parsed]
	ETag   string
	Due    clock.Instant // of the next read; see [Entry.Due]

	Since, Settles clock.Instant // see [Entry.Since]
}

// Entry is an item in memory. It is immutable except for use. It has no pointers, and begins a
// block that goes on with the key, the value, its parsed form if it has one, and a tail: the due
// time and the span if they need room, the ETag, and zeros. That is one allocation, which the
// garbage collector does not scan.
type Entry struct {
	Head
	hash      uint32 // of the key
	valueInfo uint32 // the length of the value, and hasParsed
	keyLen    uint16
	tailInfo  uint16        // the length of the tail, and the form of the span
	use       atomic.Uint32 // see eviction.go
}

// hasParsed says that the value is followed by the length of its parsed form, and by that form. An
// Entry fills a cache line, so it has no room for another length.
const hasParsed = 1 << 31

const (
	entrySize = int(unsafe.Sizeof(Entry{}))
	// MaxETag is the length of the longest ETag that is kept.
	MaxETag     = 256
	instantSize = int(unsafe.Sizeof(clock.Instant(0)))
)

// Nearly all spans began long ago or with the entry's own read, so they need no room. The allocator
// adds at most 8 KiB to a tail, which leaves the upper bits of its length for these forms.
const (
	spanFromRead = 1 << 14
	spanInTail   = 1 << 15
	tailLenMask  = spanFromRead - 1
)

// dueLen returns the size of the due time. All second reads of a table have the same one, so the
// entries of a first list need no room for it.
func (h *Head) dueLen() int {
	if h.Next == due.None || h.Next == due.Second {
		return 0
	}
	return instantSize
}

// Entry returns a copy of the draft.
func (d *Draft) Entry() *Entry {
	etag := d.ETag
	if len(etag) > MaxETag || strings.IndexByte(etag, 0) >= 0 {
		etag = ""
	}
	var form uint16
	times := make([]byte, 0, 3*instantSize)
	if d.dueLen() > 0 {
		times = binary.NativeEndian.AppendUint64(times, uint64(d.Due))
	}
	switch {
	case d.Since == 0:
	case d.Since == d.ReadBy() && d.Settles == d.Since:
		form = spanFromRead
	default:
		form = spanInTail
		times = binary.NativeEndian.AppendUint64(times, uint64(d.Since))
		times = binary.NativeEndian.AppendUint64(times, uint64(d.Settles))
	}
	valueInfo, parsedLen := uint32(len(d.Value)), make([]byte, 0, binary.MaxVarintLen32)
	if d.Parsed != "" {
		valueInfo |= hasParsed
		parsedLen = binary.AppendUvarint(parsedLen, uint64(len(d.Parsed)))
	}
	tailAt := entrySize + len(d.Key) + len(d.Value) + len(parsedLen) + len(d.Parsed)
	block := slices.Grow([]uint64(nil), (tailAt+len(times)+len(etag)+7)/8)
	e := (*Entry)(unsafe.Pointer(unsafe.SliceData(block)))
	e.Head, e.keyLen, e.valueInfo = d.Head, uint16(len(d.Key)), valueInfo
	// The tail goes to the end of the allocation, so that charges are exact.
	e.tailInfo = form | uint16(8*cap(block)-tailAt)
	rest := e.prefix(8 * cap(block))[entrySize:]
	rest = rest[copy(rest, d.Key):]
	rest = rest[copy(rest, d.Value):]
	rest = rest[copy(rest, parsedLen):]
	rest = rest[copy(rest, d.Parsed):]
	copy(rest[copy(rest, times):], etag)
	return e
}

// Draft returns a draft of the next entry of the item. It lacks the parsed form, which would not
// follow a change of the value.
func (e *Entry) Draft() Draft {
	return Draft{
		Head: e.Head, Key: e.Key(), Value: e.Value(), ETag: e.ETag(), Due: e.Due(),
		Since: e.Since(), Settles: e.Settles(),
	}
}

// Bytes returns the size of the entry's allocation.
func (e *Entry) Bytes() int64 {
	_, tailAt := e.parsedRange()
	return int64(tailAt) + int64(e.tailInfo&tailLenMask)
}

// prefix returns the first n bytes of the block.
func (e *Entry) prefix(n int) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(e)), n) }

func (e *Entry) tail() []byte {
	_, tailAt := e.parsedRange()
	return e.prefix(tailAt + int(e.tailInfo&tailLenMask))[tailAt:]
}

func (e *Entry) valueEnd() int { return entrySize + int(e.keyLen) + int(e.valueInfo&^hasParsed) }

// parsedRange returns the place of the parsed form in the block.
func (e *Entry) parsedRange() (begin, end int) {
	begin = e.valueEnd()
	length := 0
	// Package binary would need a slice, whose end is not known yet.
	for shift, goesOn := 0, e.valueInfo&hasParsed != 0; goesOn; shift += 7 {
		b := e.prefix(begin + 1)[begin]
		length, goesOn = length|int(b&0x7f)<<shift, b >= 0x80
		begin++
	}
	return begin, begin + length
}

// Key returns the key. It shares the memory of the entry, so clone it to keep it.
func (e *Entry) Key() string {
	return unsafe.String((*byte)(unsafe.Pointer(e)), entrySize+int(e.keyLen))[entrySize:]
}

// Value returns the canonical value. Its capacity is its length, so that append copies it.
func (e *Entry) Value() []byte { return e.prefix(e.valueEnd())[entrySize+int(e.keyLen):] }

// Parsed returns the form of the value that decisions read, or "". It shares the memory of the
// entry.
func (e *Entry) Parsed() string {
	begin, end := e.parsedRange()
	if begin == end {
		return ""
	}
	return unsafe.String((*byte)(unsafe.Pointer(e)), end)[begin:]
}

// ETag returns the validator of the value, or "".
func (e *Entry) ETag() string {
	at := e.dueLen()
	if e.tailInfo&spanInTail != 0 {
		at += 2 * instantSize
	}
	etag, _, _ := bytes.Cut(e.tail()[at:], []byte{0})
	return string(etag)
}

// Due returns the time of the next read. It is 0 without one, and for [due.Second].
func (e *Entry) Due() clock.Instant {
	if e.dueLen() == 0 {
		return 0
	}
	return clock.Instant(binary.NativeEndian.Uint64(e.tail()))
}

// Since returns the start of the entry's span, or 0. Package cache explains spans.
func (e *Entry) Since() clock.Instant { return e.spanAt(0) }

// Settles returns when the span settles, or 0.
func (e *Entry) Settles() clock.Instant { return e.spanAt(instantSize) }

func (e *Entry) spanAt(offset int) clock.Instant {
	switch {
	case e.tailInfo&spanFromRead != 0:
		return e.ReadBy()
	case e.tailInfo&spanInTail != 0:
		return clock.Instant(binary.NativeEndian.Uint64(e.tail()[e.dueLen()+offset:]))
	}
	return 0
}

// ReadBy returns the instant by which the value had been read or announced.
func (h *Head) ReadBy() clock.Instant {
	if h.Lag == math.MaxUint16 { // it did not fit
		return clock.End
	}
	return h.Verified.Add(time.Duration(h.Lag) * time.Millisecond)
}

// LagSince returns the lag of a read in milliseconds, rounded up.
func LagSince(start, now clock.Instant) uint16 {
	return uint16(min((now.Sub(start)+time.Millisecond-1)/time.Millisecond, math.MaxUint16))
}

// The entry may be nil for the methods below.

// Is reports whether there is an entry in one of the states.
func (e *Entry) Is(states ...State) bool { return e != nil && slices.Contains(states, e.State) }

// IsValid reports whether there is an entry in a valid state.
func (e *Entry) IsValid() bool { return e != nil && e.State.IsValid() }

// IsUnconfirmed reports whether the entry is Provisional, Granting, or Disputed.
func (e *Entry) IsUnconfirmed() bool { return e.IsValid() && e.State != Trusted }

// HasTwoSides reports whether the entry is Granting or Disputed.
func (e *Entry) HasTwoSides() bool { return e != nil && e.State.HasTwoSides() }

// InDispute reports whether the entry is Granting, Disputed, or Behind.
func (e *Entry) InDispute() bool { return e.Is(Granting, Disputed, Behind) }

// HasItem reports whether the entry has the value of an item, however old.
func (e *Entry) HasItem() bool { return e != nil && e.State != Stub && !e.Absent }

// AwaitsCheck reports whether the entry waits for a read that follows an event.
func (e *Entry) AwaitsCheck() bool { return e != nil && e.Next.IsCheck() }

// AwaitsRecheck reports whether the entry waits for a check other than a confirmation.
func (e *Entry) AwaitsRecheck() bool { return e.AwaitsCheck() && e.Next != due.Confirm }

// HighestVersion returns the highest version known for the item.
func (e *Entry) HighestVersion() uint64 {
	switch {
	case e == nil:
		return 0
	case e.Versioned:
		return max(e.Version, e.Floor)
	}
	return e.Floor
}

// Has reports whether the entry has a value, or an absence.
func (e *Entry) Has(value []byte, absent bool) bool {
	return e != nil && e.State != Stub && e.Absent == absent && bytes.Equal(e.Value(), value)
}

// Matches reports whether the entry has the value and the version of a draft.
func (e *Entry) Matches(d *Draft) bool {
	return e.Has(d.Value, d.Absent) && e.Versioned == d.Versioned && e.Version == d.Version
}
