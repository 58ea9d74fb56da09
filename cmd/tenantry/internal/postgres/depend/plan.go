package depend

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
)

// unwatched returns the tables that the query reads, and that the kind's tables lack.
func unwatched(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) ([]scannedTable, error) {
	if len(k.Tables()) == 0 {
		return nil, nil
	}
	plan, err := postgres.PlanQuery(ctx, conn, k)
	if err != nil {
		return nil, err
	}
	var all []scannedTable
	for _, s := range plan.Scans("") {
		t, err := describeTable(ctx, conn, k, s.Schema, s.Table)
		if err != nil {
			return nil, err
		}
		isKnown := slices.ContainsFunc(all, func(o scannedTable) bool { return o.name == t.name })
		if !t.isWatched && !isKnown {
			all = append(all, t)
		}
	}
	return all, nil
}

// Hidden returns a table that a kind's query reads through a view or a function, and that the
// kind's tables lack, or "". A migration can add such a table unnoticed. A table that the query
// names itself does not count, because its author may have left it out on purpose.
func Hidden(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (string, error) {
	f, err := postgres.InspectQuery(ctx, conn, k)
	if err != nil {
		return "", err
	}
	planned := sync.OnceValues(func() ([]scannedTable, error) { return unwatched(ctx, conn, k) })
	for _, behind := range f.Behind {
		t, err := describeTable(ctx, conn, k, behind.Schema, behind.Table)
		switch {
		case err != nil:
			return "", err
		case t.isWatched:
			continue
		case behind.InFunction:
			return t.name, nil
		}
		// The planner leaves out a table of a view if the query needs nothing from it.
		unwatched, err := planned()
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(unwatched, func(o scannedTable) bool { return o.name == t.name }) {
			return t.name, nil
		}
	}
	return "", nil
}

// scannedTable describes the table of a scan, from the catalog.
type scannedTable struct {
	name            string // of the root, for a partition
	canHaveTriggers bool
	isWatched       bool // it or a parent is among the kind's tables
}

// describeTable needs no right to the table's schema, which a view may hide.
func describeTable(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind,
	schema, name string) (t scannedTable, err error) {
	const sql = `
		with recursive scanned as (
			select c.oid, relkind from pg_class c join pg_namespace n on n.oid = relnamespace
			where nspname = $1 and relname = $2
		), family(oid) as (
			select oid from scanned
			union select inhparent from pg_inherits join family on inhrelid = family.oid
		)
		select coalesce(pg_partition_root(c.oid), c.oid::regclass),
			c.relkind = 'r' and c.oid >= 16384,
			exists (select from family join pg_class f using (oid)
				join pg_namespace n on n.oid = f.relnamespace
				join json_to_recordset($3) as watched("Schema" name, "Name" name) on "Name" = f.relname
				where "Schema" = nspname or ("Schema" = '' and pg_table_is_visible(f.oid)))
		from scanned c`
	watched, err := json.Marshal(append([]kinds.Table{}, k.Tables()...))
	if err != nil {
		return t, err
	}
	parameters := [][]byte{[]byte(schema), []byte(name), watched}
	err = postgres.Select(ctx, conn, sql, parameters, func(row [][]byte) error {
		t = scannedTable{string(row[0]), string(row[1]) == "t", string(row[2]) == "t"}
		return nil
	})
	return t, err
}
