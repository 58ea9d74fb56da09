package depend

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
)

// ClockAdvice is the remedy for a use of the clock that no times can cover.
const ClockAdvice = "use a form such as s.ends_at > now(), " +
	"coalesce(s.ends_at, 'infinity') + interval '3 days' > now() without months, current_date, " +
	"or date_trunc('month', now()), and qualify its columns"

// ComputedTimeAdvice continues [ClockAdvice] in messages. Comments in a file lack it, because their
// stamp would take other words for a new note.
const ComputedTimeAdvice = "; for a computed time, compare a stored generated column with an " +
	"index, as after: alter table s add ends_at timestamptz generated always as " +
	"(to_timestamp(seconds)) stored; create index on s (ends_at)"

// ClockNeed has the times that a use of the clock needs. NeedsUTC counts for both sides of it.
type ClockNeed struct {
	derive.Clock
	Times []NeededTime
	// IsPartial is set if the result may also change at other moments.
	IsPartial bool
}

// NeededTime is a time with the table of its column.
type NeededTime struct {
	kinds.Time
	Table *Relation
}

// YAML returns the time as an element of times.
func (t NeededTime) YAML() string { return scalar(t.String()) }

// errNoCover means that no time says when a comparison changes.
var errNoCover = errors.New("no time covers the comparison")

// ClockNeeds returns the times for each use of the clock.
func (a *Analysis) ClockNeeds(ctx context.Context) (all []ClockNeed, err error) {
	clocks, err := a.clocks(ctx)
	if err != nil {
		return nil, err
	}
	for _, clock := range clocks {
		c := ClockNeed{Clock: clock}
		if c.Period != "" {
			c.Times = []NeededTime{{Time: kinds.Time{Period: c.Period}}}
		}
		for _, s := range c.Sources {
			c.NeedsUTC = c.NeedsUTC || s.NeedsUTC
			switch t, err := a.timeOf(ctx, s, c.Steps); {
			case errors.Is(err, errNoCover):
				c.IsPartial = true
			case err != nil:
				return nil, err
			default:
				c.Times = append(c.Times, NeededTime{t, a.known(s.Relation)})
			}
		}
		needsZone := slices.ContainsFunc(c.Times, NeededTime.NeedsZone)
		if len(c.Times) == 0 || (needsZone && a.mayHaveOtherZone(clock)) {
			c.IsPartial = true
			c.Times = nil
		}
		all = append(all, c)
	}
	return all, nil
}

// mayHaveOtherZone reports whether a use of the clock may run in a function with its own zone.
func (a *Analysis) mayHaveOtherZone(c derive.Clock) bool {
	setsZone := func(o *object) bool { return o.SetsZone || o.SetsUTC }
	return c.Inside != "" && slices.ContainsFunc(a.objects, setsZone)
}

// timeOf returns the time for comparing a source with the clock. An error may match errNoCover.
func (a *Analysis) timeOf(ctx context.Context, s derive.Source,
	clockSteps string) (t kinds.Time, err error) {
	t.Column = s.Column
	t.ColumnShift, err = a.shift(ctx, s.Steps)
	if err != nil {
		return t, err
	}
	t.ClockShift, err = a.shift(ctx, clockSteps)
	if err != nil {
		return t, err
	}
	isPartOfDay := func(step string) bool { return !strings.Contains(step, "day") }
	hasWholeDays := !slices.ContainsFunc((t.ColumnShift + t.ClockShift).Steps(), isPartOfDay)
	switch typ := a.known(s.Relation).TimeTypes[s.Column]; {
	case typ == "date" && t.IsBare():
		return kinds.Time{Period: "day"}, nil
	case typ == "date" && hasWholeDays: // where a zone skips midnight, days later is 01:00 too
		return kinds.Time{Period: "hour"}, nil
	case typ == "date", typ == "", s.NeedsDate, !s.IsTable:
		return t, errNoCover
	}
	return t, nil
}

// shift lets the server read the steps of a conversion, because an interval has many spellings.
func (a *Analysis) shift(ctx context.Context, steps string) (all kinds.Shift, err error) {
	if steps == "" {
		return "", nil
	}
	sql := `select date_trunc('month', step) = '0', extract(day from step),
			(extract(epoch from step - date_trunc('day', step)) * 1e9)::bigint
		from unnest(array[interval '0'` + steps + `]) as step`
	isUsable := true
	err = postgres.Select(ctx, a.conn, sql, nil, func(row [][]byte) error {
		hasNoMonths := string(row[0]) == "t"
		days, _ := strconv.ParseInt(string(row[1]), 10, 64)
		rest, _ := strconv.ParseInt(string(row[2]), 10, 64)
		var fits bool
		all, fits = all.Add(days, time.Duration(rest))
		isUsable = isUsable && fits && hasNoMonths
		return nil
	})
	isBadValue := strings.HasPrefix(postgres.State(err), "22")
	isNoConstant := strings.HasPrefix(postgres.State(err), "42") // such as a column "day"
	if !isUsable || isNoConstant || isBadValue {
		return "", errNoCover
	}
	return all, err
}
