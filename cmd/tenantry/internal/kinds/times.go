package kinds

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// Time says when the result of a query changes without a commit. It has a column or a period.
type Time struct {
	// Column has no quotes. A row counts as changed when the shifted clock passes its shifted column.
	// The sides stay apart, because adding a day and taking it away need not cancel out.
	Column                  string
	ColumnShift, ClockShift Shift
	// Period is a unit of date_trunc. The whole kind counts as changed when a new one begins.
	Period string
}

// IsBare reports whether the time is only a column.
func (t Time) IsBare() bool { return t == Time{Column: t.Column} }

// NeedsZone reports whether the time depends on the zone of a session.
func (t Time) NeedsZone() bool {
	return t.Period != "" || strings.Contains(string(t.ColumnShift+t.ClockShift), "day")
}

// String returns the time as a file has it.
func (t Time) String() string {
	if t.Period != "" {
		return "each " + t.Period
	}
	text := sqltext.Name(t.Column) + string(t.ColumnShift)
	if t.ClockShift != "" {
		text += " = now()" + string(t.ClockShift)
	}
	return text
}

// Compare gives the order of times in a [Table].
func (t Time) Compare(o Time) int {
	return cmp.Or(cmp.Compare(t.Column, o.Column), cmp.Compare(t.String(), o.String()))
}

// Shift is a series of steps, such as " + 3 days - 2 hours". Their order counts, and a day is not
// always 24 hours.
type Shift string

// The bounds of a shift keep the arithmetic of a look exact and short.
const (
	maxSteps    = 8
	maxStepDays = 40_000
	maxStep     = maxStepDays * 24 * time.Hour
)

// lengthOf returns the length of a unit below a day.
func lengthOf(unit string) time.Duration {
	return map[string]time.Duration{
		"hour": time.Hour, "minute": time.Minute, "second": time.Second, "microsecond": time.Microsecond,
	}[unit]
}

// Add appends an interval as PostgreSQL adds it: the days first. It reports whether the result is
// within the bounds.
func (s Shift) Add(days int64, rest time.Duration) (Shift, bool) {
	s += shiftBy(days, "day")
	for _, unit := range []string{"hour", "minute", "second", "microsecond"} {
		if rest%lengthOf(unit) == 0 {
			s += shiftBy(int64(rest/lengthOf(unit)), unit)
			break
		}
	}
	return s, max(days, -days) <= maxStepDays && rest.Abs() <= maxStep && len(s.Steps()) <= maxSteps
}

func shiftBy(count int64, unit string) Shift {
	if count != 1 && count != -1 {
		unit += "s"
	}
	switch {
	case count > 0:
		return Shift(fmt.Sprintf(" + %d %s", count, unit))
	case count < 0:
		return Shift(fmt.Sprintf(" - %d %s", -count, unit))
	}
	return ""
}

// Steps returns the text of an interval for each step, such as "-2 hours".
func (s Shift) Steps() (all []string) {
	for words := range slices.Chunk(strings.Fields(string(s)), 3) {
		all = append(all, words[0]+words[1]+" "+words[2])
	}
	return all
}

var (
	stepPattern   = regexp.MustCompile(`^\s*([+-])\s*(\d+)\s*(day|hour|minute|second|microsecond)s?`)
	equalsClock   = regexp.MustCompile(`\s*=\s*now\(\)`)
	errLargeShift = fmt.Errorf("shifts a time too far; write at most %d steps of up to %d days",
		maxSteps, maxStepDays)
	errNoTime = errors.New(`is not the name of a column, or another time; write it without its ` +
		`table, such as ends_at, '"endsAt"', ends_at + 3 days, made_at = now() - 2 hours, or each month`)
)

func parseShift(text string) (s Shift, err error) {
	for text != "" {
		found := stepPattern.FindStringSubmatch(text)
		if found == nil {
			return "", errNoTime
		}
		text = text[len(found[0]):]
		count, err := strconv.ParseInt(found[1]+found[2], 10, 63) // so that -count fits too
		unit := found[3]
		fits := false
		if unit == "day" {
			s, fits = s.Add(count, 0)
		} else if length := lengthOf(unit); max(count, -count) <= int64(maxStep/length) {
			s, fits = s.Add(0, time.Duration(count)*length)
		}
		if err != nil || !fits {
			return "", errLargeShift
		}
	}
	return s, nil
}

// ParseTime is the inverse of [Time.String].
func ParseTime(text string) (t Time, err error) {
	tokens, _ := sqltext.Tokens(text)
	if len(tokens) == 0 {
		return Time{}, errNoTime
	}
	if len(tokens) == 2 && tokens[0].Text == "each" && sqltext.IsPeriod(tokens[1].Text) {
		return Time{Period: tokens[1].Text}, nil
	}
	if !sqltext.IsColumn(tokens[0]) {
		return Time{}, errNoTime
	}
	t.Column = tokens[0].Text
	rest := strings.ToLower(strings.TrimSpace(text[tokens[0].End:]))
	sides := equalsClock.Split(rest, 2)
	t.ColumnShift, err = parseShift(sides[0])
	if err == nil && len(sides) == 2 {
		t.ClockShift, err = parseShift(sides[1])
	}
	return t, err
}

func (p *parser) times(key string, given []string) (all []Time) {
	for i, text := range given {
		t, err := ParseTime(text)
		switch {
		case err != nil:
			p.r.Add(strictyaml.Index(key, i), "%v", err)
		case slices.Contains(all, t):
			p.r.Add(strictyaml.Index(key, i), "names the time %s again; remove it", text)
		}
		all = append(all, t)
	}
	slices.SortFunc(all, Time.Compare)
	return all
}

// TimeColumns returns the columns of the table's times.
func (t Table) TimeColumns() (names []string) {
	for _, at := range t.Times {
		if at.Column != "" {
			names = append(names, at.Column)
		}
	}
	return slices.Compact(names)
}

// NeedsZone reports whether any time of the kind depends on the zone of a session.
func (k *Kind) NeedsZone() bool {
	return slices.ContainsFunc(k.tables, func(t Table) bool {
		return slices.ContainsFunc(t.Times, Time.NeedsZone)
	})
}

// HasPeriod reports whether a time is a period that the kind has. It counts in any table.
func (k *Kind) HasPeriod(at Time) bool {
	hasIt := func(t Table) bool { return slices.Contains(t.Times, at) }
	return at.Period != "" && slices.ContainsFunc(k.tables, hasIt)
}
