package postgres

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// ParseURL parses the URL of a database, and reads the files that it names. Its errors do not quote
// the URL, which may contain a password.
func ParseURL(text string) (*pgx.ConnConfig, error) {
	const advice = "write postgres://user@host:5432/database, with special characters in percent " +
		"encoding"
	if !strings.HasPrefix(text, "postgres://") && !strings.HasPrefix(text, "postgresql://") {
		return nil, errors.New("is not the URL of a database; " + advice)
	}
	conn, err := pgx.ParseConfig(replaceNoVerify(text))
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
	delete(conn.RuntimeParams, "uselibpqcompat") // of node-postgres; nodes always follow libpq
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

// replaceNoVerify turns the mode no-verify of node-postgres, which pgx refuses, into require. The
// mode comes from the last sslmode of the URL, or else from PGSSLMODE. An added one overrides both.
func replaceNoVerify(text string) string {
	_, rest, _ := strings.Cut(text, "://")
	end := strings.IndexAny(rest, "@/")
	if end >= 0 && rest[end] == '@' { // a password may have a question mark
		rest = rest[end+1:]
	}
	_, query, hasQuery := strings.Cut(rest, "?")

	mode := os.Getenv("PGSSLMODE")
	for parameter := range strings.SplitSeq(query, "&") {
		decoded, _ := url.PathUnescape(parameter) // pgx reports a wrong encoding
		name, value, _ := strings.Cut(decoded, "=")
		if strings.TrimSpace(name) == "sslmode" { // pgx allows spaces around both
			mode = strings.TrimSpace(value)
		}
	}
	switch {
	case mode != "no-verify":
		return text
	case !hasQuery:
		text += "?"
	case query != "" && !strings.HasSuffix(query, "&"):
		text += "&"
	}
	return text + "sslmode=require"
}

// ignoreRails removes the parameters of Rails, which the server would refuse as settings. They
// describe the application's own connections.
func ignoreRails(conn *pgx.ConnConfig) {
	delete(conn.RuntimeParams, "pool")                // nodes have origin.postgres.connections
	delete(conn.RuntimeParams, "encoding")            // nodes need UTF-8, and the server converts
	delete(conn.RuntimeParams, "prepared_statements") // nodes recognize a pooler
}
