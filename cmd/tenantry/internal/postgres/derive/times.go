package derive

import "github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"

// maxSources bounds the sources of a column, which each further subquery could multiply.
const maxSources = maxQueries

// sourcesOf returns the columns from which an expression takes its time. The result is empty for
// NULL and infinity, and nil if the expression may have any other value.
func sourcesOf(s span, in *scope) []Source {
	s = s.unwrapped()
	if s.has(0, "null : :") {
		return []Source{}
	}
	operands, ok := sqltext.Operands(s.text())
	if !ok {
		return nil
	}
	return in.sources(operands)
}

// sources follows operands to their tables. It returns nil if one of them may lead elsewhere.
func (s *scope) sources(operands []sqltext.Operand) []Source {
	all := []Source{}
	for _, o := range operands {
		c, isCertain := s.column(o.Name)
		if !isCertain || c.sources == nil || len(all)+len(c.sources) > maxSources {
			return nil
		}
		for _, source := range c.sources {
			source.Conversion = source.Then(o.Conversion)
			all = append(all, source)
		}
	}
	return all
}
