package derive

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// labeled splits an entry of a select list into its expression and its name, which may be unknown.
func (r *reader) labeled(s span) (expression span, name string) {
	last := len(s) - 1
	if s.has(last-1, "as") {
		return s[:last-1], s[last].Text
	}
	const endings = "case isnull notnull varying precision zone year month day hour minute second"
	if last > 0 && s.isName(last) && !s.isAny(last, endings) {
		endsOperand := s[last-1].Type != sqltext.Symbol || s.isAny(last-1, "( [")
		const operators = "and or not is like ilike to from zone collate escape over"
		if endsOperand && !s.isAny(last-1, operators) {
			return s[:last], s[last].Text
		}
	}
	rest := s
	isPlain := rest.takeName() != nil && (len(rest) == 0 || (len(rest) == 3 && rest.has(0, ": :")))
	if r.isBasic && !isPlain {
		return s, ""
	}
	return s, defaultName(s)
}

// defaultName returns the name that PostgreSQL gives to an expression without a label, or "" if
// that is unknown. A wrong name would hide the column from the outer query.
func defaultName(s span) string {
	s = s.unwrapped()
	last := len(s) - 1
	switch {
	case s.has(last-2, ": :"):
		return defaultName(s[:last-2])
	case last == 0 && s.has(0, "case"):
		_, otherwise := s[0].inner.cut("else")
		otherwise.take("else")
		return defaultName(otherwise)
	case s.isAny(0, "null true false not cast treat trim"):
		return ""
	}
	name := s.takeName()
	s.takeBrackets()
	for s.take("filter") || s.take("over") {
		s.takeBrackets()
	}
	if name == nil || len(s) > 0 {
		return ""
	}
	return name[len(name)-1]
}

// setFunction returns the columns of a common function that returns rows. Without any, it has one
// column, which takes the name of its rows. So has unnest, unless its elements are rows.
func setFunction(name string) (columns []string, isKnown bool) {
	switch strings.Replace(name, "jsonb_", "json_", 1) {
	case "unnest", "generate_series", "generate_subscripts", "string_to_table",
		"regexp_split_to_table", "regexp_matches", "json_path_query", "json_object_keys":
		return nil, true
	case "json_array_elements", "json_array_elements_text":
		return []string{"value"}, true
	case "json_each", "json_each_text":
		return []string{"key", "value"}, true
	}
	return nil, false
}

// makesRows reports whether an entry of a select list may decide how many rows exist.
func (s span) makesRows() bool {
	return slices.ContainsFunc(s, func(n node) bool {
		_, ok := setFunction(n.Text)
		return ok || n.inner.makesRows()
	})
}

// functionRows returns the columns of a call in FROM. The rest may begin with its alias.
func functionRows(call, rest span, in *scope) *rows {
	hasOrdinality := rest.take("with ordinality")
	alias := rest.takeAlias()
	definitions := rest.takeBrackets()
	first, _ := definitions.cut(",")
	names, isKnown := setFunction(call[0].Text)
	switch {
	case len(first) > 1: // a list with types is complete
		names = definitions.names()
	case !isKnown, call.has(0, "unnest") && !isPlainArray(call[1].inner, in):
		return unknownRows()
	case names == nil:
		names = []string{cmp.Or(alias, call[0].Text)}
	}
	result := new(rows)
	for _, name := range names {
		result.add(name)
	}
	if hasOrdinality {
		result.add("ordinality")
	}
	return result
}

// isPlainArray reports whether an expression is sure to be an array whose elements are no rows.
func isPlainArray(s span, in *scope) bool {
	s = s.unwrapped()
	last := len(s) - 1
	switch {
	case len(s.split(",")) > 1:
		return false
	case s.has(last-3, ": :") && s.has(last, "["):
		return s.isAny(last-1, "text varchar int integer bigint uuid")
	case last == 1 && s.isAny(0, "string_to_array regexp_split_to_array"):
		return true
	case last == 1 && s.isAny(0, "coalesce array_append array_cat array_remove"):
		first, _ := s[1].inner.cut(",")
		return isPlainArray(first, in)
	case last == 1 && s.has(0, "array ["):
		isNoText := func(n node) bool { return n.Type != sqltext.String && !n.Is(",") }
		return !slices.ContainsFunc(s[1].inner, isNoText)
	case s.index("|") < len(s):
		return slices.ContainsFunc(s.split("|"), func(part span) bool { return isPlainArray(part, in) })
	}
	return termOf(s, in).IsPlainArray
}
