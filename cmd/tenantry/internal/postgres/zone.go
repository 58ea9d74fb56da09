package postgres

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// SetZone sets the time zone for all later reads of the kinds whose times need one. Otherwise the
// sessions of a pool could differ from each other, and from the proof. "" sets none.
func (d *Database) SetZone(name string) { d.zone.Store(name) }

var utcName = regexp.MustCompile(`(?i)^((etc/)?(utc|uct|gmt|universal|zulu)|<\+00>)([+-]?00?)?$`)

// IsUTC reports whether the name of a zone means UTC.
func IsUTC(zone string) bool { return utcName.MatchString(zone) }

// setZone returns the statements that give a read its zone.
func (q *Query) setZone(ctx context.Context, conn *pgconn.PgConn) (all []statement, _ error) {
	if q.kind.LacksTables() {
		return q.draftZone(ctx, conn)
	}
	if zone, _ := q.zone.Load().(string); zone != "" && q.kind.NeedsZone() {
		all = append(all, statement{sql: "set local timezone = " + sqltext.Literal(zone)})
	}
	return append(all, zoneOfTimes(q.kind)...), nil
}

// zoneOfTimes returns the statements that set UTC if a column of times has no zone. Each read asks
// the catalog, because a migration may change the type. A domain has the output function of its
// base type.
func zoneOfTimes(k *kinds.Kind) []statement {
	var columns []string
	for _, t := range k.Tables() {
		for _, name := range t.TimeColumns() {
			columns = append(columns,
				fmt.Sprintf("(attrelid = %s and attname = %s)", t.OID(), sqltext.Literal(name)))
		}
	}
	if len(columns) == 0 {
		return nil
	}
	sql := "select from pg_attribute where (" + strings.Join(columns, " or ") + `)
		and (select typoutput from pg_type where oid = atttypid) = 'timestamp_out'::regproc
		having count(set_config('timezone', 'UTC', true)) < 0` // returns no row
	return []statement{{sql: sql}}
}

// draftZone is [Query.setZone] for a kind whose tables are not derived yet.
func (q *Query) draftZone(ctx context.Context, conn *pgconn.PgConn) ([]statement, error) {
	if IsUTC(conn.ParameterStatus("TimeZone")) {
		return nil, nil
	}
	key := "zone of " + q.kind.Query() // no connection outlasts its database
	if known, ok := conn.CustomData()[key].([]statement); ok {
		return known, nil
	}
	if _, err := describe(ctx, conn, q.selection()); err != nil { // a migration may be on its way
		return nil, err
	}
	needsUTC, err := q.DraftNeedsUTC(ctx, conn, q.kind)
	if err != nil {
		return nil, err
	}
	var zone []statement
	if needsUTC {
		zone = []statement{{sql: "set local timezone = 'UTC'"}}
	}
	conn.CustomData()[key] = zone
	return zone, nil
}
