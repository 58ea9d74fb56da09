package depend

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// NeedsUTC reports whether a query compares the clock with a timestamp that has no zone. It finds
// the times as [Derive] does, so "tenantry dev" ends a right when production will.
func NeedsUTC(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (bool, error) {
	a, err := Analyze(ctx, conn, k)
	if err != nil {
		return false, err
	}
	needs, err := a.ClockNeeds(ctx)
	if err != nil {
		return false, err
	}
	for _, use := range needs {
		for _, t := range use.Times {
			if t.Period == "" && t.Table.TimeTypes[t.Column] == "timestamp" {
				return true, nil
			}
		}
	}
	return false, nil
}
