package depend

import (
	"slices"
	"strings"
	"unicode"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// Tables returns the entries as a kind would have them.
func (d *Derivation) Tables() []kinds.Table {
	all := make([]kinds.Table, len(d.Entries))
	for i, e := range d.Entries {
		all[i] = e.Table
	}
	return all
}

// Lines returns the entries and all notes as lines of YAML.
func (d *Derivation) Lines() []string {
	lines := comments(d.Notes...)
	for _, e := range d.Entries {
		lines = slices.Concat(lines, comments(e.Notes...), []string{e.String()})
	}
	return lines
}

// Stamp returns the stamp for entries that have the comments of the derivation.
func (d *Derivation) Stamp(query string, tables []kinds.Table) kinds.Stamp {
	isEntry := func(line string) bool { return !strings.HasPrefix(line, "#") }
	comments := slices.DeleteFunc(d.Lines(), isEntry)
	stamp := kinds.NewStamp(query, tables, comments)
	areOurs := stamp == kinds.NewStamp(query, d.Tables(), comments) // and not of an earlier release
	if d.IsComputed() && areOurs {
		return stamp.Computed()
	}
	return stamp
}

// notesBeyond returns the notes about unseen changes that a stamp does not know.
func (d *Derivation) notesBeyond(stamp kinds.Stamp) (notes []string) {
	isNew := func(line string) bool { return !stamp.HasComment(line) }
	for _, note := range d.Notes {
		if stamp != "" && slices.ContainsFunc(comments(note), isNew) {
			notes = append(notes, note)
		}
	}
	return notes
}

// comments returns sentences as lines of YAML.
func comments(notes ...string) (lines []string) {
	const width = 90
	isGap := func(c rune) bool { return c == ' ' || !unicode.IsPrint(c) }
	for _, note := range notes {
		line := "#"
		for word := range strings.FieldsFuncSeq(note, isGap) {
			if len(line)+len(word) >= width && line != "#" {
				lines = append(lines, line)
				line = "#"
			}
			line += " " + word
		}
		lines = append(lines, line)
	}
	return lines
}
