package postgres

import (
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// ParseURL parses the URL of a database, and reads the files that it names. Its errors do not quote
// the URL, which may contain a password.
func ParseURL(url string) (*pgx.ConnConfig, error) {
	const advice = "write postgres://user@host:5432/database, with special characters in percent " +
		"encoding"
	if !strings.HasPrefix(url, "postgres://") && !strings.HasPrefix(url, "postgresql://") {
		return nil, errors.New("is not the URL of a database; " + advice)
	}
	conn, err := pgx.ParseConfig(url)
	if wrong, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		wrong.ConnString = ""
		_, reason, _ := strings.Cut(wrong.Error(), ": ")
		if strings.HasPrefix(reason, "failed to parse as URL") { // the details may quote the password
			return nil, errors.New("is not a valid URL; " + advice)
		}
		return nil, fmt.Errorf("%s; %s", reason, urlAdvice(reason))
	}
	if err != nil {
		return nil, err
	}
	ignoreRails(conn)
	if err := applyPrisma(conn); err != nil {
		return nil, err
	}
	for name := range conn.RuntimeParams {
		if strings.HasPrefix(name, "pool_") {
			return nil, fmt.Errorf("has the parameter %.40s; set origin.postgres.connections instead", name)
		}
	}
	if err := applyLibpq(conn); err != nil {
		return nil, err
	}
	return conn, nil
}

// ignoreRails removes the parameters of Rails, which the server would refuse as settings. They
// describe the application's own connections.
func ignoreRails(conn *pgx.ConnConfig) {
	delete(conn.RuntimeParams, "pool")                // nodes have origin.postgres.connections
	delete(conn.RuntimeParams, "encoding")            // nodes need UTF-8, and the server converts
	delete(conn.RuntimeParams, "prepared_statements") // nodes recognize a pooler
}
