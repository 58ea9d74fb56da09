package depend

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
)

// Analysis describes a query from its text and the catalog. It needs no right to any table.
type Analysis struct {
	// Result is empty if the query is unclear.
	derive.Result
	unclear error

	*Relations
	kind    *kinds.Kind
	objects []*object
}

// Analyze follows the query of a kind. One that it cannot follow is no error.
func Analyze(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (*Analysis, error) {
	objects, err := objectsOf(ctx, conn, k)
	if err != nil {
		return nil, err
	}
	a := &Analysis{Relations: NewRelations(conn), kind: k, objects: objects}
	switch result, err := derive.Query(a.catalog(ctx), a.kind.Query()); {
	case err == nil:
		a.Result = *result
	case errors.Is(err, derive.ErrUnclear), errors.Is(err, ErrNoTable),
		postgres.IsDenied(err): // the catalog is closed
		a.unclear = err
	default:
		return nil, err
	}
	return a, nil
}
