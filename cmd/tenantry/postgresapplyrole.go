package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

// fileLogin is the result of a login with the file's URL.
type fileLogin struct {
	cfg      *config.Config
	identity postgres.Identity
	err      error
}

// tryFile logs in with the file's URL, and asks the database for the role.
func (a *applier) tryFile(ctx context.Context) fileLogin {
	cfg, err := a.parse(config.ForDatabase())
	if err != nil {
		return fileLogin{err: err}
	}
	conn, err := connectTo(ctx, cfg)
	if err != nil {
		return fileLogin{err: postgres.Explain(err)}
	}
	defer conn.Close(ctx)
	identity, err := postgres.Identify(ctx, conn)
	return fileLogin{cfg: cfg, identity: identity, err: postgres.Explain(err)}
}

// nodesLogin returns a configuration that logs a role in to the owner's database, or why there is
// none. It never mixes the two URLs, so each password goes only to its own server.
func nodesLogin(role string, file fileLogin, ownerConfig *config.Config,
	owner postgres.Identity) (*config.Config, error) {
	switch {
	case owner.Is(role):
		return ownerConfig, nil
	case file.err != nil:
		return nil, file.err
	case !file.identity.Is(role):
		return nil, fmt.Errorf("the file's URL logs in as %q", file.identity.Role)
	case file.identity.Database != owner.Database:
		return nil, errors.New("the file's URL leads to another database than --database")
	}
	return file.cfg, nil
}

// connectAsNodes returns nil if it cannot. The later check says why.
func (a *applier) connectAsNodes(ctx context.Context) *pgconn.PgConn {
	if a.nodes == nil {
		return nil
	}
	conn, _ := connectTo(ctx, a.nodes)
	return conn
}

func connectTo(ctx context.Context, cfg *config.Config) (*pgconn.PgConn, error) {
	login, err := cfg.Origin.Database().Parse()
	if err != nil {
		return nil, err
	}
	return pgconn.ConnectConfig(ctx, &login.Config)
}
