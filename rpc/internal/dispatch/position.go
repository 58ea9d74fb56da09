package dispatch

import (
	"encoding/binary"

	"github.com/tenantry/tenantry/rpc/internal/definition"
	"github.com/tenantry/tenantry/shard"
)

// A position has the layout, with big-endian numbers:
//
//	format (1) | history (8) | kinds (3) | change (5) | mark (8)
//
// Kinds is the start of the hash of all kinds.
const (
	positionFormat = 1
	positionSize   = 1 + 3*8
	changeMask     = 1<<40 - 1 // a position beyond it counts as too old
)

func encodePosition(p *shard.WatchPosition, kinds definition.Hash) []byte {
	b := append(make([]byte, 0, positionSize), positionFormat)
	b = binary.BigEndian.AppendUint64(b, p.History)
	b = binary.BigEndian.AppendUint64(b, uint64(kinds&^changeMask)|(p.Change&changeMask))
	return binary.BigEndian.AppendUint64(b, p.Mark)
}

// decodePosition returns nil for no position. An invalid one counts as too old. So does one from
// other kinds, because the client's values differ without any change.
func decodePosition(b []byte, kinds definition.Hash) *shard.WatchPosition {
	if len(b) == 0 {
		return nil
	}
	p := new(shard.WatchPosition)
	if len(b) != positionSize || b[0] != positionFormat {
		return p
	}
	kindsAndChange := binary.BigEndian.Uint64(b[9:])
	if definition.Hash(kindsAndChange&^changeMask) != kinds&^changeMask {
		return p
	}
	p.History = binary.BigEndian.Uint64(b[1:])
	p.Change = kindsAndChange & changeMask
	p.Mark = binary.BigEndian.Uint64(b[17:])
	return p
}

// SetMark replaces the mark in a position.
func SetMark(position []byte, mark uint64) {
	if len(position) == positionSize {
		binary.BigEndian.PutUint64(position[positionSize-8:], mark)
	}
}
