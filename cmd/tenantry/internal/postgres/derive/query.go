package derive

import (
	"fmt"
	"slices"
	"strconv"
)

// query reads a whole query. The rows in needy count only if it has a result, as with EXISTS.
func (r *reader) query(s span, in *scope, needy []*rows) *rows {
	r.queries++
	if r.hasFailed() {
		return new(rows)
	}
	if s.take("with") {
		in = r.with(&s, in)
	}
	firstScan := len(r.scans)
	body, tail := s.cut("order " + limits)
	var result *rows
	if parts := body.split(setOperators); len(parts) == 1 && body.has(0, "select") {
		result = r.selection(body[1:], tail, in, needy)
	} else {
		result = r.compound(body, in)
		r.expression(tail, in.with(from{fields: result.fields}), &result.usage)
		if len(tail) > 0 {
			result.usage.add(result.whole())
		}
	}
	if tail.index(limits) < len(tail) { // any row may push out another
		result = r.limited(result)
	}
	result.scans = r.scans[firstScan:]
	return result
}

// limited returns some of the rows. No link leads back to them.
func (r *reader) limited(all *rows) *rows {
	some := r.combine([]*rows{all}, func(Type) bool { return false })
	some.projection = new(projection)
	for i, f := range some.fields {
		f.input = all.fields[i].column
	}
	return some
}

// with reads the queries of WITH, and returns the scope that has them.
func (r *reader) with(s *span, in *scope) *scope {
	isRecursive := s.take("recursive")
	in = in.with(from{})
	in.ctes = make(map[string]*cte)
	for hasMore := true; hasMore; hasMore = s.take(",") {
		start, name := *s, s.takeName()
		c := &cte{columns: s.takeBrackets().names(), scope: in}
		s.take("as")
		s.take("not")
		s.take("materialized")
		if len(name) != 1 || !s.isSubquery(0) {
			r.stumble(start, in)
			break
		}
		c.body = s.takeBrackets()
		for s.isAny(0, "search cycle") { // these end with the name of a new column
			end := s.index("set")
			if s.has(0, "cycle") {
				end = s.index("using")
			}
			*s = (*s)[min(end+2, len(*s)):]
		}
		if !isRecursive { // only the later queries see it
			in = in.with(from{})
			in.ctes = make(map[string]*cte)
		}
		in.ctes[name[0]] = c
	}
	return in
}

// useCTE reads a query of WITH for one of its uses.
func (r *reader) useCTE(c *cte) *rows {
	if c.isOpen {
		c.isRecursive = true
		return unknownRows()
	}
	c.isOpen = true
	result := r.query(c.body, c.scope, nil)
	c.isOpen = false
	if c.isRecursive { // any row may lead to another
		result.usage.add(result.whole())
		result = r.combine([]*rows{result}, func(Type) bool { return false })
		result.add("").isMany = true // of SEARCH and CYCLE
	}
	result.fields = result.fields.renamed(c.columns)
	return result
}

func unknownRows() *rows {
	result := new(rows)
	result.add("").isMany = true
	return result
}

// compound reads the branches of UNION, EXCEPT, and INTERSECT. There may be only one.
func (r *reader) compound(s span, in *scope) *rows {
	var branches []*rows
	comparesRows := s.index("except intersect") < len(s)
	operator := -1 // its position before the part
	for i, part := range s.split(setOperators) {
		onlyRemoves := s.isAny(operator, "except intersect")
		operator += len(part) + 1
		keepsAll := part.take("all")
		part.take("distinct")
		comparesRows = comparesRows || (i > 0 && !keepsAll)
		firstScan := len(r.scans)
		branch := r.branch(part, in)
		branch.scans = r.scans[firstScan:]
		branch.onlyRemoves = onlyRemoves
		branches = append(branches, branch)
	}
	if len(branches) == 0 {
		r.stumble(s, in)
		return new(rows)
	}
	if len(branches) == 1 {
		return branches[0]
	}
	result := r.combine(branches, func(t Type) bool { return t.IsExact || !comparesRows })
	if comparesRows {
		result.usage.add(result.whole())
	}
	return result
}

func (r *reader) branch(s span, in *scope) *rows {
	result := new(rows)
	switch {
	case s.has(0, "select"):
		return r.selection(s[1:], nil, in, nil)
	case s.has(0, "table"):
		return r.selection(slices.Concat(r.parse("* from"), s[1:]), nil, in, nil)
	case len(s) == 1 && s.isSubquery(0):
		return r.query(s[0].inner, in, nil)
	case s.has(0, "values ("):
		r.expression(s[1:], in, &result.usage)
		for i, value := range s[1].inner.split(",") {
			result.add(fmt.Sprint("column", i+1)).isMany = value.has(len(value)-1, "*")
		}
	default:
		r.stumble(s, in)
	}
	return result
}

// combine returns rows that come from some branches. Separates tells whether the rows with one
// value in a column of that type depend only on the branches' rows with that value.
func (r *reader) combine(branches []*rows, separates func(Type) bool) *rows {
	result, counted := new(rows), len(branches[0].fields)
	for _, b := range branches {
		result.usage.add(&b.usage)
		if b.fields.counted() < len(branches[0].fields) {
			counted = min(counted, b.fields.counted())
			result.usage.add(b.whole())
		}
	}
	for i, first := range branches[0].fields {
		c := result.add(first.name)
		if i >= counted {
			c.isMany = first.isMany
			c.usage.add(&first.usage)
			continue
		}
		var inputs []*column
		var types []Type
		c.sources = []Source{}
		for _, b := range branches {
			input := b.fields[i].column
			inputs = append(inputs, input)
			if !b.onlyRemoves {
				c.branches = append(c.branches, input)
			}
			c.usage.add(&input.usage)
			c.sources = merged(c.sources, input.sources)
			if input.Family != "" {
				types = merged(types, []Type{input.Type})
			}
		}
		if slices.ContainsFunc(inputs, func(input *column) bool { return input.sources == nil }) {
			c.sources = nil
		}
		if len(types) != 1 { // a conversion may change the text
			c.isSeparate = separates(Type{})
			continue
		}
		c.Type = types[0]
		c.isSeparate = separates(c.Type)
		r.links = append(r.links, link{from: inputs, to: c, relates: repeated})
		for _, input := range inputs {
			if c.isSeparate {
				r.link(c, input, repeated)
			}
		}
	}
	return result
}

// selection reads the clauses after the word SELECT. The tail has ORDER BY and the limits.
func (r *reader) selection(s, tail span, outer *scope, needy []*rows) *rows {
	s.take("all")
	isDistinct := s.take("distinct")
	var distinctOn span
	if s.take("on") {
		distinctOn = s.takeBrackets()
	}
	s, grouping := s.cut("group having window")
	s, where := s.cut("where")
	list, tables := s.cut("from")
	tables.take("from")
	where.take("where")

	result := new(rows)
	in := outer.with(r.from(tables, outer, &result.usage))
	in.grouping = grouping
	// An aggregate has a result even without rows.
	mayAggregate := len(grouping) > 0 || list.mentions("(") || tail.mentions("(")
	if mayAggregate || distinctOn != nil {
		needy = nil
	}
	r.condition(where, in, &result.usage, slices.Concat(in.parts, needy))

	if _, windows := grouping.cut("window"); len(windows) > 0 && !r.isBasic {
		in.windows = windows[1:].split(",")
	}
	for _, target := range list.split(",") {
		if r.hasFailed() {
			break
		}
		r.target(target, in, result)
	}
	others := slices.Concat(distinctOn, grouping, tail)
	r.expression(others, in, &result.usage)
	if distinctOn != nil {
		in.partitions = append(in.partitions, distinctColumns(distinctOn, in, result.fields))
	}

	result.projection = r.projection(in, result.fields, isDistinct)
	for i, f := range result.fields {
		isMentioned := f.name == "" || others.mentions(f.name) || others.mentions(strconv.Itoa(i+1))
		if isMentioned || (isDistinct && distinctOn == nil) {
			result.usage.add(&f.usage)
		}
		if f.input != nil {
			r.project(result.projection, f.input, f.column)
		}
	}
	return result
}

// target adds the columns for one entry of a select list.
func (r *reader) target(s span, in *scope, result *rows) {
	if s.has(len(s)-1, "*") {
		all, rest := in.fields, s
		if named := in.rows(rest.takeName()); named != nil {
			all = named.fields
		} else if len(s) > 1 {
			all = unknownRows().fields
			r.expression(s, in, &result.usage)
		}
		for _, f := range all {
			c := result.add(f.name)
			c.Type, c.sources, c.isMany = f.Type, f.sources, f.isMany
			c.usage.add(&f.usage)
			c.input = f.column
			c.isCopy = true
		}
		return
	}
	s, name := r.labeled(s)
	c := result.add(name)
	r.expression(s, in, &c.usage)
	t := termOf(s, in)
	if extreme := extremeOf(s, in); extreme.hasColumn() && !r.isBasic {
		t = extreme
		c.isExtreme = true
	}
	if !t.hasColumn() {
		t = r.computed(s, in)
	}
	c.input = t.column
	c.isCopy = t.hasColumn() && s.isOneName()
	c.spelled, c.pattern = spellingOf(s, in)
	c.constant = literalOf(s).tenant()
	c.Type = t.Type
	c.sources = sourcesOf(s, in)
	if s.makesRows() {
		result.usage.add(&c.usage)
	}
}

// distinctColumns returns the columns of DISTINCT ON. A number or a name means an output first.
func distinctColumns(s span, in *scope, outputs fields) (all []*column) {
	for _, part := range s.split(",") {
		part = part.unwrapped()
		c := termOf(part, in).column
		if len(part) == 1 && outputs.find("") != nil {
			c = nil
		}
		for i, f := range outputs {
			isNumbered := i < outputs.counted() && part.has(0, strconv.Itoa(i+1))
			if len(part) == 1 && (isNumbered || part[0].Text == f.name) {
				c = f.input
				if f.isExtreme {
					c = nil
				}
			}
		}
		all = append(all, c)
	}
	return all
}
