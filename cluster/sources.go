package cluster

import (
	"bytes"
	"crypto/sha256"
)

// Sources has a hash of a node's origin in its first half, and a hash of its bus in the second. It
// is zero if the node announces neither.
type Sources [2 * sourceBytes]byte

const sourceBytes = 4

// sources returns zero if a label or keys already keep other clusters away.
func (c Config) sources() (s Sources) {
	if c.Label != defaultLabel || len(c.Keys) > 0 || c.Origin == "" || c.Bus == "" {
		return s
	}
	origin, bus := sha256.Sum256([]byte(c.Origin)), sha256.Sum256([]byte(c.Bus))
	copy(s[:sourceBytes], origin[:])
	copy(s[sourceBytes:], bus[:])
	return s
}

// parseSources returns zero for a truncated value.
func parseSources(value []byte) (s Sources) {
	if len(value) >= len(s) {
		copy(s[:], value)
	}
	return s
}

// isForeign reports whether both the origin and the bus differ. One of them may differ while
// operators move it, node by node.
func (s Sources) isForeign(other Sources) bool {
	return s != Sources{} && other != Sources{} &&
		!bytes.Equal(s[:sourceBytes], other[:sourceBytes]) &&
		!bytes.Equal(s[sourceBytes:], other[sourceBytes:])
}
