package derive

import "slices"

// joinWords can begin a join.
const joinWords = "join natural cross inner left right full"

// fromReader reads one FROM clause.
type fromReader struct {
	*reader
	outer *scope
	usage *usage
}

func (r *reader) from(s span, outer *scope, u *usage) (all from) {
	f := fromReader{r, outer, u}
	for _, part := range s.split(",") {
		all = all.beside(f.whole(part, all))
	}
	return all
}

// whole reads joins up to the end of a span. LATERAL sees the rows before them.
func (r fromReader) whole(s span, before from) from {
	result := r.joins(&s, before)
	if len(s) > 0 {
		r.stumble(s, r.outer)
	}
	return result
}

func (r fromReader) joins(s *span, before from) from {
	left := r.item(s, before)
	for s.isAny(0, joinWords) && r.err == nil {
		left = r.join(s, before, left)
	}
	return left
}

func (r fromReader) join(s *span, before, left from) from {
	words, rest := s.cut("join")
	*s = rest
	s.take("join")
	var right from
	if words.isAny(0, "cross natural") {
		right = r.item(s, before.beside(left))
	} else {
		right = r.joins(s, before.beside(left))
	}

	// An outer join keeps the rows of one side or both, even if its condition is false.
	keepsLeft := words.mentions("left") || words.mentions("full")
	keepsRight := words.mentions("right") || words.mentions("full")
	var needy []*rows
	if !keepsLeft {
		needy = left.parts
	}
	if !keepsRight {
		needy = slices.Concat(needy, right.parts)
	}

	result := left.beside(right)
	var shared []string
	switch {
	case words.has(0, "cross"):
	case words.has(0, "natural"):
		if result.fields.find("") != nil {
			r.stumble(slices.Concat(words, rest), r.outer)
		}
		for _, f := range left.fields {
			if right.fields.find(f.name) != nil {
				shared = append(shared, f.name)
			}
		}
	case s.has(0, "using ("):
		s.take("using")
		shared = s.takeBrackets().names()
	default:
		var on span
		s.take("on")
		on, *s = s.cut(joinWords + " on using")
		r.condition(on, r.outer.with(result), r.usage, needy)
	}

	common := new(rows)
	for _, name := range shared {
		a, b := left.fields.find(name), right.fields.find(name)
		common.add(name)
		if a == nil || b == nil {
			common.add("").isMany = true // the positions of the others are unknown
			continue
		}
		r.usage.others = append(r.usage.others, &a.usage, &b.usage)
		r.equate(term{a, a.Type}, term{b, b.Type}, needy)
		switch f := &common.fields[len(common.fields)-1]; {
		case words.mentions("right"):
			f.column = b
		case !words.mentions("full"):
			f.column = a
		}
	}
	if keepsLeft {
		right.makeOptional()
	}
	if keepsRight {
		left.makeOptional()
	}
	isShared := func(f field) bool { return slices.Contains(shared, f.name) }
	result.fields = slices.Concat(common.fields, slices.DeleteFunc(result.fields, isShared))
	if s.has(0, "as") && s.isName(1) {
		common.name, *s = (*s)[1].Text, (*s)[2:]
		result.named = append(result.named, common)
	}
	return result
}

// item reads a table, a subquery, a function, or joins in brackets, with its alias.
func (r fromReader) item(s *span, before from) from {
	isLateral := s.take("lateral")
	var found *rows
	switch {
	case s.isSubquery(0) && isLateral:
		found = r.query(s.takeBrackets(), r.outer.with(before), nil)
	case s.isSubquery(0):
		found = r.query(s.takeBrackets(), r.outer, nil)
	case s.has(0, "("):
		joined := r.whole(s.takeBrackets(), before)
		alias := &rows{fields: joined.fields}
		r.alias(s, alias)
		if alias.name == "" {
			return joined
		}
		return from{alias.fields, []*rows{alias}, joined.parts}
	default:
		found = r.named(s, before)
	}
	r.alias(s, found)
	r.usage.add(&found.usage)
	return from{found.fields, []*rows{found}, []*rows{found}}
}

// alias gives rows the names at the start of a span. Any name may mean a column whose name is
// unknown, so that counts as used.
func (r fromReader) alias(s *span, of *rows) {
	if name := s.takeAlias(); name != "" {
		of.name = name
		of.schema = ""
	}
	of.fields = of.fields.renamed(s.takeBrackets().names())
	for _, f := range of.fields {
		if f.name == "" {
			r.usage.add(&f.usage)
		}
	}
}

// takeAlias removes the name of rows from the start, and returns it, or "".
func (s *span) takeAlias() string {
	s.take("as")
	if !s.isName(0) || s.isAny(0, joinWords+" on using tablesample") {
		return ""
	}
	return s.takeName()[0]
}

// named reads a table, a view, a CTE, or the call of a function.
func (r fromReader) named(s *span, before from) *rows {
	s.take("only")
	start := *s
	name := s.takeName()
	s.take("from") // of ROWS FROM
	if name == nil {
		r.stumble(start, r.outer)
		return new(rows)
	}
	var found *rows
	switch c := r.outer.cte(name[0]); {
	case s.has(0, "("):
		found = unknownRows()
		s.takeBrackets()
		call := start[:len(start)-len(*s)]
		in := r.outer.with(before)
		r.expression(call, in, r.usage)
		if !r.isBasic {
			found = functionRows(call, *s, in)
		}
		s.take("with ordinality")
	case c != nil && len(name) == 1:
		found = r.useCTE(c)
	default:
		found = r.relation(name)
		s.take("*")
	}
	found.name = name[len(name)-1]
	return found
}

func (r *reader) relation(name []string) *rows {
	name = append([]string{""}, name...)
	relation, err := r.catalog.Relation(name[len(name)-2], name[len(name)-1])
	if err != nil {
		r.fail(err)
		return new(rows)
	}
	if relation.View == "" {
		return r.scan(relation)
	}
	view := r.query(r.parse(relation.View), newScope("view "+relation.SQL, r.isBasic), nil)
	var names []string
	for _, c := range relation.Columns {
		names = append(names, c.Name)
	}
	view.schema, view.fields = relation.Schema, view.fields.renamed(names)
	return view
}

func (r *reader) scan(relation *Relation) *rows {
	result := &rows{schema: relation.Schema, relation: relation}
	for _, described := range relation.Columns {
		c := result.add(described.Name)
		c.Column, c.sources = described, []Source{{Relation: relation, Column: described.Name}}
		if relation.IsTable && c.SQL != "" {
			c.changed = "changed." + c.SQL
		}
	}
	r.scans = append(r.scans, result)
	return result
}
