package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// look is the result of a search for rows whose time has passed; see sql/times.sql.
type look struct {
	// At is a time of the database's clock. The next look continues there.
	At time.Time `json:"at"`
	// Doubted has the kinds whose rows the look has left out.
	Doubted []string `json:"doubted"`
	// Unsure has the doubted kinds without a time that is known to have passed. Formats 1 to 3
	// return neither it nor lulls.
	Unsure []string `json:"unsure"`
	Lulls  []lull   `json:"lulls"`
	// Calm is empty unless no time passes before CalmUntil. That holds while surveys return the same.
	Calm      string    `json:"calm"`
	CalmUntil time.Time `json:"calm_until"`
	// Problem is an error that may last.
	Problem string `json:"problem"`
	// Zone is empty unless a time needs it.
	Zone zone `json:"zone"`

	sent, received time.Time // by the node's clock
	hasLostLulls   bool
}

// lull is a span of a column's values without a row. A node only keeps it for its next look.
type lull struct {
	Source    string   `json:"source"`
	Kinds     []string `json:"kinds"`
	Column    string   `json:"name"`
	Round     int64    `json:"round"`
	Low       string   `json:"low"`
	High      string   `json:"high"`
	EndsAtRow bool     `json:"ends_at_row"`
}

// forgetLulls is for a kind whose rows may have changed without a trigger. "" stands for all kinds.
func (p *prover) forgetLulls(kind string) {
	if p.lastLook == nil {
		return
	}
	p.lastLook.hasLostLulls = true
	p.lastLook.Calm = ""
	p.lastLook.Lulls = slices.DeleteFunc(p.lastLook.Lulls, func(l lull) bool {
		return kind == "" || slices.Contains(l.Kinds, kind)
	})
}

// zone is the time zone of a session.
type zone struct {
	Name string `json:"name"`
	// Defaults has the zones from ALTER ROLE and ALTER DATABASE, which reach only new sessions.
	Defaults string `json:"defaults"`
}

// look puts the rows into the outbox whose time has passed since the last look. Without a last one,
// it only reads the clock.
func (d database) look(ctx context.Context, last *look, open footprints) (*look, error) {
	var since string
	if last != nil {
		since = last.At.Format(time.RFC3339Nano)
	}
	sql := open.declare()
	if last != nil && len(last.Lulls) > 0 {
		lulls, _ := json.Marshal(last.Lulls) //nolint:errchkjson // only texts, numbers, and booleans
		sql += "set local tenantry.lulls = " + sqltext.Literal(string(lulls)) + "; "
	}
	sql += fmt.Sprintf("select %s.look(%s, %d)", d.schema, sqltext.Literal(since), maxRows)
	l := &look{sent: time.Now()}
	err := d.query(ctx, sql, func(row [][]byte) error { return json.Unmarshal(row[0], l) })
	l.received = time.Now()
	return l, err
}

// maxSlew is the most that the database's clock may lose between two looks without a doubt.
const maxSlew = 50 * time.Millisecond

// continues reports whether the database's clock has run on since the last look. After a step back,
// a read may have seen a row before its time again. It compares only durations (C12), and allows
// for NTP, which slows a clock by up to a twelfth.
func (l *look) continues(last *look) bool {
	if last == nil {
		return false
	}
	pause := l.sent.Sub(last.received)
	return l.At.Sub(last.At) >= pause-min(pause/10, maxSlew)
}

// mayBeCalm reports whether a survey is likely to show that no look is needed.
func (l *look) mayBeCalm() bool {
	return l != nil && l.Calm != "" && time.Since(l.sent) < l.CalmUntil.Sub(l.At)
}

// extend lets a look cover the time up to a survey's. It reports false if the calm has ended.
func (l *look) extend(to *look) bool {
	if to.Calm != l.Calm || to.At.After(l.CalmUntil) || !to.continues(l) {
		return false
	}
	l.At = to.At
	l.sent = to.sent
	l.received = to.received
	return true
}

// passTimes returns nil if each time that passed before the call has a row in the outbox, or has
// caused a doubt. It relies on the last catalog, so the status must follow it.
func (p *prover) passTimes(ctx context.Context, set *followed) error {
	timed := timedKinds(set.Set)
	if len(timed) == 0 {
		p.lastLook = nil
		return nil
	}
	l, err := p.db.look(ctx, p.lastLook, p.catalog.open())
	if err != nil {
		return fmt.Errorf("cannot look for times that have passed: %w", err)
	}
	hasGap := !l.continues(p.lastLook)
	p.lastLook = l
	if l.Zone != p.zone {
		p.zone = l.Zone
		p.cfg.SetZone(l.Zone.Name) // before the doubt, which revokes the reads in the old zone
		p.cfg.Pool.Reset()
		hasGap = true
	}
	if hasGap {
		l.Lulls = nil
		l.Calm = ""
	}
	if p.applied.Load().Epoch == "" { // the first status doubts everything
		return nil
	}
	if l.Problem != "" {
		p.report("cannot look for times that have passed, so all tenants read their kinds again: " +
			l.Problem + `; run "tenantry postgres check"`)
	}
	for _, kind := range timed {
		isUnsure := slices.Contains(l.Unsure, kind)
		switch {
		case slices.Contains(l.Doubted, kind) && !isUnsure:
			p.shared.add(kind, nil)
		case hasGap || isUnsure: // no value is known to be old, so a grace covers it
			p.cfg.Node.DoubtEverywhere(kind)
		default:
			continue
		}
		p.metrics.doubts.WithLabelValues(causeTime).Inc()
	}
	return nil
}

// timedKinds returns the names of the kinds with times.
func timedKinds(set *kinds.Set) (names []string) {
	for _, k := range set.Kinds() {
		if k.HasTimes() {
			names = append(names, k.Name())
		}
	}
	return names
}

// timeNames returns the times of a table as an outbox names them. A bare column has no quotes.
func timeNames(table kinds.Table) (names []string) {
	for _, t := range table.Times {
		if t.IsBare() {
			names = append(names, t.Column)
		} else {
			names = append(names, t.String())
		}
	}
	return names
}

// timeRows returns the query of the function times in sql/times.sql. Its first part only gives the
// types.
func timeRows(sources []source) string {
	var b strings.Builder
	b.WriteString("select 'id', 'kind', 'name', null::interval[], '{}'::interval[], 'period', false " +
		"where false")
	for _, s := range sources {
		for _, t := range s.Entry.Times {
			fmt.Fprintf(&b, "\nunion all select '%s', %s, %s, '{%s}', '{%s}', %s, %t",
				s.ID, sqltext.Literal(s.Kind), sqltext.Literal(t.Column),
				strings.Join(t.ColumnShift.Steps(), ","), strings.Join(t.ClockShift.Steps(), ","),
				sqltext.Literal(t.Period), t.NeedsZone())
		}
	}
	return b.String()
}
