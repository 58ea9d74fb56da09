package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/outbox"
)

// runningSQL counts the connections of running nodes with the role $1.
const runningSQL = `select count(*) from pg_stat_activity
	where usename = $1 and application_name = 'tenantry'`

// noteConnectionLimit returns a note if busy nodes could take all connections of a limit.
func noteConnectionLimit(ctx context.Context, conn *pgconn.PgConn, cfg *config.Config,
	role string) ([]postgres.Finding, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var running int
	limit, name, err := postgres.LowestLimit(ctx, conn, role)
	if err == nil {
		err = postgres.Select(ctx, conn, runningSQL, [][]byte{[]byte(role)}, func(row [][]byte) error {
			running, _ = strconv.Atoi(string(row[0]))
			return nil
		})
	}
	if postgres.State(err) != "" { // the catalog may be closed, and a note must not stop a repair
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	// No setting has the number of nodes. Production has at least two, and a deployment adds one.
	const idle = postgres.KeptConnections + outbox.Connections
	nodes := 1 + max(2, running/idle)
	busy := cfg.Origin.Database().Ceiling(limit) + outbox.Connections
	if nodes*busy < limit {
		return nil, nil
	}
	text := fmt.Sprintf("%s is %d, and busy nodes can fill it: each takes up to %d connections, so "+
		"%d take %d during a deployment; lower origin.postgres.connections, or raise the limit, so "+
		"that your application can always connect", name, limit, busy, nodes, nodes*busy)
	return []postgres.Finding{{Text: text, IsNote: true}}, nil
}
