package depend

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
)

//go:embed relation.sql
var relationSQL string

// Relation is a table or a view, from the catalog.
type Relation struct {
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

// Analysis describes a query from its text and the catalog. It needs no right to any table.
type Analysis struct {
	// Result is empty if the query is unclear.
	derive.Result
	Unclear error

	sql       string
	objects   []*object
	Conn      *pgconn.PgConn
	Relations map[[2]string]*Relation // by schema and name
}

func Analyze(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (*Analysis, error) {
	objects, err := objectsOf(ctx, conn, k)
	if err != nil {
		return nil, err
	}
	a := &Analysis{
		sql: k.Query(), objects: objects, Conn: conn, Relations: make(map[[2]string]*Relation),
	}
	switch result, err := derive.Query(a.catalog(ctx), a.sql); {
	case err == nil:
		a.Result = *result
	case errors.Is(err, derive.ErrUnclear), errors.Is(err, ErrNoTable),
		postgres.HasState(err, postgres.InsufficientPrivilege): // the catalog is closed
		a.Unclear = err
	default:
		return nil, err
	}
	return a, nil
}

func (a *Analysis) catalog(ctx context.Context) derive.Catalog {
	return func(schema, name string) (*derive.Relation, error) {
		found, err := a.Find(ctx, schema, name)
		if err != nil {
			return nil, err
		}
		return &found.Relation, nil
	}
}

var ErrNoTable = errors.New("the node's role finds no table")

// Find returns the same pointer for each name of a relation.
func (a *Analysis) Find(ctx context.Context, schema, name string) (*Relation, error) {
	found := a.Relations[[2]string{schema, name}]
	if found != nil {
		return found, nil
	}
	t := kinds.Table{Schema: schema, Name: name}
	keep := func(row [][]byte) error { return json.Unmarshal(row[0], &found) }
	if err := postgres.Read(ctx, a.Conn, nil, postgres.Statement{SQL: relationSQL + t.OID(), Row: keep}); err != nil {
		return nil, err
	}
	if found == nil {
		return nil, fmt.Errorf("%w %s", ErrNoTable, t.Identifier())
	}
	if known := a.Known(&found.Relation); known != nil {
		found = known
	}
	a.Relations[[2]string{schema, name}] = found
	a.Relations[[2]string{found.Schema, found.Name}] = found
	return found, nil
}

// Known returns a relation that find has returned before, or nil.
func (a *Analysis) Known(r *derive.Relation) *Relation {
	return a.Relations[[2]string{r.Schema, r.Name}]
}

// TableNamed returns the derived table with a name for statements, or an empty one.
func (a *Analysis) TableNamed(sql string) *derive.Table {
	for _, t := range a.Tables {
		if t.SQL == sql {
			return t
		}
	}
	return &derive.Table{Relation: new(derive.Relation)}
}
