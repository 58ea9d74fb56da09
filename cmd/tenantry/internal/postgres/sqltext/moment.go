package sqltext

import (
	"regexp"
	"slices"
	"strings"
)

// Operand is a column or a parameter from which an expression may take its time.
type Operand struct {
	// Name has the parts of a name such as m.ends_at.
	Name []string
	Conversion
}

// Conversion says what an expression does to a time.
type Conversion struct {
	// Steps has the SQL of the constant intervals that it adds, each after a comma. The server must
	// still judge them.
	Steps string
	// NeedsUTC is set if it drops the zone, and NeedsDate if it drops the time of day.
	NeedsUTC, NeedsDate bool
}

// Then returns the conversion that applies another one to the result.
func (c Conversion) Then(next Conversion) Conversion {
	return Conversion{c.Steps + next.Steps, c.NeedsUTC || next.NeedsUTC, c.NeedsDate || next.NeedsDate}
}

// Operands reads an expression whose value is one of its operands, NULL, or infinite. It reports
// false for any other expression.
func Operands(expression string) ([]Operand, bool) {
	r := newMomentReader(expression)
	m := r.sum(0)
	if m == nil || m.end != len(r.code) || m.clock != nil {
		return nil, false
	}
	return m.operands, true
}

// moment is an expression for a time: either the clock, or a choice among operands.
type moment struct {
	clock    *clockValue
	operands []Operand
	end      int // of its tokens
}

// clockValue is the present moment, as one token reads it.
type clockValue struct {
	token int
	Conversion
	// isMoved is set if it may be neither the time of the session nor that of UTC.
	isMoved bool
}

func (m *moment) convert(next Conversion) {
	if c := m.clock; c != nil {
		c.isMoved = c.isMoved || c.NeedsUTC || next.Steps != ""
		c.Conversion = c.Then(next)
	}
	for i, o := range m.operands {
		m.operands[i].Conversion = o.Then(next)
	}
}

// momentReader reads the expressions for times, also as PostgreSQL prints them in a view. Its
// methods get the position of the first token, and return nil for a form that they do not know.
type momentReader struct {
	code
	text  string
	depth int
	// periods has the unit to which the text truncates a clock, by the clock's token.
	periods map[int]string
}

// maxMomentDepth bounds the nesting of an expression for a time.
const maxMomentDepth = 32

func newMomentReader(text string) *momentReader {
	return &momentReader{code: parse(text), text: text, periods: make(map[int]string)}
}

// sum reads a term with the intervals around it.
func (r *momentReader) sum(i int) *moment {
	if r.depth == maxMomentDepth {
		return nil
	}
	r.depth++
	defer func() { r.depth-- }()

	first, end := r.interval(i)
	isIntervalFirst := first != "" && r.has(end, "+")
	if isIntervalFirst {
		i = end + 1
	}
	m := r.term(i)
	if m == nil {
		return nil
	}
	if isIntervalFirst {
		m.convert(Conversion{Steps: "," + first})
	}
	for r.isAny(m.end, "+ -") {
		sql, end := r.interval(m.end + 1)
		if sql == "" {
			return nil
		}
		if r.has(m.end, "-") {
			sql = "-" + sql
		}
		m.convert(Conversion{Steps: "," + sql})
		m.end = end
	}
	return m
}

// The tokens of a constant interval, besides texts and numbers. None of them reads or runs anything
// of the application.
const (
	intervalWords = "( : . * / interval make_interval cast day hour minute second to " +
		"int integer numeric double precision text"
	innerIntervalWords = ") + - | , = > as weeks days hours mins secs"
)

// interval returns the SQL and the end of what looks like a constant interval, or "".
func (r *momentReader) interval(start int) (sql string, end int) {
	depth := 0
	hasValue := false
	for end = r.skip(start, "-"); end < len(r.code) && depth <= maxMomentDepth; end++ {
		t := r.code[end]
		isValue := t.Type == String || (t.Type == Word && t.Text[0] <= '9')
		isInner := depth > 0 && r.isAny(end, innerIntervalWords)
		if !isValue && !isInner && !r.isAny(end, intervalWords) {
			break
		}
		hasValue = hasValue || isValue
		switch {
		case t.Is("("):
			depth++
		case t.Is(")"):
			depth--
		}
	}
	if depth > 0 || !hasValue {
		return "", start
	}
	sql = r.text[r.code[start].Start:r.code[end-1].End]
	if end == start+1 && r.code[start].Type == Word { // only a date takes a number
		sql = "'" + sql + " days'"
	}
	return "(" + sql + ")::interval", end
}

// term reads a value with its casts.
func (r *momentReader) term(i int) *moment {
	m := r.value(r.skip(i, "pg_catalog ."))
	for m != nil {
		switch inUTC := r.skipUTC(m.end, "at time zone", ""); {
		case r.has(m.end, ": :"):
			m = r.cast(m, m.end+2)
		case inUTC > m.end:
			m.convert(Conversion{NeedsUTC: true})
			m.end = inUTC
		default:
			return m
		}
	}
	return nil
}

// skipUTC skips the name of UTC between two phrases.
func (c code) skipUTC(i int, before, after string) int {
	return c.skip(i, before+" 'utc' : : text "+after, before+" 'utc' "+after)
}

// timeType returns what a cast to the type at i does, and the end of the type, or i.
func (c code) timeType(i int) (Conversion, int) {
	if end := c.skip(i, "timestamptz", "timestamp with time zone"); end > i {
		return Conversion{}, end
	}
	if c.has(i, "date") {
		return Conversion{NeedsDate: true}, i + 1
	}
	return Conversion{NeedsUTC: true}, c.skip(i, "timestamp without time zone", "timestamp")
}

// cast applies the type at i.
func (r *momentReader) cast(m *moment, i int) *moment {
	conversion, end := r.timeType(i)
	if end == i {
		return nil
	}
	isConstant := m.clock == nil && len(m.operands) == 0
	if isConstant && r.has(end, "(") && r.has(end+2, ")") { // a precision would move any other time
		end = r.skip(end+3, "with time zone", "without time zone")
	}
	if conversion.NeedsDate && m.clock != nil {
		r.truncate(m, "day")
		return nil
	}
	m.convert(conversion)
	m.end = end
	return m
}

// truncate notes that only the period of a moment counts, if it is the plain clock.
func (r *momentReader) truncate(m *moment, unit string) {
	if m == nil || m.clock == nil || m.clock.isMoved || !IsPeriod(unit) {
		return
	}
	if r.code[m.clock.token].Type != String {
		r.periods[m.clock.token] = unit
	}
}

var infinity = regexp.MustCompile(`(?i)^'\s*[+-]?infinity\s*'$`)

func (r *momentReader) value(i int) *moment {
	if i >= len(r.code) {
		return nil
	}
	_, literal := r.timeType(i)
	switch clock, isMoment := r.clockAt(i); {
	case isMoment:
		m := &moment{clock: &clockValue{token: i}, end: i + 1}
		m.clock.NeedsUTC = r.has(i, "localtimestamp")
		if r.has(i+1, "(") {
			m.end = r.seek(i+2, 1, "") + 1
		}
		return m
	case clock != "", r.has(i, "case"):
		return nil
	case r.has(i, "null"):
		return &moment{end: i + 1}
	case literal < len(r.code) && r.code[literal].Type == String:
		if !infinity.MatchString(r.code[literal].Text) { // any other time passes without a row
			return nil
		}
		return &moment{end: literal + 1}
	case r.has(i, "( select"):
		return r.selectedClock(i + 2)
	case r.has(i, "("):
		return r.closed(r.sum(i + 1))
	case r.has(i+1, "("):
		return r.call(i)
	}
	var name []string
	for ; r.isName(i) || (i < len(r.code) && r.code[i].Type == Parameter); i += 2 {
		name = append(name, r.code[i].Text)
		if !r.has(i+1, ".") {
			return &moment{operands: []Operand{{Name: name}}, end: i + 1}
		}
	}
	return nil
}

// closed takes the closing bracket after a moment.
func (r *momentReader) closed(m *moment) *moment {
	if m == nil || !r.has(m.end, ")") {
		return nil
	}
	m.end++
	return m
}

// selectedClock reads the rest of a subquery that selects only the clock.
func (r *momentReader) selectedClock(i int) *moment {
	m := r.sum(i)
	if m == nil || m.clock == nil {
		return nil
	}
	if r.has(m.end, "as") {
		m.end += 2
	}
	return r.closed(m)
}

func (r *momentReader) call(i int) *moment {
	switch inUTC := r.skipUTC(i, "timezone (", ","); {
	case r.isAny(i, "coalesce greatest least"):
		return r.choice(i + 1)
	case r.has(i, "cast"):
		if m := r.sum(i + 2); m != nil && r.has(m.end, "as") {
			return r.closed(r.cast(m, m.end+1))
		}
	case inUTC > i:
		if m := r.closed(r.sum(inUTC)); m != nil {
			m.convert(Conversion{NeedsUTC: true})
			return m
		}
	case r.has(i, "date"):
		r.truncate(r.closed(r.sum(i+2)), "day")
	case r.has(i, "date_trunc"):
		r.dateTrunc(i + 2)
	}
	return nil
}

// choice reads the brackets of a function that returns one of its arguments.
func (r *momentReader) choice(open int) *moment {
	all := &moment{end: open}
	for all.end == open || r.has(all.end, ",") {
		m := r.sum(all.end + 1)
		if m == nil || m.clock != nil {
			return nil
		}
		all.operands = slices.Concat(all.operands, m.operands)
		all.end = m.end
	}
	return r.closed(all)
}

// dateTrunc reads the arguments of date_trunc.
func (r *momentReader) dateTrunc(i int) {
	second := r.skip(i+1, ": : text ,", ",")
	if second == i+1 || r.code[i].Type != String {
		return
	}
	m := r.sum(second)
	if m != nil && m.clock != nil && !m.clock.NeedsUTC {
		m.end = r.skipUTC(m.end, ",", "")
	}
	unit := strings.ToLower(strings.Trim(r.code[i].Text, "'"))
	r.truncate(r.closed(m), strings.TrimSuffix(unit, "s"))
}
