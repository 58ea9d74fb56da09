package derive

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// computation reads an output that casts and functions compute from one row of a table, such as
// encode(sha256(secret::bytea), 'hex'). Unlike a [formula], it may fail, or turn NULL into a value.
//
// A failure harms no write. A trigger only stores the columns, and a round that cannot compute a
// name announces the whole kind.
type computation struct {
	*reader
	in *scope
	// part has the columns as the query sees them, and scan has them in their table.
	part, scan *rows
	isRefused  bool
}

// value is a part of a computation.
type value struct {
	// sql has the qualifier before each column.
	sql string
	// family is the [Type.Family]. It is empty for a string without a cast.
	family string
	// function is set for a call.
	function string
	// needsBrackets is set if it has an operator.
	needsBrackets bool
	// hasCollation is set if it depends on a column's collation, which a changed row lacks.
	hasCollation bool
}

// qualifier stands for "changed." or for nothing. No query has this character.
const qualifier = "\x00"

// computed returns the term of a computation, or one without a column.
func (r *reader) computed(s span, in *scope) term {
	if !r.computes || in.grouping.hasTotals() { // a total has NULL in place of a column
		return term{}
	}
	c := &computation{reader: r, in: in}
	v := c.chain(s)
	if c.isRefused || c.scan == nil || !isAmong(v.family, "text int uuid bytea") {
		return term{}
	}
	typ := Type{Family: v.family, IsExact: v.family != "bytea"}
	stored := &column{rows: c.scan, changed: strings.ReplaceAll(v.sql, qualifier, "changed.")}
	stored.Column = Column{SQL: strings.ReplaceAll(v.sql, qualifier, ""), Type: typ}
	if c.part == c.scan {
		return term{stored, typ}
	}
	hidden := &column{rows: c.part, Column: Column{Type: typ}}
	r.link(stored, hidden, repeated)
	r.link(hidden, stored, repeated)
	return term{hidden, typ}
}

func isAmong(word, list string) bool { return slices.Contains(strings.Fields(list), word) }

func (c *computation) refuse() value {
	c.isRefused = true
	return value{}
}

// chain reads operands with ||, ->, or ->> between them. These operators group from the left.
func (c *computation) chain(s span) value {
	left := c.operand(&s)
	for len(s) > 0 && !c.isRefused {
		var operator string
		switch {
		case s.take("| |"):
			operator = "||"
		case s.take("- > >"):
			operator = "->>"
		case s.take("- >"):
			operator = "->"
		default:
			return c.refuse()
		}
		right := c.operand(&s).bracketed()
		left = value{
			sql:           left.sql + " " + operator + " " + right.sql,
			family:        resultOf(left.family, operator, right.family),
			needsBrackets: true,
			hasCollation:  left.hasCollation || right.hasCollation,
		}
	}
	return left
}

// resultOf returns the family of an operator's result.
func resultOf(left, operator, right string) string {
	switch {
	case operator == "->":
		return left
	case operator == "->>", left == "text", right == "text":
		return "text"
	case isAmong(left, "bytea jsonb"):
		return left
	case isAmong(right, "bytea jsonb"):
		return right
	}
	return "text"
}

func (v value) bracketed() value {
	if v.needsBrackets {
		v.sql = "(" + v.sql + ")"
		v.needsBrackets = false
	}
	return v
}

// operand removes a value with its casts from the start of a span.
func (c *computation) operand(s *span) value {
	v := c.primary(s)
	for s.take(": :") {
		var typ span
		typ, *s = s.cut(": | -")
		v = c.cast(v, typ)
	}
	return v
}

func (c *computation) primary(s *span) value {
	start := *s
	switch {
	case len(start) == 0, start.isAny(0, valueWords), start.isSubquery(0):
		return c.refuse()
	case start[0].Type == sqltext.String:
		*s = start[1:]
		return value{sql: start[0].raw}
	case start.isNumber(0):
		*s = start[1:]
		return value{sql: start[0].raw, family: "int"}
	case start.has(0, "-") && start.isNumber(1) && !start.has(2, ":"):
		*s = start[2:]
		return value{sql: "-" + start[1].raw, family: "int", needsBrackets: true}
	case start.has(0, "("):
		return c.chain(s.takeBrackets())
	case start.has(0, "cast ("):
		*s = start[2:]
		inner, typ := start[1].inner.cut("as")
		typ.take("as")
		return c.cast(c.chain(inner), typ)
	}
	name := s.takeName()
	if name == nil || !s.has(0, "(") {
		return c.column(name)
	}
	var written strings.Builder
	for _, n := range start[:len(start)-len(*s)] {
		if n.Type == sqltext.Word {
			n.raw = n.Text // in lower case
		}
		written.WriteString(n.raw)
	}
	v := c.call(name, s.takeBrackets())
	v.sql = written.String() + v.sql
	return v
}

// cast accepts only types whose values depend on no setting.
func (c *computation) cast(v value, typ span) value {
	length := ""
	if last := len(typ) - 1; typ.has(last, "(") && len(typ[last].inner) == 1 {
		length = "(" + typ[last].inner.String() + ")"
		typ = typ[:last]
	}
	family := strings.ToLower(familyOf(typ))
	// A text column often has numbers only in the rows that the query selects. Each other row would
	// fail, and announce the whole kind.
	isSame := v.family == family && isAmong(family, "int uuid json jsonb")
	isString := v.family == "" && isAmong(family, "int uuid name citext")
	isHash := family == "uuid" && v.function == "md5"
	if !isAmong(family, "text bytea") && !isSame && !isString && !isHash {
		return c.refuse()
	}
	return value{
		sql:          v.bracketed().sql + "::" + strings.ToLower(typ.String()) + length,
		family:       family,
		hasCollation: v.hasCollation && family != "bytea",
	}
}

// column follows a column through views and subqueries, as far as they only pass on their rows.
func (c *computation) column(name []string) value {
	found, isCertain := c.in.column(name)
	if !isCertain || !slices.Contains(c.in.parts, found.rows) {
		return c.refuse()
	}
	part := found.rows
	for found.passesOn() {
		found = found.input
	}
	// The NULLs of an outer join are in no changed row.
	isStored := found.changed != "" && !found.rows.isOptional
	isSameRow := c.scan == nil || (c.scan == found.rows && c.part == part)
	// The outbox has the writer's text of a value, which depends on its settings for other types.
	isExact := found.IsExact || found.Family == "bytea"
	// A group may have equal values with different texts.
	isAlone := isAmong(found.Family, "citext json jsonb") && len(c.in.grouping) == 0
	if !isStored || !isSameRow || (!isExact && !isAlone) {
		return c.refuse()
	}
	c.part = part
	c.scan = found.rows
	return value{sql: qualifier + found.SQL, family: found.Family, hasCollation: found.HasCollation}
}

// passesOn reports whether a column of a subquery has only the values of its input, and the rows
// with one value depend only on the inputs with that value.
func (c *column) passesOn() bool {
	return c.isCopy && c.isSeparate && !c.rows.isOptional && !c.rows.projection.hasTotals
}

// byteFunctions ignore collations. Their strings need no casts, which a view would add.
const byteFunctions = "encode decode convert_to md5 digest hmac"

// call reads the arguments of a function, and returns them in brackets.
func (c *computation) call(name []string, arguments span) value {
	function := name[len(name)-1]
	separators := ","
	if isAmong(function, "trim substring") {
		separators = ", from for both leading trailing"
	}
	var list string
	var families []string
	for len(arguments) > 0 && !c.isRefused {
		if list != "" && !arguments.has(0, ",") {
			list += " "
		}
		if arguments.isAny(0, separators) {
			list += arguments[0].Text
			arguments = arguments[1:]
			continue
		}
		var argument span
		argument, arguments = arguments.cut(separators)
		v := c.argument(function, argument)
		list += v.sql
		if v.family != "" {
			families = merged(families, []string{v.family})
		}
	}
	if c.isRefused {
		return value{}
	}
	family := c.result(name, families)
	if family == "" {
		return c.refuse()
	}
	return value{sql: "(" + list + ")", family: family, function: function}
}

func (c *computation) argument(function string, s span) value {
	if !isAmong(function, byteFunctions) {
		v := c.chain(s)
		if v.hasCollation {
			return c.refuse()
		}
		return v
	}
	if len(s) == 4 && s[0].Type == sqltext.String && s.has(1, ": :") && s.isAny(3, "text name") {
		s = s[:1]
	}
	return c.chain(s)
}

// result returns the family of a function's result, or "" if an entry must not call the function.
func (c *computation) result(name, arguments []string) string {
	function := name[len(name)-1]
	schema := strings.Join(name[:len(name)-1], ".")
	var first string
	if len(arguments) > 0 {
		first = arguments[0]
	}
	if schema == "" && isAmong(function, "trim coalesce nullif") { // the catalog lacks them
		if len(arguments) > 1 {
			return ""
		}
		return cmp.Or(first, "text")
	}
	results, err := c.catalog.Results(schema, function)
	if err != nil {
		c.fail(err)
	}
	switch {
	case len(results) == 1:
		return results[0]
	case slices.Contains(results, first): // as substr does for text and for bytea
		return first
	case isAmong(first, "citext bpchar") && slices.Contains(results, "text"):
		return "text"
	}
	return ""
}
