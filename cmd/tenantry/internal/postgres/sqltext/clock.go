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
	// Period is set if only the period of the clock counts, as with current_date; see [IsPeriod].
	Period string
	// Operands are set if the use only compares the present moment with them. Conversion belongs to
	// the clock's side of that comparison.
	Operands []Operand
	Conversion
}

// IsConstant reports whether the clock is a constant such as 'now'.
func (u *ClockUse) IsConstant() bool { return movingConstant.MatchString(u.Clock) }

// ClockUses returns the uses of the clock in a query, or in the body of a function. It knows only
// some forms. Any other use has neither a period nor operands.
func ClockUses(text string) (uses []ClockUse) {
	r := newMomentReader(text)
	c := r.code
	var compared map[int][]comparison
	for i := range c {
		name, _ := c.clockAt(i)
		if name == "" {
			continue
		}
		if compared == nil { // most texts have no clock
			compared = r.comparisons()
		}
		const reach = 12 // tokens
		around := text[c[max(i-reach, 0)].Start:c[min(i+reach, len(c)-1)].End]
		around = strings.Join(strings.Fields(around), " ")
		use := ClockUse{Clock: name, Start: c[i].Start, Excerpt: around, Period: r.periods[i]}
		if name == "current_date" {
			use.Period = "day"
		}
		if compared[i] == nil {
			uses = append(uses, use)
		}
		for _, pair := range compared[i] {
			use.Conversion = pair.clock
			use.Operands = pair.operands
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

// WithStatementClock replaces each moment that stands still during a transaction, such as now(),
// with the start of the statement. Types and column labels stay. So do names with a schema.
func WithStatementClock(text string) string {
	c := parse(text)
	var b strings.Builder
	copied := 0
	for i, t := range c {
		end := c.skip(i, "now ( )", "transaction_timestamp ( )", "current_timestamp", "localtimestamp")
		if end == i || c.isAny(i-1, ". as") {
			continue
		}
		typ := "timestamptz"
		if t.Text == "localtimestamp" {
			typ = "timestamp"
		}
		hasPrecision := end == i+1 && c.has(i+1, "(") && c.isAny(i+2, "0 1 2 3 4 5 6") &&
			c.has(i+3, ")")
		if hasPrecision {
			typ += "(" + c[i+2].Text + ")"
			end = i + 4
		}
		b.WriteString(text[copied:t.Start])
		b.WriteString("(select pg_catalog.statement_timestamp()::" + typ + " as " + Quote(t.Text) + ")")
		copied = c[end-1].End
	}
	return b.String() + text[copied:]
}

// The tokens that may stand before and after a whole comparison.
const (
	openers = "[ , and or not where on when then else having select return if elsif by"
	closers = ") ] , ; and or is as then when else end from into where join left right inner full " +
		"cross group order having limit offset union except intersect asc desc window fetch natural"
)

// comparison compares the clock. It has no operands if the other side has an unknown form.
type comparison struct {
	clock    Conversion
	operands []Operand
}

// comparisons reads the whole text. It returns the comparisons of each clock, by its token.
func (r *momentReader) comparisons() map[int][]comparison {
	all := make(map[int][]comparison)
	note := func(m, other *moment) {
		if m == nil || m.clock == nil {
			return
		}
		c := comparison{clock: m.clock.Conversion}
		if other != nil {
			c.operands = other.operands
		}
		all[m.clock.token] = append(all[m.clock.token], c)
	}
	for i := range r.code {
		isOpen := i == 0 || r.isAny(i-1, openers+" ( distinct")
		isArguments := r.has(i, "(") && r.isName(i-1) && !r.isAny(i-1, "between symmetric from")
		switch {
		case isOpen:
			subject := r.sum(i)
			for _, other := range r.comparedWith(subject) {
				note(subject, other)
				note(other, subject)
			}
		case !isArguments && !r.has(i-1, "."):
			r.term(i) // a period counts in any expression
		}
	}
	return all
}

// comparedWith returns the other side of a comparison, or both bounds of BETWEEN. A side of an
// unknown form is nil.
func (r *momentReader) comparedWith(subject *moment) []*moment {
	if subject == nil {
		return nil
	}
	if right := r.skip(subject.end, "< =", "> =", "<", ">"); right > subject.end {
		return []*moment{r.lastSide(right)}
	}
	start := r.skip(subject.end, "between", "not between")
	if start == subject.end {
		return nil
	}
	and := r.seek(start, 1, "and case")
	if !r.has(and, "and") {
		return nil
	}
	low := r.sum(r.skip(start, "symmetric", "asymmetric"))
	if low != nil && low.end != and {
		low = nil
	}
	return []*moment{low, r.lastSide(and + 1)}
}

// lastSide reads a moment that ends its comparison.
func (r *momentReader) lastSide(i int) *moment {
	m := r.sum(i)
	if m == nil {
		return nil
	}
	isLabeled := r.isName(m.end) && !r.isAny(m.end, "month year") && r.isAny(m.end+1, ", ) from")
	if m.end != len(r.code) && !r.isAny(m.end, closers) && !isLabeled {
		return nil
	}
	return m
}

// recordMakers return columns whose names the text need not show as labels.
const recordMakers = "json_populate_record jsonb_populate_record json_populate_recordset " +
	"jsonb_populate_recordset json_table xmltable"

// MayDefine reports whether a text may give a name to anything but the column of that name, such as
// another column, the result of an expression, or a variable.
func MayDefine(text, name string) bool {
	c := parse(text)
	for i, t := range c {
		if c.isAny(i, recordMakers) {
			return true
		}
		if !t.IsName() || t.Text != name {
			continue
		}
		isLabel := i > 0 && (c[i-1].Type != Symbol || c[i-1].Is(")")) &&
			!c.isAny(i-1, openers+" between distinct from case")
		open, end := c.seek(i, -1, ""), c.seek(i, 1, "")
		namesColumns := c.has(end, ") as (") || c.has(end, ") as materialized") ||
			(c.isAny(open-2, "as )") && c.isName(open-1) && !c.isAny(open-1, openers+" materialized"))
		hasType := c.isName(i+1) && !c.isAny(i+1, closers+" at between not")
		isInList := c.isAny(i-1, "( ,") && (c.isAny(i+1, ") ,") || hasType)
		namesCase := c.has(i+1, "end") && (c.has(i-1, "else") || c.has(i-3, "else"))
		if isLabel || namesCase || c.isAny(i-1, ";") || (isInList && namesColumns) {
			return true
		}
	}
	return false
}
