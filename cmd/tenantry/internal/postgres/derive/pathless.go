package derive

import (
	"slices"
	"strings"
)

// pathless limits the tenants that a scan concerns, without a path from its columns to them.
type pathless struct {
	// constants has the SQL of the only tenants, unless it is nil.
	constants []string
	// flags has conditions over a changed row. A row counts only if it meets them all.
	flags []string
}

// naming returns the tenants of a changed row, and whether NULL stands for all.
func (p pathless) naming() (tenants Naming, nullIsAll bool) {
	if p.constants == nil && p.flags != nil {
		return Naming{{Result: "null", Rest: " where " + strings.Join(p.flags, " and ")}}, true
	}
	for _, sql := range p.constants {
		tenants = append(tenants, Expression{Input: sql})
	}
	return tenants, false
}

// narrow sets Narrowed if each scan of the table has a path, a constant tenant, or a flag.
func (t *Table) narrow(scans []*rows, tenants *search) {
	if len(t.Tenant) > 0 {
		return
	}
	var all, withoutStrayNulls Naming
	hasNull := false
	for _, scan := range scans {
		if scan.relation != t.Relation {
			continue
		}
		naming := tenants.naming(scan)
		nullIsAll := tenants.of(scan).reachesAll()
		hasPath := len(naming) > 0
		if !hasPath {
			naming, nullIsAll = scan.pathless.naming()
		}
		if len(naming) == 0 {
			return
		}
		hasNull = hasNull || nullIsAll
		all = merged(all, naming)
		for _, e := range naming {
			if hasPath && !nullIsAll { // a user without an organization is no staff
				e = e.notNull()
			}
			withoutStrayNulls = merged(withoutStrayNulls, Naming{e})
		}
	}
	t.Narrowed = all
	if hasNull {
		t.Narrowed = withoutStrayNulls
		t.NarrowedNullIsAll = true
	}
}

// spreadConstants passes the constants in a column of tenants to the scans behind them.
func (c *column) spreadConstants() {
	var constants []string
	for _, leaf := range c.leaves() {
		constants = merged(constants, []string{leaf.constant})
	}
	if !slices.Contains(constants, "") {
		for _, scan := range c.rows.scans {
			scan.pathless.constants = constants
		}
	}
	if c.isSeparate {
		for _, input := range c.inputs() {
			input.spreadConstants()
		}
	}
}

// HasConstantKeys reports whether the query lists its keys, so that a tenant has only a few.
func (r *Result) HasConstantKeys() bool {
	key := r.fields.find("key")
	isOpen := func(leaf *column) bool { return leaf.constant == "" }
	return key != nil && !slices.ContainsFunc(key.leaves(), isOpen)
}

// flag is a condition that is a boolean column, or compares a column with a literal.
type flag struct {
	// column is nil for any other condition.
	column *column
	// test is the SQL after the column.
	test string
}

func flagOf(s span, in *scope) flag {
	left, right := s.unwrapped().cut("=")
	if !right.take("=") {
		return flag{column: termOf(left, in).column}
	}
	if literalOf(left).sql != "" {
		left, right = right, left
	}
	t := termOf(left, in)
	value := literalOf(right)
	if !t.hasColumn() || !value.staysIn(t.Family) {
		return flag{}
	}
	// The outbox has the writer's text of a value, which depends on its settings for other types.
	c := t.column
	if !c.IsExact && c.Family != "boolean" && c.Family != "citext" {
		return flag{}
	}
	if number := strings.Trim(value.sql, "'"); t.Family == "int" && printedForm.MatchString(number) {
		value.sql = number // a view has '-1'::integer
	}
	switch {
	case t.Type != c.Type:
		return flag{c, "::text = " + value.sql}
	case value.sql == "true":
		return flag{column: c}
	}
	return flag{c, " = " + value.sql}
}

// inTable follows a flag through views and subqueries. It returns the scan, or nil, and the
// condition over a changed row.
func (f flag) inTable() (scan *rows, condition string) {
	c := f.column
	for c != nil && c.isSeparate && c.input != nil && c.input.Type == c.Type {
		c = c.input
	}
	if c == nil || c.changed == "" || c.Name == "" {
		return nil, ""
	}
	return c.rows, c.changed + f.test
}
