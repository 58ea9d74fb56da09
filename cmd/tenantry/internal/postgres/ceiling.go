package postgres

import (
	"context"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// lowestLimitSQL returns the lowest limit of connections for the role $1, and its name. PostgreSQL
// has reserved_connections from version 16 on.
const lowestLimitSQL = `
	select room, name from (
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

// LowestLimit returns the server's lowest limit of connections for a role, and the name of it.
func LowestLimit(ctx context.Context, conn *pgconn.PgConn,
	role string) (limit int, name string, err error) {
	err = Select(ctx, conn, lowestLimitSQL, [][]byte{[]byte(role)}, func(row [][]byte) error {
		limit, _ = strconv.Atoi(string(row[0]))
		name = string(row[1])
		return nil
	})
	return limit, name, err
}

// Ceiling returns the most connections of a pool at a server with the given limit. With a tenth
// each, a few nodes leave most of the limit to the application.
func (s Settings) Ceiling(limit int) int {
	if !s.FollowsLimit {
		return s.Connections
	}
	return min(max(limit/10, KeptConnections), s.Connections)
}

// limitTTL is the time in which new connections of a pool do not ask for the limit again.
const limitTTL = time.Minute

// ceiling is the most connections that a pool may have.
type ceiling struct {
	settings Settings

	mu     sync.Mutex
	limit  int // of the server; 0 until it is known
	readAt time.Time
}

func (c *ceiling) get() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.settings.Ceiling(c.limit)
}

// learn reads the server's limit over a new connection, if that is due.
func (c *ceiling) learn(ctx context.Context, conn *pgconn.PgConn) error {
	c.mu.Lock()
	isDue := time.Since(c.readAt) >= limitTTL
	c.mu.Unlock()
	mayMatter := c.settings.Ceiling(0) < c.settings.Connections
	if !isDue || !mayMatter {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.settings.Timeout)
	defer cancel()
	limit, _, err := LowestLimit(ctx, conn, userOf(conn))
	if State(err) != "" && !IsCanceled(err) { // the catalog may be closed
		limit, err = math.MaxInt, nil
	}
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = limit
	c.readAt = time.Now()
	return nil
}
