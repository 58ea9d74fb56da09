package sqltext

import (
	"errors"
	"fmt"
	"slices"
)

// Rows returns a query with one column of texts. It has the rows of a look-up, or the value of any
// other expression, which must be a [Fragment]. For "", it returns "".
func Rows(expression string) string {
	c := parse(expression)
	if len(c) == 0 {
		return ""
	}
	query, cast := expression, ""
	if n := len(c) - 3; c.has(0, "(") && c.seek(1, 1, "") == n-1 && c.has(n, ": :") {
		query, cast, c = expression[:c[n].Start], expression[c[n].Start:], c[:n]
	}
	if !c.isQuery() {
		return "select (" + expression + ")::text"
	}
	// The condition costs nothing, and makes the server refuse a second column.
	return fmt.Sprintf(`select "#value"%s::text from (%s) as "#found"("#value") `+
		`where true or (%[2]s) is null`, cast, query)
}

func (c code) isQuery() bool {
	for c.has(0, "(") {
		end := c.seek(1, 1, "")
		if end < len(c)-1 && !c.isAny(end+1, "union except intersect order limit") {
			return false
		}
		c = c[1:end]
	}
	return c.isAny(0, "select with table") || c.has(0, "values (")
}

// Changed returns the columns of the row "changed" that an expression reads, sorted.
func Changed(expression string) (columns []string, err error) {
	c := parse(expression)
	for i, t := range c {
		if !t.IsName() || t.Text != "changed" || c.has(i-1, ".") {
			continue
		}
		if !c.has(i+1, ".") || i+2 >= len(c) || !c[i+2].IsName() {
			return nil, errors.New("a trigger keeps only single columns of a row; write changed.COLUMN")
		}
		columns = append(columns, c[i+2].Text)
	}
	slices.Sort(columns)
	return slices.Compact(columns), nil
}
