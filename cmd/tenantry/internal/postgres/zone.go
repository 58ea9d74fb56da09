package postgres

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// SetZone sets the time zone for all later reads of the kinds whose times need one. Otherwise the
// sessions of a pool could differ from each other, and from the proof. "" sets none.
func (d *Database) SetZone(name string) { d.zone.Store(name) }

var utcName = regexp.MustCompile(`(?i)^((etc/)?(utc|uct|gmt|universal|zulu)|<\+00>)([+-]?00?)?$`)

func IsUTC(zone string) bool { return utcName.MatchString(zone) }

// setZone returns the statements that give a read its zone. That is UTC if a column of times has no
// zone. Each read asks the catalog, because a migration may change the type. A domain has the
// output function of its base type.
func (q *Query) setZone(ctx context.Context, conn *pgconn.PgConn) (all []Statement, _ error) {
	if q.Kind.LacksTables() {
		return q.draftZone(ctx, conn)
	}
	if zone, _ := q.zone.Load().(string); zone != "" && q.Kind.NeedsZone() {
		all = append(all, Statement{SQL: "set local timezone = " + sqltext.Literal(zone)})
	}
	var columns []string
	for _, t := range q.Kind.Tables() {
		for _, name := range t.TimeColumns() {
			columns = append(columns,
				fmt.Sprintf("(attrelid = %s and attname = %s)", t.OID(), sqltext.Literal(name)))
		}
	}
	if len(columns) == 0 {
		return all, nil
	}
	sql := "select from pg_attribute where (" + strings.Join(columns, " or ") + `)
		and (select typoutput from pg_type where oid = atttypid) = 'timestamp_out'::regproc
		having count(set_config('timezone', 'UTC', true)) < 0` // returns no row
	return append(all, Statement{SQL: sql}), nil
}

// draftZone is [Query.setZone] for a kind whose tables are not derived yet.
func (q *Query) draftZone(ctx context.Context, conn *pgconn.PgConn) ([]Statement, error) {
	if IsUTC(conn.ParameterStatus("TimeZone")) {
		return nil, nil
	}
	key := "zone of " + q.Kind.Query() // no connection outlasts its database
	if known, ok := conn.CustomData()[key].([]Statement); ok {
		return known, nil
	}
	if _, err := Describe(ctx, conn, q.Selection()); err != nil { // a migration may be on its way
		return nil, err
	}
	needsUTC, err := q.DraftNeedsUTC(ctx, conn, q.Kind)
	if err != nil {
		return nil, err
	}
	var zone []Statement
	if needsUTC {
		zone = []Statement{{SQL: "set local timezone = 'UTC'"}}
	}
	conn.CustomData()[key] = zone
	return zone, nil
}
