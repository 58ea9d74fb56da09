package sqltext

import (
	"regexp"
	"slices"
	"strings"
)

// ClockUse is a place where SQL reads the clock.
type ClockUse struct {
	// Clock is the function or the constant, such as now().
	Clock string
	// Start is its offset in the text.
	Start int
	// Excerpt is the text around it.
	Excerpt string
	// Column is set if the use only compares the present moment with a bare column. Table is its
	// qualifier, if it has one.
	Table, Column string
	// NeedsUTC is set if a side of that comparison drops its zone.
	NeedsUTC bool
}

// IsConstant reports whether the clock is a constant such as 'now'.
func (u *ClockUse) IsConstant() bool { return movingConstant.MatchString(u.Clock) }

// ClockUses returns the uses of the clock in a query, or in the body of a function. It knows only
// the plain forms of a comparison. Any other use has no column.
func ClockUses(text string) (uses []ClockUse) {
	c := parse(text)
	for i := range c {
		name, isMoment := c.clockAt(i)
		if name == "" {
			continue
		}
		const reach = 12 // tokens
		around := text[c[max(i-reach, 0)].Start:c[min(i+reach, len(c)-1)].End]
		around = strings.Join(strings.Fields(around), " ")
		use := ClockUse{Clock: name, Start: c[i].Start, Excerpt: around}
		compared := []operand{{}}
		if isMoment {
			compared = c.comparedWith(i)
		}
		for _, o := range compared {
			use.Table, use.Column, use.NeedsUTC = o.table, o.column, o.dropsZone
			uses = append(uses, use)
		}
	}
	return uses
}

// IsPeriod reports whether times can follow a unit of date_trunc. With a shorter one, nodes would
// hardly keep anything.
func IsPeriod(unit string) bool {
	return slices.Contains([]string{"hour", "day", "week", "month", "quarter", "year"}, unit)
}

// code is the tokens of a text, without comments. Its methods accept any index.
type code []Token

func parse(text string) code {
	tokens, _ := Tokens(text)
	return slices.DeleteFunc(tokens, func(t Token) bool { return t.Type == Comment })
}

// has reports whether the keywords and symbols of a phrase begin at i.
func (c code) has(i int, phrase string) bool {
	for text := range strings.FieldsSeq(phrase) {
		if i < 0 || i >= len(c) || c[i].Type == Quoted || !strings.EqualFold(c[i].Text, text) {
			return false
		}
		i++
	}
	return true
}

// isAny reports whether the token at i is among some keywords and symbols.
func (c code) isAny(i int, list string) bool {
	return slices.ContainsFunc(strings.Fields(list), func(text string) bool { return c.has(i, text) })
}

// skip returns the end of the first phrase that begins at i, or i.
func (c code) skip(i int, phrases ...string) int {
	for _, phrase := range phrases {
		if c.has(i, phrase) {
			return i + len(strings.Fields(phrase))
		}
	}
	return i
}

func (c code) isName(i int) bool { return i >= 0 && i < len(c) && isName(c[i]) }

// seek walks from i by a step of 1 or -1, past whole brackets. It stops at a token of a list, at
// the enclosing bracket, or just outside of the text.
func (c code) seek(i, step int, list string) int {
	for depth := 0; i >= 0 && i < len(c); i += step {
		switch {
		case c[i].Is("("):
			depth += step
		case c[i].Is(")"):
			depth -= step
		}
		if depth < 0 || (depth == 0 && c.isAny(i, list)) {
			break
		}
	}
	return i
}

// movingConstant matches the texts that PostgreSQL turns into a time by its clock.
var movingConstant = regexp.MustCompile(
	`(?i)^(e?'|\$\w*\$)[\s\d:.]*(now|today|tomorrow|yesterday)[\s\d:.+-]*('|\$\w*\$)$`)

// clockAt returns the name of the clock at i, or "", and whether it gives the present moment.
func (c code) clockAt(i int) (name string, isMoment bool) {
	t, isCall := c[i], c.has(i+1, "(")
	if t.Type == String && movingConstant.MatchString(t.Text) {
		isConverted := c.has(i+4, ": :") || c.has(i+4, ") : :")
		isTime := c.isAny(i+3, "date time timetz timestamp timestamptz")
		if c.has(i+1, ": :") && !isTime && !isConverted {
			return "", false
		}
		return t.Text, c.has(i, "'now'")
	}
	if c.isAny(i, "current_date current_time current_timestamp localtime localtimestamp") {
		// Rounding to a millisecond moves the clock by less than the statements of a proof take.
		isPrecise := !isCall || c.isAny(i+2, "3 4 5 6")
		return t.Text, strings.HasSuffix(t.Text, "timestamp") && isPrecise
	}
	if !isCall {
		return "", false
	}
	switch t.Text {
	case "now", "clock_timestamp", "statement_timestamp", "transaction_timestamp":
		return t.Text + "()", true
	case "age", "timeofday":
		if !c.has(c.seek(i+2, 1, ","), ",") {
			return t.Text + "()", false
		}
	}
	return "", false
}

// operand is the tokens from start up to end: the clock or a column, with brackets and casts.
type operand struct {
	start, end    int
	table, column string
	dropsZone     bool
}

// The tokens that may stand before and after a whole comparison.
const (
	openers = "[ , and or not where on when then else having select return if elsif by"
	closers = ") ] , ; and or is as then when else end from into where join left right inner full " +
		"cross group order having limit offset union except intersect asc desc window fetch natural"
)

// widen adds the brackets and conversions that keep the value of an operand in UTC.
func (c code) widen(o operand) operand {
	isClock := o.column == ""
	for {
		zoned := c.skip(o.end, ": : timestamptz", ": : timestamp with time zone")
		zoneless := c.skip(o.end, ": : timestamp without time zone", ": : timestamp")
		inUTC := c.skip(o.end, "at time zone 'utc' : : text", "at time zone 'utc'")
		isLast := c.has(o.end, ")")
		isArgument := c.isName(o.start-2) && !c.isAny(o.start-2, openers+" between")
		switch {
		case zoned > o.end:
			o.end = zoned
		case zoneless > o.end:
			o.end, o.dropsZone = zoneless, true
		case inUTC > o.end:
			o.end, o.dropsZone = inUTC, true
		case isClock && isLast && c.has(o.start-4, "timezone ( 'utc' ,"):
			o.start, o.end, o.dropsZone = o.start-4, o.end+1, true
		case isClock && isLast && c.has(o.start-7, "timezone ( 'utc' : : text ,"):
			o.start, o.end, o.dropsZone = o.start-7, o.end+1, true
		case isClock && isLast && c.has(o.start-2, "( select"):
			o.start--
		case isClock && c.has(o.end, "as") && c.has(o.end+2, ")") && c.has(o.start-2, "( select"):
			o.start, o.end = o.start-1, o.end+2
		case isLast && c.has(o.start-1, "(") && !isArgument:
			o.start, o.end = o.start-1, o.end+1
		default:
			return o
		}
	}
}

// columnAt returns the bare column that begins at i. Without one, the operand ends nowhere.
func (c code) columnAt(i int) operand {
	o := operand{start: i}
	for c.has(o.start, "(") {
		o.start++
	}
	for n := o.start; c.isName(n) || (n < len(c) && c[n].Type == Parameter); n += 2 {
		o.table, o.column, o.end = o.column, c[n].Text, n+1
		if !c.has(o.end, ".") {
			break
		}
	}
	if o.column != "" {
		o = c.widen(o)
	}
	if o.column == "" || o.start != i || c.has(i, "case") {
		return operand{end: -1}
	}
	return o
}

// comparedWith returns the columns that the clock at i is compared with, or one empty operand.
func (c code) comparedWith(i int) []operand {
	clock := operand{start: i, end: i + 1, dropsZone: c.has(i, "localtimestamp")}
	if c.has(i+1, "(") {
		clock.end = c.seek(i+2, 1, "") + 1
	}
	if c.has(i-2, "pg_catalog .") {
		clock.start -= 2
	}
	clock = c.widen(clock)
	start := c.seek(clock.start-1, -1, openers) + 1
	skipOperator := func(i int) int { return c.skip(i, "< =", "> =", "<", ">") }
	afterBetween := c.skip(clock.end, "between", "not between")

	var columns []operand
	end := -1
	switch {
	case start < clock.start:
		left := c.columnAt(start)
		if left.end < clock.start && skipOperator(left.end) == clock.start {
			columns, end = []operand{left}, clock.end
		}
	case skipOperator(clock.end) > clock.end:
		right := c.columnAt(skipOperator(clock.end))
		columns, end = []operand{right}, right.end
	case afterBetween > clock.end:
		low := c.columnAt(afterBetween)
		if c.has(low.end, "and") {
			high := c.columnAt(low.end + 1)
			columns, end = []operand{low, high}, high.end
		}
	}
	isLabeled := c.isName(end) && c.isAny(end+1, ", from")
	if end != len(c) && !c.isAny(end, closers) && !isLabeled {
		return []operand{{}}
	}
	for n := range columns {
		columns[n].dropsZone = columns[n].dropsZone || clock.dropsZone
	}
	return columns
}

// MayDefine reports whether a text may give a name to anything but the column of that name, such as
// another column, the result of an expression, or a variable.
func MayDefine(text, name string) bool {
	c := parse(text)
	for i, t := range c {
		if !t.IsName() || t.Text != name {
			continue
		}
		isLabel := i > 0 && (c[i-1].Type != Symbol || c[i-1].Is(")")) &&
			!c.isAny(i-1, openers+" between distinct from case")
		open, end := c.seek(i, -1, ""), c.seek(i, 1, "")
		namesColumns := c.has(end, ") as (") || c.has(end, ") as materialized") ||
			(c.isAny(open-2, "as )") && c.isName(open-1) && !c.isAny(open-1, openers+" materialized"))
		isInList := c.isAny(i-1, "( ,") && c.isAny(i+1, ") ,")
		if isLabel || c.isAny(i-1, ";") || (isInList && namesColumns) {
			return true
		}
	}
	return false
}
