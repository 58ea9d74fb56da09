package testbed

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/chaos/internal/history"
	"github.com/tenantry/tenantry/cmd/chaos/internal/origin"
	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/internal/postgrestest"
)

// The values of Config.OriginType.
const (
	HTTP     = "http"
	Postgres = "postgres"
)

// database is the only database of the server.
const database = "postgres"

// lockWait is a little less than the 250 ms after which a node's statement gives up on a lock. A
// read that times out behind a lock consists of such waits.
const lockWait = 240 * time.Millisecond

// Database is the PostgreSQL of a cluster, with the application that writes to it.
type Database struct {
	*origin.Tables

	cfg       *Config
	log       *history.Log
	server    *postgrestest.Server
	port      int // of the current primary
	pgBouncer nodetest.Program
}

// startDatabase starts the server with the items, and PgBouncer if the nodes use one.
func (c *Cluster) startDatabase(ctx context.Context, o *origin.Origin) error {
	at, err := c.ports.Reserve()
	if err != nil {
		return err
	}
	server, err := postgrestest.StartFrom(c.cfg.PostgresBin)
	if err != nil {
		return err
	}
	d := &Database{cfg: &c.cfg, log: c.log, server: server}
	_, port, _ := strings.Cut(at, ":")
	d.port, _ = strconv.Atoi(port)
	c.Database, c.originAt = d, at
	if err := d.serve(server); err != nil {
		return err
	}
	if err := server.Exec(database, origin.Schema(postgrestest.Password)); err != nil {
		return err
	}
	if d.Tables, err = o.NewTables(ctx, server.URL("app", database)); err != nil {
		return err
	}
	if c.cfg.PgBouncer == "" {
		return nil
	}
	return c.startPgBouncer(ctx)
}

// startPgBouncer puts a pooler in transaction mode between the nodes and the server.
func (c *Cluster) startPgBouncer(ctx context.Context) error {
	at, err := c.ports.Reserve()
	if err != nil {
		return err
	}
	_, port, _ := strings.Cut(at, ":")
	err = c.write("pgbouncer.ini", postgrestest.PoolerConfig("tenantry", c.Database.port, port))
	if err != nil {
		return err
	}
	args := []string{"pgbouncer.ini"}
	if os.Geteuid() == 0 { // it refuses to run as root
		args = append(args, "--user", "nobody")
	}
	c.prepare(&c.Database.pgBouncer, "pgbouncer", c.cfg.PgBouncer, args...)
	c.originAt = at
	if err := serve(ctx, &c.Database.pgBouncer, at); err != nil {
		return fmt.Errorf("pgbouncer: %w", err)
	}
	return nil
}

// databaseKey returns the key of a node's section "origin" that leads to the server.
func databaseKey(at string, cfg *Config) string {
	const format = `postgres: {url: "postgres://tenantry:%s@%s/%s?sslmode=disable"%s}`
	pace := option("poll", cfg.Poll) + option("relaxed_proofs", cfg.RelaxedProofs)
	return fmt.Sprintf(format, postgrestest.Password, at, database, pace)
}

// Migrate prints the migration for the kinds of the nodes, and runs it.
func (d *Database) Migrate(ctx context.Context) error {
	sql, err := d.command(ctx, "migration")
	if err != nil {
		return err
	}
	return d.Uninterrupted(func() error { return d.psql(ctx, sql) })
}

// Apply migrates with "postgres apply" of a binary, as the owner of the tables.
func (d *Database) Apply(ctx context.Context, binary string) error {
	return d.Uninterrupted(func() error {
		_, err := d.commandOf(ctx, binary, "apply", "--database", d.server.URL("app", database))
		return err
	})
}

// Downgrade removes the outbox, and creates one of an older format when waiting has returned.
func (d *Database) Downgrade(ctx context.Context, format int, waiting func()) error {
	down, err := d.command(ctx, "migration", "--down")
	if err != nil {
		return err
	}
	return d.Uninterrupted(func() error {
		if err := d.psql(ctx, down); err != nil {
			return fmt.Errorf("--down: %w", err)
		}
		waiting()
		sql := origin.Migration(format)
		if format == 1 && d.cfg.Ends { // it grants only the columns of its own queries
			sql += "grant select (ends_at) on " + strings.Join(origin.TableNames(), ", ") + " to tenantry;"
		}
		if err := d.psql(ctx, sql); err != nil {
			return fmt.Errorf("format %d: %w", format, err)
		}
		return nil
	})
}

// command returns the output of a subcommand of "postgres".
func (d *Database) command(ctx context.Context, name string, flags ...string) (string, error) {
	return d.commandOf(ctx, d.cfg.Binary, name, flags...)
}

// commandOf is like command for any binary. It bypasses the proxies, which may have a fault.
func (d *Database) commandOf(ctx context.Context, binary, name string,
	flags ...string) (string, error) {
	var errs strings.Builder
	args := append([]string{"postgres", name, "--config", "n1.yaml"}, flags...)
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir, cmd.Stderr = d.cfg.Dir, &errs
	cmd.Env = append(os.Environ(), "TENANTRY_KINDS_FILE=kinds.yaml") // see Cluster.BreakKinds
	cmd.Env = append(cmd.Env, "TENANTRY_ORIGIN_POSTGRES_URL="+d.server.URL("tenantry", database))
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("postgres %s: %w\n%s%s", name, err, out, &errs)
	}
	return string(out), nil
}

// psql runs SQL as the owner of the database and its tables, without superuser rights.
func (d *Database) psql(ctx context.Context, sql string) error {
	cmd := exec.CommandContext(ctx, d.server.Program("psql"), //nolint:gosec // a flag
		"--no-psqlrc", "--quiet", "--set", "ON_ERROR_STOP=1", d.server.URL("app", database))
	cmd.Stdin = strings.NewReader(sql)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("psql: %w\n%s", err, out)
	}
	return nil
}

// serve starts a server at the address of the primary.
func (d *Database) serve(s *postgrestest.Server) error {
	s.Port = d.port
	return s.Restart()
}

// Crash ends the server without a checkpoint, and starts it again when down has returned.
func (d *Database) Crash(ctx context.Context, down func()) error {
	return d.Interrupt(ctx, func() error {
		d.server.Stop()
		up := d.log.PostgresDown()
		down()
		up()
		return d.server.Restart()
	})
}

// StartStandby starts a standby. One that lags gets no more commits. The result ends the primary,
// moves the standby to its address, and promotes it when waiting has returned. Call it once.
func (d *Database) StartStandby(ctx context.Context, lags bool) (func(waiting func()) error,
	error) {
	standby, err := d.server.Standby()
	if err != nil {
		return nil, err
	}
	if lags {
		standby.Stop()
	}
	return func(waiting func()) error {
		return d.Interrupt(ctx, func() error {
			d.server.Close()
			d.server = standby
			up := d.log.PostgresDown()
			if err := d.serve(standby); err != nil {
				return err
			}
			waiting()
			up()
			return standby.Promote()
		})
	}, nil
}

func (d *Database) close() {
	d.pgBouncer.Kill()
	if d.Tables != nil {
		d.Close()
	}
	if d.server != nil {
		d.server.Close()
	}
}
