package devproxy

import (
	"slices"
	"strings"
)

// maxOtherDatabases limits the reports. Some frameworks create a database for each test.
const maxOtherDatabases = 16

// writesRows reports whether a message of the server belongs to a write of rows.
//
// A framework creates, clones, and drops its databases from one such as postgres or template1. That
// writes no rows. The name alone proves nothing, because tests may also run in postgres.
//
// A procedure counts, because few only read. A function that writes looks like any SELECT.
func writesRows(f frame) bool {
	switch f.kind() {
	case 'G': // CopyInResponse; the tag COPY also ends a read
		return true
	case 'C': // CommandComplete
		tag := strings.TrimSuffix(string(f.body()), "\x00")
		command, _, _ := strings.Cut(tag, " ")
		return slices.Contains([]string{"INSERT", "UPDATE", "DELETE", "MERGE", "CALL"}, command)
	default:
		return false
	}
}

// noteWrite reports the first write to each database that the node does not read.
func (p *Proxy) noteWrite(database string) {
	if database == p.name || p.OnOtherDatabase == nil {
		return
	}
	p.mu.Lock()
	reports := !p.reported[database] && len(p.reported) < maxOtherDatabases
	if reports {
		p.reported[database] = true
	}
	p.mu.Unlock()
	if reports {
		p.OnOtherDatabase(database, p.name)
	}
}
