package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// Settings configure a pool.
type Settings struct {
	// Source returns the URL, and a password that replaces the URL's unless it is empty. It is called
	// for each new connection, so files with passwords and certificates may change.
	Source func() (url, password string, err error)
	// Connections is the maximum number of connections.
	Connections int
	// FollowsLimit lowers that maximum at a server with few connections; see [Settings.Ceiling].
	FollowsLimit bool
	// Timeout limits the time to connect to one host, unless the URL has connect_timeout.
	Timeout time.Duration
	// IsDisposable is for a database that a test suite drops and makes again. An open connection
	// would block that, or break by it.
	IsDisposable bool
}

// disposableIdle is how long a disposable database keeps an idle connection.
const disposableIdle = 500 * time.Millisecond

// ErrStandby means that a server is not the primary.
var ErrStandby = errors.New("the server is a standby, which may lag; name the primary in " +
	"origin.postgres.url, and let no proxy send a node's reads elsewhere")

// errReadOnly means that a server does not meet target_session_attrs=read-write.
var errReadOnly = errors.New("the server is read-only, and origin.postgres.url has " +
	"target_session_attrs=read-write; name the new primary")

// Open returns a pool of connections to the primary. It connects at the first use. The pool's own
// statements have no names, and take their parameters as text, so they leave no state.
func Open(s Settings) (*Pool, error) {
	conn, err := s.Parse()
	if err != nil {
		return nil, err
	}
	cfg, err := pgxpool.ParseConfig("sslmode=disable") // pgx would refuse PGSSLMODE=no-verify
	if err != nil {
		return nil, err
	}
	cfg.ConnConfig = conn
	cfg.PingTimeout = s.Timeout / 2
	if s.IsDisposable {
		cfg.MaxConnIdleTime = disposableIdle
		cfg.HealthCheckPeriod = disposableIdle / 5
		cfg.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return true }
	}
	cfg.BeforeConnect = func(_ context.Context, conn *pgx.ConnConfig) error {
		current, err := s.Parse()
		if err == nil { // while a file is unusable, the settings of the start count
			*conn = *current
		}
		return nil
	}
	return newPool(cfg, s)
}

// Parse returns the settings of the next connection.
func (s Settings) Parse() (*pgx.ConnConfig, error) {
	url, password, err := s.Source()
	if err != nil {
		return nil, err
	}
	conn, err := ParseURL(url)
	if err != nil {
		return nil, fmt.Errorf("origin.postgres.url: %w", err)
	}
	if password != "" {
		conn.Password = password
	}
	if conn.ConnectTimeout == 0 {
		conn.ConnectTimeout = s.Timeout
	}
	if conn.RuntimeParams["application_name"] == "" {
		conn.RuntimeParams["application_name"] = "tenantry"
	}
	conn.RuntimeParams["client_encoding"] = "UTF8"
	conn.DefaultQueryExecMode = pgx.QueryExecModeExec
	conn.ValidateConnect = refuseUnfit(asksForWritable(conn))
	return conn, nil
}

// asksForWritable reports whether a URL has target_session_attrs=read-write, which pgx keeps only
// as a function. The other values add nothing to the need for a primary, or contradict it.
func asksForWritable(conn *pgx.ConnConfig) bool {
	writable := reflect.ValueOf(pgconn.ValidateConnectTargetSessionAttrsReadWrite)
	return reflect.ValueOf(conn.ValidateConnect).Pointer() == writable.Pointer()
}

// refuseUnfit makes pgx try the next host of the URL. Each transaction repeats its test.
func refuseUnfit(mustBeWritable bool) pgconn.ValidateConnectFunc {
	return func(ctx context.Context, conn *pgconn.PgConn) error {
		conn.CustomData()[writableKey] = mustBeWritable
		sql := toPrimary + "select pg_backend_pid(), " + fitness(conn)
		result := conn.ExecParams(ctx, sql, nil, nil, nil, nil).Read()
		if result.Err != nil {
			return result.Err
		}
		if len(result.Rows) != 1 {
			return ErrStandby
		}
		allowPrepared(conn, string(result.Rows[0][0]))
		return unfit(result.Rows[0][1:])
	}
}

// Address returns the first host and the database of a URL, such as db:5432/app.
func Address(conn *pgx.ConnConfig) string {
	return net.JoinHostPort(conn.Host, strconv.Itoa(int(conn.Port))) + "/" + conn.Database
}
