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

// Relations finds tables and views, and asks the catalog once for each. It needs no right to them.
type Relations struct {
	conn  *pgconn.PgConn
	found map[[2]string]*Relation // by schema and name
	// results has the result types of functions, by schema and name.
	results map[[2]string][]string
}

// NewRelations returns the relations that a connection sees.
func NewRelations(conn *pgconn.PgConn) *Relations {
	return &Relations{conn, make(map[[2]string]*Relation), make(map[[2]string][]string)}
}

// SetConn replaces the connection, such as for the next step of a check.
func (rs *Relations) SetConn(conn *pgconn.PgConn) { rs.conn = conn }

// ErrNoTable means that a name leads to no relation.
var ErrNoTable = errors.New("the node's role finds no table")

// Find returns the same pointer for each name of a relation.
func (rs *Relations) Find(ctx context.Context, schema, name string) (*Relation, error) {
	found := rs.found[[2]string{schema, name}]
	if found != nil {
		return found, nil
	}
	t := kinds.Table{Schema: schema, Name: name}
	keep := func(row [][]byte) error { return json.Unmarshal(row[0], &found) }
	if err := postgres.Select(ctx, rs.conn, relationSQL+t.OID(), nil, keep); err != nil {
		return nil, err
	}
	if found == nil {
		return nil, fmt.Errorf("%w %s", ErrNoTable, t.Identifier())
	}
	if known := rs.known(&found.Relation); known != nil {
		found = known
	}
	rs.found[[2]string{schema, name}] = found
	rs.found[[2]string{found.Schema, found.Name}] = found
	return found, nil
}

// known returns a relation that Find has returned before, or nil.
func (rs *Relations) known(r *derive.Relation) *Relation {
	return rs.found[[2]string{r.Schema, r.Name}]
}

//go:embed results.sql
var resultsSQL string

// resultsOf implements [derive.Catalog.Results].
func (rs *Relations) resultsOf(ctx context.Context, schema, name string) ([]string, error) {
	families, isKnown := rs.results[[2]string{schema, name}]
	if isKnown {
		return families, nil
	}
	keep := func(row [][]byte) error { return json.Unmarshal(row[0], &families) }
	parameters := [][]byte{append([]byte{}, schema...), []byte(name)} // nil would be NULL
	if err := postgres.Select(ctx, rs.conn, resultsSQL, parameters, keep); err != nil {
		return nil, err
	}
	rs.results[[2]string{schema, name}] = families
	return families, nil
}

func (rs *Relations) catalog(ctx context.Context) derive.Catalog {
	return derive.Catalog{
		Relation: func(schema, name string) (*derive.Relation, error) {
			found, err := rs.Find(ctx, schema, name)
			if err != nil {
				return nil, err
			}
			return &found.Relation, nil
		},
		Results: func(schema, name string) ([]string, error) {
			return rs.resultsOf(ctx, schema, name)
		},
	}
}
