package derive

import (
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// expression reads the subqueries and windows of any expressions, and notes what they use.
func (r *reader) expression(s span, in *scope, u *usage) {
	for i, n := range s {
		for _, use := range n.clocks {
			clock := Clock{ClockUse: use, Sources: in.sources(use.Operands), Inside: in.view}
			u.clocks = append(u.clocks, clock)
		}
		switch {
		case s.isSubquery(i):
			found := r.query(n.inner, in, nil)
			u.add(found.whole())
			if len(found.fields) == 1 && !r.isBasic {
				in.scalars[n.Start] = found.fields[0].column
			}
		case s.has(i-1, "( over"):
			in.partitions = append(in.partitions, partitionOf(s[i+1:], in))
		case s.isName(i) && !s.has(i-1, "."):
			noteName(s[i:], in, u)
		}
		if !s.isSubquery(i) {
			r.expression(n.inner, in, u)
		}
	}
}

// noteName notes the function, the column, or the whole row at the start of a span.
func noteName(s span, in *scope, u *usage) {
	name := s.takeName()
	c, _ := in.column(name)
	if c != nil && !s.has(0, "(") {
		u.add(&c.usage)
		return
	}
	if whole := in.rows(name); whole != nil {
		u.add(whole.whole())
	}
	// Without brackets, m.is_active may be a call too.
	call := Call{Name: name[len(name)-1]}
	for _, argument := range s.takeBrackets().split(",") {
		call.Arguments = append(call.Arguments, sourcesOf(argument, in))
	}
	u.calls = append(u.calls, call)
}

// partitionOf returns the columns of PARTITION BY in the window at the start of a span.
func partitionOf(s span, in *scope) (all []*column) {
	for _, definition := range in.windows {
		if s.isName(0) && definition.has(1, "as (") && definition[0].Text == s[0].Text {
			s = definition[2:]
		}
	}
	window := s.takeBrackets()
	if !window.take("partition by") {
		return nil
	}
	list, _ := window.cut("order")
	for _, part := range list.split(",") {
		all = append(all, termOf(part, in).column)
	}
	return all
}

// condition reads a condition for which NULL is as good as false. The rows in needy count only if
// it is true.
func (r *reader) condition(s span, in *scope, u *usage, needy []*rows) {
	s = s.unwrapped()
	if parts := s.split("or"); len(parts) > 1 {
		r.alternatives(parts, in, u, needy)
		return
	}
	if parts := s.conjuncts(); len(parts) > 1 {
		for _, part := range parts {
			r.condition(part, in, u, needy)
		}
		return
	}
	switch parts := equalities(s, in); {
	case r.isBasic:
	case len(parts) == 1:
		s = parts[0]
	case len(parts) > 1:
		r.alternatives(parts, in, u, needy)
		return
	}
	if len(s) == 2 && s.has(0, "exists") && s.isSubquery(1) {
		u.add(&r.query(s[1].inner, in, needy).usage)
		return
	}
	r.comparison(s, in, u, needy)
}

// comparison reads a condition without parts.
func (r *reader) comparison(s span, in *scope, u *usage, needy []*rows) {
	left, right := s.cut("= in")
	last := len(right) - 1
	isAny := right.has(0, "= any") || (right.has(0, "= some") && !r.isBasic)
	isMembership := (last == 1 && right.has(0, "in")) || (last == 2 && isAny)
	lefts := termsOf(left, in)
	var rights []term
	if isMembership && right.isSubquery(last) {
		r.expression(left, in, u)
		if !slices.ContainsFunc(lefts, term.hasColumn) { // NOT IN
			needy = nil
		}
		members := r.query(right[last].inner, in, needy)
		u.add(members.whole())
		for _, f := range members.fields[:members.fields.counted()] {
			rights = append(rights, term{f.column, f.Type})
		}
		needy = append(slices.Clip(needy), members)
	} else {
		r.expression(s, in, u)
		r.nullTest(s, in, needy)
		if f := flagOf(s, in); f.column != nil && slices.Contains(needy, f.column.rows) {
			r.flags = append(r.flags, f)
		}
		lefts = termsOf(left, in) // now with its subqueries
		if right.has(0, "=") {
			rights = termsOf(right[1:], in)
		}
	}
	if !slices.ContainsFunc(rights, term.hasColumn) {
		r.hasFilter = true
		left.take("not")
		subject, _ := left.cut("is < > !")
		if c := termOf(subject, in).column; c != nil {
			c.isFiltered = true
		}
	}
	if !slices.ContainsFunc(lefts, term.hasColumn) {
		r.hasFilter = true
	}
	if len(lefts) == len(rights) {
		for i := range lefts {
			r.equate(lefts[i], rights[i], needy)
		}
	}
}

// equate links two terms that must be equal for the rows in needy to count.
func (r *reader) equate(a, b term, needy []*rows) {
	if !r.isBasic {
		a = a.comparedWith(b)
		b = b.comparedWith(a)
	}
	if !a.isLike(b) {
		return
	}
	for _, pair := range [][2]*column{{a.column, b.column}, {b.column, a.column}} {
		from, to := pair[0], pair[1]
		if !slices.Contains(needy, to.rows) {
			continue
		}
		r.links = append(r.links, link{
			from: []*column{from}, to: to, relates: equal, isLoose: !a.IsExact,
			isCast: to.Type != a.Type, isMutual: a.IsExact && slices.Contains(needy, from.rows),
		})
		r.identify(from, to)
	}
}

// term is an expression that has the text of a column, and is NULL with it. Any other expression
// has no column.
type term struct {
	column *column
	Type
}

func (t term) hasColumn() bool { return t.column != nil }

// isLike reports whether two terms have columns, and compare without a conversion.
func (t term) isLike(o term) bool {
	return t.hasColumn() && o.hasColumn() && t.Type == o.Type && t.Family != ""
}

func textType() Type { return Type{Family: "text", IsExact: true} }

// termsOf returns the members of a row such as (a, b), or else one term.
func termsOf(s span, in *scope) (all []term) {
	if len(s) == 2 && s.has(0, "row (") && !in.isBasic {
		s = s[1:]
	}
	for _, part := range s.unwrapped().split(",") {
		all = append(all, termOf(part, in))
	}
	return all
}

// valueWords look like columns.
const valueWords = "null true false not user current_user session_user system_user current_role " +
	"current_schema current_catalog current_date current_time current_timestamp localtime " +
	"localtimestamp"

func termOf(s span, in *scope) term {
	s = s.unwrapped()
	var t term
	rest := s
	switch {
	case s.has(0, "cast ("):
		value, typ := s[1].inner.cut("as")
		typ.take("as")
		t, rest = termOf(value, in).cast(typ), s[2:]
	case s.isSubquery(0):
		rest = s[1:]
		if c := in.scalars[s[0].Start]; c != nil {
			t = term{c, c.Type}
		}
	case s.has(0, "("):
		t = termOf(rest.takeBrackets(), in)
	case !s.isAny(0, valueWords):
		if c, isCertain := in.column(rest.takeName()); isCertain {
			t = term{c, c.Type}
		}
	}
	for rest.take(": :") {
		var typ span
		typ, rest = rest.cut(":")
		t = t.cast(typ)
	}
	if t.column == nil || len(rest) > 0 {
		return formulaOf(s, in)
	}
	return t
}

// cast applies a cast that keeps the text.
func (t term) cast(typ span) term {
	switch strings.ToLower(familyOf(typ)) {
	case "text":
		if t.Family == "" { // its collation may ignore case
			return t
		}
		return term{t.column, textType()}
	case t.Family:
		return t
	}
	return term{}
}

// formula is a text that the columns of one row determine, such as 'org-' || id or lower(email). It
// is NULL if they are.
type formula struct {
	in *scope
	column
	makesText bool
}

func formulaOf(s span, in *scope) term {
	if !in.isBasic {
		s = plainFormula(s, in)
	}
	f := &formula{in: in}
	if !f.read(s) || f.rows == nil || !f.makesText {
		return term{}
	}
	f.Type = textType()
	return term{&f.column, f.Type}
}

func (f *formula) write(sql string) { f.SQL, f.changed = f.SQL+sql, f.changed+sql }

func (f *formula) read(s span) bool {
	for {
		if !f.operand(&s) {
			return false
		}
		for s.take(": : text") {
			f.write("::text")
		}
		if !s.take("| |") {
			return len(s) == 0
		}
		f.makesText = true
		f.write(" || ")
	}
}

func (f *formula) operand(s *span) bool {
	if s.isAny(0, "lower upper md5") && s.has(1, "(") {
		f.makesText = true
		f.write((*s)[0].Text)
		*s = (*s)[1:]
	}
	switch {
	case len(*s) == 0 || s.isAny(0, valueWords):
		return false
	case (*s)[0].Type == sqltext.String:
		f.write((*s)[0].raw)
		*s = (*s)[1:]
		return true
	case s.has(0, "("):
		f.write("(")
		defer f.write(")")
		return f.read(s.takeBrackets())
	}
	c, isCertain := f.in.column(s.takeName())
	if !isCertain || c.changed == "" || c.HasCollation || (f.rows != nil && f.rows != c.rows) {
		return false
	}
	f.rows, f.SQL, f.changed = c.rows, f.SQL+c.SQL, f.changed+c.changed
	if s.take("- > >") {
		f.makesText = true
		f.write(" ->> ")
		return f.operand(s)
	}
	return c.IsExact || c.Family == "citext"
}
