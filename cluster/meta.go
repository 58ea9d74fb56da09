package cluster

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/hashicorp/memberlist"
)

// Metadata starts with a byte for the format. Fields follow, each with a tag, a length, and a
// value. Readers skip unknown tags, and additional bytes at the end of a number. So later versions
// may add both.
const metaFormat = 1

const (
	tagID = iota + 1
	tagAddress
	tagZone
	tagState
	tagAlgorithm
	tagVersion
	tagFlags
	_ // a reader of 0.8.0 takes this tag for the epoch of the ring
	tagPadding
	tagSources
)

const (
	flagBusLive = 1 << iota
	flagTLS
	// flagShowsID is always set. Without it, a node of 0.8.0 hides this member's ID from clients.
	flagShowsID
)

// maxMeta is the sum of the limits below, in bytes. memberlist panics above 512 bytes, and several
// alive messages should fit into one packet.
const maxMeta = 396

// Limits in bytes.
const (
	maxName      = 128
	maxAddress   = 160
	maxZone      = 32
	maxAlgorithm = 64
	maxVersion   = 32
)

var (
	errFormat    = errors.New("unknown metadata format")
	errTruncated = errors.New("metadata ends within a field")
	errNoID      = errors.New("metadata without an id")
)

// encode adds 0 to 63 bytes of padding, depending on the ID. This works around a bug in memberlist
// (hashicorp/memberlist#263): its broadcast queue can lose one of two messages with the same
// length, such as a refuted suspicion. Padding makes it likely that alive messages of two nodes
// differ in length.
func (m *Meta) encode() []byte {
	b := make([]byte, 0, 192)
	b = append(b, metaFormat)
	b = appendField(b, tagID, m.ID[:])
	b = appendField(b, tagAddress, []byte(m.Address))
	b = appendField(b, tagZone, []byte(m.Zone))
	b = appendField(b, tagState, []byte{byte(m.State)})
	b = appendField(b, tagAlgorithm, []byte(m.Algorithm))
	b = appendField(b, tagVersion, []byte(m.Version))
	b = appendField(b, tagFlags, []byte{m.flags()})
	if m.Sources != (Sources{}) {
		b = appendField(b, tagSources, m.Sources[:])
	}
	return appendField(b, tagPadding, make([]byte, m.ID[len(m.ID)-1]%64))
}

func (m *Meta) flags() byte {
	var flags byte = flagShowsID
	if m.BusLive {
		flags |= flagBusLive
	}
	if m.TLS {
		flags |= flagTLS
	}
	return flags
}

// appendField omits empty values.
func appendField(b []byte, tag byte, value []byte) []byte {
	if len(value) == 0 {
		return b
	}
	return append(append(b, tag, byte(len(value))), value...)
}

// decodeMeta decodes and checks the metadata of a peer.
func decodeMeta(b []byte) (m Meta, err error) {
	if len(b) > memberlist.MetaMaxSize {
		return Meta{}, fmt.Errorf("metadata of %d bytes, limit %d", len(b), memberlist.MetaMaxSize)
	}
	if len(b) == 0 || b[0] != metaFormat {
		return Meta{}, errFormat
	}
	for b = b[1:]; len(b) > 0; {
		if len(b) < 2 || len(b)-2 < int(b[1]) {
			return Meta{}, errTruncated
		}
		end := 2 + int(b[1])
		m.setField(b[0], b[2:end])
		b = b[end:]
	}
	if m.ID == (ID{}) {
		return Meta{}, errNoID
	}
	return m, m.check()
}

// setField ignores unknown tags and truncated numbers.
func (m *Meta) setField(tag byte, value []byte) {
	switch {
	case tag == tagID && len(value) >= len(m.ID):
		m.ID = ID(value[:len(m.ID)])
	case tag == tagAddress:
		m.Address = string(value)
	case tag == tagZone:
		m.Zone = string(value)
	case tag == tagState && len(value) >= 1:
		m.State = knownState(value[0])
	case tag == tagAlgorithm:
		m.Algorithm = string(value)
	case tag == tagVersion:
		m.Version = string(value)
	case tag == tagFlags && len(value) >= 1:
		m.BusLive, m.TLS = value[0]&flagBusLive != 0, value[0]&flagTLS != 0
	case tag == tagSources:
		m.Sources = parseSources(value)
	}
}

func knownState(b byte) State {
	if s := State(b); s <= Leaving {
		return s
	}
	return Joining
}

func (m *Meta) check() error {
	return errors.Join(
		CheckAddress(m.Address),
		CheckZone(m.Zone),
		checkText("algorithm", m.Algorithm, 0, maxAlgorithm),
		checkText("version", m.Version, 0, maxVersion),
	)
}

// CheckName returns why a name is invalid, or nil.
func CheckName(name string) error { return checkText("name", name, 1, maxName) }

// CheckZone returns why a zone is invalid, or nil.
func CheckZone(zone string) error { return checkText("zone", zone, 0, maxZone) }

// CheckLabel returns why a label is invalid, or nil.
func CheckLabel(label string) error { return checkText("label", label, 0, maxLabel) }

// CheckAddress returns why an address is invalid, or nil.
func CheckAddress(address string) error { return checkText("address", address, 1, maxAddress) }

// checkText rejects text that could corrupt a log line or a table. The error quotes at most 40
// bytes.
func checkText(field, s string, minLen, maxLen int) error {
	invalid := func(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) }
	switch {
	case len(s) < minLen:
		return fmt.Errorf("%s: is missing", field)
	case len(s) > maxLen:
		return fmt.Errorf("%s %.40q…: has %d bytes, limit %d", field, s, len(s), maxLen)
	case !utf8.ValidString(s) || strings.ContainsFunc(s, invalid):
		return fmt.Errorf("%s %.40q: has spaces, control characters, or invalid UTF-8", field, s)
	}
	return nil
}
