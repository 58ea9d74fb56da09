package derive

import "slices"

// projection says how the rows of a SELECT depend on the rows of its FROM clause.
type projection struct {
	parts []*rows
	// partitions has the columns that are constant within each window and DISTINCT ON.
	partitions [][]*column
	// grouped has the columns that are constant within each group.
	grouped      []*column
	comparesRows bool
	// hasTotals is set for ROLLUP and the like, whose rows with a NULL sum up several groups.
	hasTotals bool
}

func (s span) hasTotals() bool {
	return slices.ContainsFunc([]string{"rollup", "cube", "grouping"}, s.mentions)
}

func (r *reader) projection(in *scope, outputs fields, isDistinct bool) *projection {
	p := &projection{
		parts: in.parts, partitions: in.partitions,
		comparesRows: isDistinct || len(in.grouping) > 0 || len(in.partitions) > 0,
		hasTotals:    in.grouping.hasTotals(),
	}
	if r.isBasic || p.hasTotals {
		return p
	}
	for i, columns := range p.partitions {
		p.partitions[i] = r.determined(columns, in)
	}
	if list, _ := in.grouping.cut("having window"); list.take("group by") {
		for _, part := range list.unwrapped().split(",") {
			p.grouped = append(p.grouped, groupedColumn(part, in, outputs))
		}
		p.grouped = r.determined(p.grouped, in)
	}
	return p
}

// groupedColumn returns the column of a part of GROUP BY, or nil. A name means an input first.
func groupedColumn(s span, in *scope, outputs fields) *column {
	if len(s) != 1 {
		return termOf(s, in).column
	}
	mayBeInput := s.isName(0) && (in.fields.find(s[0].Text) != nil || in.fields.find("") != nil)
	if mayBeInput || s.has(0, "(") {
		return termOf(s, in).column
	}
	return distinctColumns(s, in, outputs)[0]
}

// determined returns the columns in which two joined rows agree if they agree in the given ones.
func (r *reader) determined(given []*column, in *scope) []*column {
	all := given
	for i := 0; i < len(all); i++ {
		c := all[i]
		if c == nil || !c.IsExact || !slices.Contains(in.parts, c.rows) {
			continue
		}
		if c.IsKey {
			for _, f := range c.rows.fields {
				all = merged(all, []*column{f.column})
			}
		}
		for _, l := range r.links {
			if l.isMutual && l.to == c {
				all = merged(all, l.from)
			}
		}
	}
	return all
}

// project links an output to the input whose text it repeats. A link leads back if the rows with
// one value depend only on the inputs with that value.
func (r *reader) project(p *projection, input, output *column) {
	r.link(input, output, repeated)
	lacksInput := func(columns []*column) bool { return !slices.Contains(columns, input) }
	separates := !slices.ContainsFunc(p.partitions, lacksInput) && (input.IsExact || !p.comparesRows)
	if output.isExtreme && lacksInput(p.grouped) {
		separates = false
	}
	output.isSeparate = separates && slices.Contains(p.parts, input.rows)
	switch {
	case !output.isSeparate:
	case p.hasTotals || input.rows.isOptional || output.isExtreme:
		r.link(output, input, padded)
	default:
		r.link(output, input, repeated)
	}
}

// extremeOf returns the argument of an expression that is a call of max or min.
func extremeOf(s span, in *scope) term {
	s = s.unwrapped()
	if len(s) == 4 && s.has(2, "filter (") {
		s = s[:2]
	}
	if len(s) != 2 || !s.isAny(0, "max min") || !s.has(1, "(") {
		return term{}
	}
	// Only for these types do max and min surely return a value that equals a stored one.
	if t := termOf(s[1].inner, in); t.Family == "int" || t.Family == "text" {
		return t
	}
	return term{}
}

// identify links the rows of two equal columns, if both repeat the same key of a table. They then
// stand for the same row, and agree in all its columns.
func (r *reader) identify(from, to *column) {
	key := from.key()
	if r.isBasic || key.Relation == nil || key != to.key() {
		return
	}
	for i, c := range key.Columns {
		if c.IsExact && c.Name != key.Column && !r.hasFailed() {
			r.link(r.sibling(from, i), r.sibling(to, i), identical)
		}
	}
}

// key returns the key of a table that the column repeats, or an empty source.
func (c *column) key() Source {
	for c.input != nil && !c.rows.projection.hasTotals {
		c = c.input
	}
	if !c.IsKey || !c.IsExact {
		return Source{}
	}
	return Source{Relation: c.rows.relation, Column: c.Name}
}

// sibling returns column i of the row whose key c repeats. If a subquery does not select that
// column, it gets a hidden one.
func (r *reader) sibling(c *column, i int) *column {
	if c.input == nil {
		return c.rows.fields[i].column
	}
	input := r.sibling(c.input, i)
	for _, f := range c.rows.fields {
		if f.input == input && !f.isExtreme {
			return f.column
		}
	}
	hidden := &column{rows: c.rows, Column: Column{Type: input.Type}, isExtreme: c.isExtreme}
	r.project(c.rows.projection, input, hidden)
	return hidden
}
