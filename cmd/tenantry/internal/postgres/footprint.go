package postgres

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

//go:embed inspect.sql
var inspectSQL string

// versionSQL is a hash of the catalog's rows about the objects in the column ids, and about others
// with the names. Each change gives a row a new xmin. ANALYZE and VACUUM leave it alone.
//
//go:embed version.sql
var versionSQL string

// Footprint is the part of the catalog that some SQL depends on: its tables with their partitions,
// policies, and triggers, its views, functions, and types, and all that these depend on.
//
// A node finds it by names. A view or a function of ours would let PostgreSQL keep track, but would
// also keep the application from altering its columns.
type Footprint struct {
	// Version changes with any of these objects, and if a name comes to mean another one.
	Version string
	// HasOpenPolicies is set if row security applies, and plainly shows all rows of each table.
	HasOpenPolicies bool
	// IsIndirect is set if the SQL uses a view, or a function that may read tables.
	IsIndirect bool
	// Behind has the tables that these views and functions name.
	Behind []struct {
		Schema, Table string
		// InFunction is set if no plan may show the table.
		InFunction bool
	}
	// IDs and Names are arrays in SQL's notation. The IDs include the roles that read tables.
	IDs, Names string
}

// Inspect returns the footprint of a kind's query, tables, and expressions. It locks none of them.
func Inspect(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (*Footprint, error) {
	texts := []string{k.Query()}
	for _, t := range k.Tables() {
		texts = append(texts, t.Identifier(), t.Tenant, t.Key)
	}
	return inspect(ctx, conn, strings.Join(texts, ", "))
}

// InspectQuery returns the footprint of a kind's query alone. That is empty if the catalog is
// closed, so row security stays an error.
func InspectQuery(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (*Footprint, error) {
	f, err := inspect(ctx, conn, k.Query())
	if IsDenied(err) {
		return new(Footprint), nil
	}
	return f, err
}

func inspect(ctx context.Context, conn *pgconn.PgConn, sql string) (*Footprint, error) {
	names, err := json.Marshal(sqltext.Names(sql))
	if err != nil {
		return nil, err
	}
	f := new(Footprint)
	keep := func(row [][]byte) error { return json.Unmarshal(row[0], f) }
	withVersion := strings.Replace(inspectSQL, "VERSION", versionSQL, 1)
	s := statement{withVersion + onlyOnPrimary, [][]byte{names, []byte(sql)}, keep}
	return f, read(ctx, conn, []string{useIndexes}, s)
}

// VersionSQL returns the expression for the version of a footprint, over ids and names.
func VersionSQL() string { return versionSQL }

// Outdated returns a query that has a row for each footprint with a new version. There must be at
// least one footprint.
func Outdated(all ...*Footprint) string {
	rows := make([]string, len(all))
	for i, f := range all {
		rows[i] = fmt.Sprintf("(%s::oid[], %s::name[], %s::numeric)", sqltext.Literal(f.IDs),
			sqltext.Literal(f.Names), sqltext.Literal(f.Version))
	}
	return "select from (values " + strings.Join(rows, ", ") + ") as known(ids, names, version) " +
		"where version <> " + versionSQL
}

// settings returns the settings under which the SQL of the footprint sees all rows, or fails.
func (f *Footprint) settings() []string {
	if f.HasOpenPolicies {
		return []string{"row_security=on"}
	}
	return nil
}

// needsCheck reports whether a read counts only if the footprint is current at its end. A new
// policy may have hidden rows. And a function locks its tables after the read has taken its
// snapshot, to which a table that was rewritten meanwhile is empty. A view may have begun to call
// such a function.
func (f *Footprint) needsCheck() bool { return f.HasOpenPolicies || f.IsIndirect }

// read runs statements that contain the SQL of the footprint.
func (f *Footprint) read(ctx context.Context, conn *pgconn.PgConn, settings []string,
	all []statement) error {
	isOutdated := false
	if f.needsCheck() {
		all = append(all, checkFootprint(f, &isOutdated)...)
	}
	err := read(ctx, conn, append(f.settings(), settings...), all...)
	if isOutdated {
		return outdatedError{}
	}
	return err
}

// needsNewFootprint reports whether a read may have failed because the catalog has changed.
func needsNewFootprint(err error) bool {
	return errors.Is(err, outdatedError{}) || IsRowSecurity(err)
}
