package derive

import (
	"maps"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// Branch is a column or a constant whose values become tenants or keys. Only a union has several.
type Branch struct {
	// Integers is empty unless the values come from an integer column of a table. It has that column,
	// and then those that the query joins it to.
	Integers []Source

	// pattern is the text of a value, with a placeholder for the column. It is empty if it is unknown.
	pattern string
	family  string
	// choices has the index of the branch in each union on the way.
	choices map[*rows]int
	// tenants is set for a key.
	tenants []Branch
}

// placeholder stands for a column in a pattern. No query has this character.
const placeholder = "\x00"

// Tenants returns the branches of the tenant.
func (r *Result) Tenants() []Branch { return r.branches("tenant") }

// Keys returns the branches of the key.
func (r *Result) Keys() []Branch {
	tenants := r.Tenants()
	keys := r.branches("key")
	for i, key := range keys {
		keys[i].tenants = slices.DeleteFunc(slices.Clone(tenants), key.excludes)
	}
	return keys
}

// MayCollide reports whether equal integers give two branches the same tenant, or the same key of
// one tenant.
func (b Branch) MayCollide(other Branch) bool {
	if len(b.Integers) == 0 || len(other.Integers) == 0 || b.pattern != other.pattern {
		return false
	}
	isShared := func(tenant Branch) bool { return slices.ContainsFunc(other.tenants, tenant.mayEqual) }
	return len(b.tenants) == 0 || slices.ContainsFunc(b.tenants, isShared)
}

// excludes reports whether two branches are in different parts of a union.
func (b Branch) excludes(other Branch) bool {
	for union, i := range b.choices {
		if j, ok := other.choices[union]; ok && i != j {
			return true
		}
	}
	return false
}

// mayEqual reports whether two branches are likely to have a value in common.
func (b Branch) mayEqual(other Branch) bool {
	isNumberOf := func(constant, column Branch) bool {
		return column.pattern == placeholder && printedForm.MatchString(constant.pattern)
	}
	areIDs := isAmong(b.family, "int uuid") && isAmong(other.family, "int uuid")
	switch {
	case b.pattern == "", other.pattern == "", isNumberOf(b, other), isNumberOf(other, b):
		return true
	case areIDs && b.family != other.family:
		return false
	}
	return b.pattern == other.pattern
}

func (r *Result) branches(name string) (all []Branch) {
	joined := r.joinedColumns()
	seen := make(map[*column]bool) // lateral unions can reach a column in very many ways
	var follow func(*column, Branch)
	follow = func(c *column, b Branch) {
		if c == nil || seen[c] {
			return
		}
		seen[c] = true
		switch {
		case c.constant != "":
			b.pattern = strings.Replace(b.pattern, placeholder, strings.Trim(c.constant, "'"), 1)
			all = append(all, b)
		case c.spelled != nil:
			b.pattern = strings.Replace(b.pattern, placeholder, c.pattern, 1)
			follow(c.spelled, b)
		case len(c.inputs()) > 0:
			for i, input := range c.inputs() {
				next := b
				next.choices = maps.Clone(b.choices)
				next.choices[c.rows] = i
				follow(input, next)
			}
		case c.rows.relation != nil && c.Name != "":
			b.family = c.Family
			b.Integers = c.integers(joined)
			all = append(all, b)
		default:
			b.pattern = ""
			all = append(all, b)
		}
	}
	follow(r.fields.find(name), Branch{pattern: placeholder, choices: make(map[*rows]int)})
	return all
}

// joinedColumns returns the columns that equal each column.
func (r *Result) joinedColumns() map[*column][]*column {
	joined := make(map[*column][]*column)
	for _, l := range r.links {
		if l.relates != equal || len(l.from) != 1 {
			continue
		}
		if ends := slices.Concat(l.from[0].leaves(), l.to.leaves()); len(ends) == 2 {
			joined[ends[0]] = append(joined[ends[0]], ends[1])
			joined[ends[1]] = append(joined[ends[1]], ends[0])
		}
	}
	return joined
}

// integers returns [Branch.Integers] for a column of a table.
func (c *column) integers(joined map[*column][]*column) (all []Source) {
	if !c.isStoredInteger() {
		return nil
	}
	columns := []*column{c}
	for i := 0; i < len(columns); i++ {
		columns = merged(columns, joined[columns[i]])
		if columns[i].isStoredInteger() {
			all = merged(all, columns[i].sources)
		}
	}
	return all
}

func (c *column) isStoredInteger() bool {
	return c.rows.relation != nil && (c.Family == "int" || strings.HasPrefix(c.Family, "numeric"))
}

// speller reads an expression that only puts strings around the text of one column.
type speller struct {
	in      *scope
	column  *column
	pattern string
}

// spellingOf returns the column and the pattern of such an expression, or nil.
func spellingOf(s span, in *scope) (*column, string) {
	p := &speller{in: in}
	if !p.read(s) {
		return nil, ""
	}
	return p.column, p.pattern
}

func (p *speller) read(s span) bool {
	for _, part := range s.split("| ,") {
		part, _ = part.cut(": as collate") // equal numbers stay equal in any type
		if len(part) > 0 && !p.operand(part) {
			return false
		}
	}
	return true
}

func (p *speller) operand(s span) bool {
	switch last := len(s) - 1; {
	case last == 0 && s[0].Type == sqltext.String:
		p.pattern += strings.Trim(s[0].raw, "'")
		return true
	case last == 0 && s.has(0, "(") && !s.isSubquery(0),
		last == 1 && s.has(1, "(") && s.isAny(0, "cast concat text"):
		return p.read(s[last].inner)
	case p.column != nil || !s.isOneName():
		return false
	}
	c, isCertain := p.in.column(s.takeName())
	p.column = c
	p.pattern += placeholder
	return isCertain
}
