package kinds

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// warnAboutComments reports SQL that a comment swallows, because YAML has joined their lines. It
// needs the SQL of a kind as the file has it.
func (p *parser) warnAboutComments(at string, spec *kindSpec) {
	p.warnAboutComment(at, spec, "postgres.", "query", spec.Postgres.Query)
	for _, name := range slices.Sorted(maps.Keys(spec.Postgres.Tables)) {
		entry := spec.Postgres.Tables[name]
		p.warnAboutComment(at, spec, "postgres.tables."+name+".", "tenant", entry.Tenant)
		p.warnAboutComment(at, spec, "postgres.tables."+name+".", "key", entry.Key)
	}
}

func (p *parser) warnAboutComment(at string, spec *kindSpec, parent, name, sql string) {
	tokens, _ := sqltext.Tokens(sql)
	isLineComment := func(t sqltext.Token) bool {
		return t.Type == sqltext.Comment && strings.HasPrefix(t.Text, "--")
	}
	if !slices.ContainsFunc(tokens, isLineComment) {
		return
	}
	key := at + "." + parent + name
	var text string
	switch line := swallowedLine(sql, p.r.Unfolded(key)); {
	case line != "":
		text = fmt.Sprintf("YAML joins the lines of the %s, so a -- comment swallows %.80q", name, line)
	case !strings.Contains(strings.TrimSpace(sql), "\n"): // a tool such as Helm may have joined them
		text = "the " + name + " is one line, so all after -- is a comment"
	default:
		return
	}
	text += "; write " + name + ": | to keep its lines"
	if p.r.HasProblem(key) { // an invalid file shows no warnings, and this may be the cause
		p.r.Add(key, "%s", text)
		return
	}
	p.note(at, spec, parent+name, text)
}

// swallowedLine returns the first line with SQL that only the unfolded text has, or "".
func swallowedLine(folded, unfolded string) string {
	kept := withoutComments(folded)
	written := withoutComments(unfolded)
	if len(written) <= len(kept) {
		return ""
	}
	i := 0 // a constant over several lines differs in its white space
	for i < len(kept) && slices.Equal(strings.Fields(kept[i].Text), strings.Fields(written[i].Text)) {
		i++
	}
	start := strings.LastIndexByte(unfolded[:written[i].Start], '\n') + 1
	line, _, _ := strings.Cut(unfolded[start:], "\n")
	return strings.TrimSpace(line)
}

func withoutComments(sql string) []sqltext.Token {
	tokens, _ := sqltext.Tokens(sql)
	return slices.DeleteFunc(tokens, func(t sqltext.Token) bool { return t.Type == sqltext.Comment })
}
