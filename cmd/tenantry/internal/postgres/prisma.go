package postgres

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"
)

// plainSchema matches a name that needs neither quotes nor percent encoding.
var plainSchema = regexp.MustCompile(`^[a-z_][a-z0-9_]{0,62}$`)

// applyPrisma handles the parameters of Prisma, which the server would refuse as settings. An empty
// value counts as absent.
func applyPrisma(conn *pgx.ConnConfig) error {
	for _, name := range []string{
		"pgbouncer", "statement_cache_size", // nodes recognize a pooler
		"connection_limit", "pool_timeout", "socket_timeout", // meant for the application's pool
		"max_connection_lifetime", "max_idle_connection_lifetime",
	} {
		delete(conn.RuntimeParams, name)
	}
	schema := takeParam(conn, "schema")
	if schema != "" && schema != "public" {
		if !plainSchema.MatchString(schema) {
			schema = `"NAME"`
		}
		return fmt.Errorf("has a schema other than public, which the migration would not use; remove "+
			"that parameter, and write %s.TABLE in the queries, or write search_path=%[1]s instead, and "+
			"migrate with the same search_path", schema)
	}
	identity := takeParam(conn, "sslidentity")
	if identity != "" {
		return errors.New("has the parameter sslidentity, but nodes do not read PKCS 12; convert the " +
			"file to PEM, and write sslcert and sslkey")
	}
	accept := takeParam(conn, "sslaccept")
	if accept != "" && accept != "accept_invalid_certs" { // Prisma takes any other value as strict
		requireVerification(conn)
	}
	return nil
}

// requireVerification makes each sslmode but disable work as verify-full.
func requireVerification(conn *pgx.ConnConfig) {
	attempts := Attempts(conn)
	verified := attempts[:0]
	for _, attempt := range attempts {
		if attempt.TLSConfig != nil {
			attempt.TLSConfig.InsecureSkipVerify = false
			attempt.TLSConfig.ServerName = attempt.Host
			verified = append(verified, attempt)
		}
	}
	if len(verified) == 0 {
		return
	}
	conn.Host = verified[0].Host
	conn.Port = verified[0].Port
	conn.TLSConfig = verified[0].TLSConfig
	conn.Fallbacks = verified[1:]
}

// urlAdvice says what to do about a URL that pgx refuses.
func urlAdvice(reason string) string {
	if strings.Contains(reason, `both "sslcert" and "sslkey"`) {
		return "if sslcert names the server's authority, as in Prisma, write sslrootcert instead"
	}
	return "correct the URL"
}
