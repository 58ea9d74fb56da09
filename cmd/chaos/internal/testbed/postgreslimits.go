package testbed

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// MoveInto gives the running server the CPU quota of a cgroup.
func (d *Database) MoveInto(g *Cgroup) error {
	if err := g.Add(d.server.PID()); err != nil { // first, so that no new child stays outside
		return err
	}
	children, err := d.server.Children()
	if err != nil {
		return err
	}
	for _, pid := range children {
		if err := g.Add(pid); err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return nil
}

// Sessions returns the number of sessions that the database has had, including one for this call.
func (d *Database) Sessions(ctx context.Context) (n int, _ error) {
	conn, err := pgx.Connect(ctx, d.server.URL("postgres", database))
	if err != nil {
		return 0, err
	}
	defer conn.Close(ctx)
	const sql = "select sessions from pg_stat_database where datname = current_database()"
	err = conn.QueryRow(ctx, sql).Scan(&n)
	return n, err
}

// LimitConnections restarts the server with max_connections, of which it reserves 3 as usual. It
// ends the writes of [Database.Tables].
func (d *Database) LimitConnections(ctx context.Context, limit int) error {
	conn, err := pgx.Connect(ctx, d.server.URL("postgres", database))
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, fmt.Sprint("alter system set max_connections = ", limit))
	if err := errors.Join(err, conn.Close(ctx)); err != nil {
		return err
	}
	d.Close()
	d.server.Shutdown()
	return d.server.Restart()
}

// ConnectApplication opens up to n connections as the application, closes them, and returns how
// many it had at once.
func (d *Database) ConnectApplication(ctx context.Context, n int) (int, error) {
	const tooManyConnections = "53300"
	for opened := range n {
		conn, err := pgx.Connect(ctx, d.server.URL("app", database))
		if server, ok := errors.AsType[*pgconn.PgError](err); ok && server.Code == tooManyConnections {
			return opened, nil
		}
		if err != nil {
			return opened, err
		}
		defer conn.Close(ctx)
	}
	return n, nil
}
