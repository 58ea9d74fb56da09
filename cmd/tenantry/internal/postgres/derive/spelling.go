package derive

import "slices"

// PostgreSQL rewrites the text of a view. These functions give a query and its view one spelling.

// plainFormula removes the brackets and the casts to text that a formula does not need.
func plainFormula(s span, in *scope) (plain span) {
	for len(s) > 0 {
		operand, rest := s.cut("| -")
		operand = plainOperand(operand, in)
		if plain == nil { // || and ->> group from the left
			operand = operand.unwrapped()
		}
		end := 0
		for rest.isAny(end, "| - >") {
			end++
		}
		plain = append(plain, operand...)
		plain = append(plain, rest[:end]...)
		s = rest[end:]
	}
	return plain
}

func plainOperand(s span, in *scope) span {
	value, cast := s.cut(":")
	if len(s) == 2 && s.has(0, "cast (") && s[1].inner.has(len(s[1].inner)-2, "as") {
		inner, typ := s[1].inner.cut("as")
		value = s[1:].around(inner)
		cast, _ = parse("::" + typ[1].raw)
	}
	if last := len(value) - 1; value.has(last, "(") && !value.isSubquery(last) {
		inner := plainFormula(value[last].inner, in)
		value = value.around(inner)
		if last == 0 && inner.index("| -") == len(inner) {
			value = inner
		}
	}
	rest := value
	c, _ := in.column(rest.takeName())
	isText := c == nil || slices.Contains([]string{"text", "bpchar", "citext"}, c.Family)
	if isText && len(cast) == 3 && cast.has(0, ": : text") {
		return value
	}
	return slices.Concat(value, cast)
}

// around returns a copy whose last brackets have another content.
func (s span) around(inner span) span {
	s = slices.Clone(s)
	s[len(s)-1].inner = inner
	return s
}

// equalities returns "a = b" and "a = c" for "a in (b, c)", and nil for any other condition. A view
// keeps a list of constants as it is.
func equalities(s span, in *scope) (all []span) {
	left, list := s.cut("in")
	if len(list) != 2 || list.isSubquery(1) || !termOf(left, in).hasColumn() {
		return nil
	}
	equals, _ := parse("=")
	for _, value := range list[1].inner.split(",") {
		if !termOf(value, in).hasColumn() {
			return nil
		}
		all = append(all, slices.Concat(left, equals, value))
	}
	return all
}

// comparedWith adds the cast by which PostgreSQL compares a citext with a text.
func (t term) comparedWith(other term) term {
	if t.Family == "citext" && other.Type == textType() {
		t.Type = textType()
	}
	return t
}
