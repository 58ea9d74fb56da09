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

// lowestLimitSQL returns the lowest limit of connections for the role $1, its name, and the
// connections of running nodes. PostgreSQL has reserved_connections from version 16 on.
const lowestLimitSQL = `
	select room, name, (
		select count(*) from pg_stat_activity where usename = $1 and application_name = 'tenantry')
	from (
		select current_setting('max_connections')::int
			- current_setting('superuser_reserved_connections')::int
			- coalesce(current_setting('reserved_connections', true)::int, 0),
			'max_connections without the reserved ones'
		union all
		select datconnlimit, format('the CONNECTION LIMIT of database %I', datname) from pg_database
		where datname = current_database() and datconnlimit >= 0
		union all
		select rolconnlimit, format('the CONNECTION LIMIT of role %I', rolname) from pg_roles
		where rolname = $1 and rolconnlimit >= 0 and not rolsuper
	) as limits(room, name)
	order by room, name limit 1`

// noteConnectionLimit returns a note if busy nodes could take all connections of a limit.
func noteConnectionLimit(ctx context.Context, conn *pgconn.PgConn, cfg *config.Config,
	role string) ([]postgres.Finding, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var limit, running int
	var name string
	err := postgres.Select(ctx, conn, lowestLimitSQL, [][]byte{[]byte(role)},
		func(row [][]byte) error {
			limit, _ = strconv.Atoi(string(row[0]))
			name = string(row[1])
			running, _ = strconv.Atoi(string(row[2]))
			return nil
		})
	if postgres.State(err) != "" { // the catalog may be closed, and a note must not stop a repair
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	// No setting has the number of nodes. Production has at least two, and a deployment adds one.
	const idle = postgres.KeptConnections + outbox.Connections
	nodes := 1 + max(2, running/idle)
	busy := cfg.Origin.Postgres.Connections + outbox.Connections
	if nodes*busy < limit {
		return nil, nil
	}
	text := fmt.Sprintf("%s is %d, and busy nodes can fill it: each takes up to %d connections, so "+
		"%d take %d during a deployment; lower origin.postgres.connections, or raise the limit, so "+
		"that your application can always connect", name, limit, busy, nodes, nodes*busy)
	return []postgres.Finding{{Text: text, IsNote: true}}, nil
}
