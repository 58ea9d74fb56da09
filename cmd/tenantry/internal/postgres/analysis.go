package postgres

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
)

//go:embed relation.sql
var relationSQL string

// relation is a table or a view, from the catalog.
type relation struct {
	derive.Relation
	// IsVisible is set if its name needs no schema.
	IsVisible      bool
	IsMaterialized bool
	Owner          string
	// Owners are the roles with the rights of the owner.
	Owners []string
	Pages  int
	// Readable has the SQL of the columns that the node may read.
	Readable []string
	// TimeTypes has timestamptz, timestamp, or date for each column of such a type.
	TimeTypes map[string]string
}

// analysis describes a query from its text and the catalog. It needs no right to any table.
type analysis struct {
	// Result is empty if the query is unclear.
	derive.Result
	unclear error

	sql       string
	objects   []*object
	conn      *pgconn.PgConn
	relations map[[2]string]*relation // by schema and name
}

func (q *query) analyze(ctx context.Context, conn *pgconn.PgConn) (*analysis, error) {
	objects, err := q.objects(ctx, conn)
	if err != nil {
		return nil, err
	}
	a := &analysis{
		sql: q.kind.Query(), objects: objects, conn: conn, relations: make(map[[2]string]*relation),
	}
	switch result, err := derive.Query(a.catalog(ctx), a.sql); {
	case err == nil:
		a.Result = *result
	case errors.Is(err, derive.ErrUnclear), errors.Is(err, errNoTable),
		hasState(err, insufficientPrivilege): // the catalog is closed
		a.unclear = err
	default:
		return nil, err
	}
	return a, nil
}

func (a *analysis) catalog(ctx context.Context) derive.Catalog {
	return func(schema, name string) (*derive.Relation, error) {
		found, err := a.find(ctx, schema, name)
		if err != nil {
			return nil, err
		}
		return &found.Relation, nil
	}
}

var errNoTable = errors.New("the node's role finds no table")

// find returns the same pointer for each name of a relation.
func (a *analysis) find(ctx context.Context, schema, name string) (*relation, error) {
	found := a.relations[[2]string{schema, name}]
	if found != nil {
		return found, nil
	}
	t := kinds.Table{Schema: schema, Name: name}
	keep := func(row [][]byte) error { return json.Unmarshal(row[0], &found) }
	if err := read(ctx, a.conn, nil, statement{relationSQL + oidOf(t), nil, keep}); err != nil {
		return nil, err
	}
	if found == nil {
		return nil, fmt.Errorf("%w %s", errNoTable, t.Identifier())
	}
	if known := a.known(&found.Relation); known != nil {
		found = known
	}
	a.relations[[2]string{schema, name}] = found
	a.relations[[2]string{found.Schema, found.Name}] = found
	return found, nil
}

// known returns a relation that find has returned before, or nil.
func (a *analysis) known(r *derive.Relation) *relation {
	return a.relations[[2]string{r.Schema, r.Name}]
}
