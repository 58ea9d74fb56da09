package derive

import (
	"errors"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// node is a token. An opening bracket or a CASE also has the nodes up to its end.
type node struct {
	sqltext.Token
	inner span
	// raw is the text as written, with the inner nodes.
	raw string
	// clocks are the uses of the clock that begin at this token.
	clocks []sqltext.ClockUse
}

// span is a part of a text. Its methods accept any index, and do not look into brackets.
type span []node //nolint:recvcheck // only the methods that take nodes change it

// maxDepth bounds the nesting of brackets.
const maxDepth = 200

func parse(text string) (span, error) {
	tokens, err := sqltext.Tokens(text)
	if err != nil {
		return nil, err
	}
	clocks := make(map[int][]sqltext.ClockUse)
	for _, use := range sqltext.ClockUses(text) {
		clocks[use.Start] = append(clocks[use.Start], use)
	}
	open := []span{nil} // the last node of each span opens the next one
	for _, t := range tokens {
		if t.Type == sqltext.Comment || t.Is(";") {
			continue
		}
		top := len(open) - 1
		open[top] = append(open[top], node{Token: t, raw: text[t.Start:t.End], clocks: clocks[t.Start]})
		s := open[top]
		last := len(s) - 1
		if t.Type == sqltext.Word && s.isLabel(last) {
			s[last].Type = sqltext.Quoted
		}
		switch {
		case len(open) > maxDepth:
			return nil, errors.New("its brackets are nested too deeply")
		case s.isAny(last, "( [ case"):
			open = append(open, nil)
		case s.isAny(last, ") ] end") && top == 0:
			return nil, errUnpaired
		case s.isAny(last, ") ] end"):
			open = open[:top]
			opener := &open[top-1][len(open[top-1])-1]
			opener.inner, opener.raw = s[:last], text[opener.Start:t.End]
		}
	}
	if len(open) > 1 {
		return nil, errUnpaired
	}
	return open[0], nil
}

var errUnpaired = errors.New("a bracket, CASE, or END has no partner")

// isLabel reports whether the word at i is a name even if it spells a keyword.
func (s span) isLabel(i int) bool {
	if s.has(i-1, ".") {
		return !s.isNumber(i-2) && !s.isNumber(i)
	}
	return s.has(i-1, "as") && !s.isAny(i, "not materialized")
}

// has reports whether the keywords and symbols of a phrase begin at i.
func (s span) has(i int, phrase string) bool {
	for text := range strings.FieldsSeq(phrase) {
		if i < 0 || i >= len(s) || s[i].Type == sqltext.Quoted || s[i].Text != text {
			return false
		}
		i++
	}
	return true
}

// isAny reports whether the node at i is among some keywords and symbols.
func (s span) isAny(i int, list string) bool {
	for text := range strings.FieldsSeq(list) {
		if s.has(i, text) {
			return true
		}
	}
	return false
}

func (s span) isNumber(i int) bool {
	return i >= 0 && i < len(s) && s[i].Type == sqltext.Word && s[i].Text[0] <= '9'
}

func (s span) isName(i int) bool { return i >= 0 && i < len(s) && s[i].IsName() && !s.isNumber(i) }

// index returns the position of the first keyword or symbol of a list, or the length of the span.
// Some keywords of clauses also occur elsewhere, and do not count there.
func (s span) index(list string) int {
	for i := range s {
		if !s.isAny(i, list) {
			continue
		}
		isElsewhere := s.has(i-1, "distinct from") || s.has(i-1, "within group (") ||
			s.has(i-1, "rows from (") || (s.isAny(i, "left right") && s.has(i+1, "("))
		if !isElsewhere {
			return i
		}
	}
	return len(s)
}

// cut returns the nodes before the first keyword of a list, and the others.
func (s span) cut(list string) (before, rest span) {
	i := s.index(list)
	return s[:i], s[i:]
}

// split returns the parts between the keywords or symbols of a list.
func (s span) split(list string) (parts []span) {
	for len(s) > 0 {
		i := s.index(list)
		parts, s = append(parts, s[:i]), s[min(i+1, len(s)):]
	}
	return parts
}

// conjuncts splits a condition at each AND that does not belong to a BETWEEN.
func (s span) conjuncts() (parts []span) {
	start, isBetween := 0, false
	for i := range s {
		switch {
		case s.has(i, "between"):
			isBetween = true
		case s.has(i, "and") && isBetween:
			isBetween = false
		case s.has(i, "and"):
			parts, start = append(parts, s[start:i]), i+1
		}
	}
	return append(parts, s[start:])
}

// take removes a phrase from the start, and reports whether it was there.
func (s *span) take(phrase string) bool {
	if !s.has(0, phrase) {
		return false
	}
	*s = (*s)[len(strings.Fields(phrase)):]
	return true
}

// takeBrackets removes round brackets from the start, and returns their content.
func (s *span) takeBrackets() (inner span) {
	if s.has(0, "(") {
		inner, *s = (*s)[0].inner, (*s)[1:]
	}
	return inner
}

// takeName removes a name such as app.members.id from the start, and returns its parts.
func (s *span) takeName() (parts []string) {
	for s.isName(0) {
		parts, *s = append(parts, (*s)[0].Text), (*s)[1:]
		if !s.has(0, ".") || !s.isName(1) {
			break
		}
		*s = (*s)[1:]
	}
	return parts
}

// isOneName reports whether the span is a name such as members.id.
func (s span) isOneName() bool {
	name := s.takeName()
	return name != nil && len(s) == 0
}

// names returns the first word of each part of a list.
func (s span) names() (all []string) {
	for _, part := range s.split(",") {
		all = append(all, strings.Join(part.takeName(), "."))
	}
	return all
}

// mentions reports whether a word occurs at any depth.
func (s span) mentions(word string) bool {
	return slices.ContainsFunc(s, func(n node) bool {
		return n.Text == word || n.inner.mentions(word)
	})
}

// unwrapped removes the brackets around an expression. A subquery keeps them.
func (s span) unwrapped() span {
	for len(s) == 1 && s.has(0, "(") && !s.isSubquery(0) {
		s = s[0].inner
	}
	return s
}

const (
	setOperators = "union except intersect"
	limits       = "limit offset fetch"
)

// isSubquery reports whether the node at i is a query in brackets.
func (s span) isSubquery(i int) bool {
	if !s.has(i, "(") {
		return false
	}
	inner := s[i].inner
	if inner.isAny(0, "select with table") || inner.has(0, "values (") {
		return true
	}
	return (len(inner) == 1 || inner.isAny(1, setOperators+" order "+limits)) && inner.isSubquery(0)
}

// text returns SQL with the same tokens.
func (s span) text() string {
	var b strings.Builder
	for i, n := range s {
		if i > 0 && n.Start != s[i-1].End {
			b.WriteByte('\n')
		}
		b.WriteString(n.raw)
	}
	return b.String()
}

// String returns the text on one line.
func (s span) String() string {
	var words []string
	for _, n := range s {
		words = append(words, strings.Fields(n.raw)...)
	}
	return strings.Join(words, " ")
}
