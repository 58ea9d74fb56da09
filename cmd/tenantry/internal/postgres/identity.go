package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// Identity says where a connection leads, and as whom. Its URL cannot tell: the host may be a
// pooler, which may log the user tenantry.PROJECT in as tenantry.
type Identity struct {
	// Database differs between databases, even for a copy of a server.
	Database string
	// Role is the one whose rights and policies apply.
	Role string

	login string // differs from Role if a setting changes the role of each session
}

// Identify asks the server for the identity of a connection.
func Identify(ctx context.Context, conn *pgconn.PgConn) (Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	const sql = `select current_user, session_user,
		extract(epoch from pg_postmaster_start_time()) || '/' || current_database()`
	var id Identity
	err := Select(ctx, conn, sql, nil, func(row [][]byte) error {
		id = Identity{Role: string(row[0]), login: string(row[1]), Database: string(row[2])}
		return nil
	})
	return id, err
}

// Is reports whether the connection has logged in as a role, or acts as it.
func (id Identity) Is(role string) bool { return role == id.Role || role == id.login }
