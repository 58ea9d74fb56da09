package near

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
	"github.com/tenantry/tenantry/rpc/internal/packed"
)

// record is a copy: a fresh value, or the fresh answer that an item does not exist. It never
// changes.
type record struct {
	head
	tail
}

// tail has the parts of a copy that decisions rarely read.
type tail struct {
	body   packed.List // the parts below
	digest uint64      // names it in renewals
}

// The parts of a body.
const (
	absencePart  = iota // an encoded [tenantryv1.BatchGetError], or empty
	valuePart           // JSON
	versionPart         // a varint, or empty
	tokenPart           // of the freshness
	spellingPart        // the node's spelling of the key if it differs, or empty
)

// head has all that most decisions read of a copy. It begins with a [term]. The kind and the
// caller's spelling of the key follow. The rest is a [decision.Fields], or [Absent].
type head string

// shortKinds take one byte of a head. The byte 0 precedes the name of any other kind.
//
//nolint:gochecknoglobals // constant, and each lookup reads it
var shortKinds = append([]string{""}, decision.InputKinds()...)

// Absent takes the place of the fields of an item that does not exist. No document has them.
const Absent decision.Fields = "\xff"

// IsFresh reports whether a result is a fresh value or a fresh absence.
func IsFresh(r *tenantryv1.BatchGetResult) bool {
	return r.GetFreshness().GetState() == tenantryv1.Freshness_FRESH &&
		(r.GetError() == nil || r.GetError().GetCode() == "not_found")
}

// newRecord returns a copy of a result, unless the client may not keep it. The node spells the key
// as nodeKey.
func newRecord(e entry, nodeKey string, m *tenantryv1.SessionResult,
	since Instant) (record, bool) {
	r, f := m.GetResult(), m.GetResult().GetFreshness()
	absence, err := r.GetError().MarshalVT()
	if err != nil || m.GetKeepMs() == 0 || !IsFresh(r) {
		return record{}, false
	}
	if nodeKey == e.key {
		nodeKey = ""
	}
	const longest = math.MaxUint32 // milliseconds; no sum overflows
	age := min(max(0, f.GetAge().AsDuration()), longest*time.Millisecond)
	keep := time.Duration(min(m.GetKeepMs(), longest)) * time.Millisecond
	c := &tenantryv1.SessionCopy{
		Value: r.GetValue(), Version: f.Version, Token: f.GetToken(), Digest: m.GetDigest(),
	}
	return pack(e, c, absence, nodeKey, termOf(since, age, keep)), true
}

// pack returns the record with the value, the version, the token, and the digest of a copy.
func pack(e entry, c *tenantryv1.SessionCopy, absence []byte, nodeKey string, t term) record {
	version := make([]byte, 0, binary.MaxVarintLen64)
	if c.Version != nil {
		version = binary.AppendUvarint(version, *c.Version)
	}
	body := packed.Append(make([]byte, 0, 512), absence)
	body = packed.Append(body, c.GetValue())
	body = packed.Append(body, version)
	body = packed.Append(body, c.GetToken())
	body = packed.Append(body, nodeKey)

	h := make([]byte, termBytes, 256)
	t.put(h)
	if i := slices.Index(shortKinds, e.kind); i > 0 {
		h = append(h, byte(i))
	} else {
		h = packed.Append(append(h, 0), e.kind)
	}
	h = packed.Append(h, e.key)
	if len(absence) > 0 || e.key == rosterKey {
		h = append(h, Absent...)
	} else {
		h = append(h, decision.Parse(e.kind, c.GetValue())...)
	}
	return record{head(h), tail{packed.List(body), c.GetDigest()}}
}

// size returns the bytes that the head takes in a table, at most.
func (h head) size() int { return len(h) + 1 + len(h)/128 }

func (h head) split() (entry, decision.Fields) {
	kind, rest := shortKinds[h[termBytes]], packed.List(h[termBytes+1:])
	if kind == "" {
		kind, rest = rest.Cut()
	}
	key, rest := rest.Cut()
	return entry{kind, key}, decision.Fields(rest)
}

func (h head) entry() entry {
	e, _ := h.split()
	return e
}

func (r record) part(index int) string {
	text, rest := r.body.Cut()
	for range index {
		text, rest = rest.Cut()
	}
	return text
}

// bytes returns a clone of a part, or nil if it is empty.
func (r record) bytes(index int) []byte { return append([]byte(nil), r.part(index)...) }

// ownBytes estimates the memory outside of the table. The allocator rounds the body up.
func (r record) ownBytes() int64 {
	size := len(r.body) + max(16, len(r.body)/5)
	if spelling := r.part(spellingPart); spelling != "" {
		size += aliasBytes + len(r.entry().kind) + 3*len(spelling)
	}
	return int64(size)
}

// size estimates all memory of the copy, with its share of the room in a table.
func (r record) size() int64 { return r.ownBytes() + int64(r.head.size()*9/8+2*slotBytes) }

// result returns the answer to a read. The caller owns all of it.
func (r record) result(f *tenantryv1.Freshness) *tenantryv1.BatchGetResult {
	result := &tenantryv1.BatchGetResult{Value: r.bytes(valuePart), Freshness: f}
	f.Token = r.bytes(tokenPart)
	if version, n := binary.Uvarint([]byte(r.part(versionPart))); n > 0 {
		f.Version = new(version)
	}
	if absence := r.bytes(absencePart); absence != nil {
		result.Error = new(tenantryv1.BatchGetError)
		_ = result.Error.UnmarshalVT(absence) // newRecord has encoded it
	}
	return result
}
