package postgres

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"
)

// draftZone is [query.setZone] for a kind whose tables are not derived yet. It finds the times in
// the same way, so "tenantry dev" ends a right when production will.
func (q *query) draftZone(ctx context.Context, conn *pgconn.PgConn) ([]statement, error) {
	if isUTC(conn.ParameterStatus("TimeZone")) {
		return nil, nil
	}
	key := "zone of " + q.kind.Query() // no connection outlasts its database
	if known, ok := conn.CustomData()[key].([]statement); ok {
		return known, nil
	}
	if _, err := describe(ctx, conn, q.selection()); err != nil { // a migration may be on its way
		return nil, err
	}
	a, err := q.analyze(ctx, conn)
	if err != nil {
		return nil, err
	}
	covers, err := a.covers(ctx)
	if err != nil {
		return nil, err
	}
	var zone []statement
	for _, use := range covers {
		for _, t := range use.times {
			if t.Period == "" && t.table.TimeTypes[t.Column] == "timestamp" {
				zone = []statement{{sql: "set local timezone = 'UTC'"}}
			}
		}
	}
	conn.CustomData()[key] = zone
	return zone, nil
}
