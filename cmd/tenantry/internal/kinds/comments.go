package kinds

import (
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/sqltext"
)

// warnAboutComments needs the SQL of a kind as the file has it.
func (p *parser) warnAboutComments(at string, spec *kindSpec) {
	tokens, _ := sqltext.Tokens(spec.Postgres.Query)
	isOneLine := !strings.Contains(strings.TrimSpace(spec.Postgres.Query), "\n")
	if isOneLine && len(tokens) > 0 && strings.HasPrefix(tokens[len(tokens)-1].Text, "--") {
		p.note(at, spec, "postgres.query", "the query is one line, so all after -- is a comment; "+
			"write query: | to keep its lines")
	}
}
