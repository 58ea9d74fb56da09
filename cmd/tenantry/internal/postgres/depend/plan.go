package depend

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/queryplan"
)

// Unwatched returns the tables that the query reads, and that the kind's tables lack.
func Unwatched(ctx context.Context, conn *pgconn.PgConn, q *postgres.Query) ([]scannedTable, error) {
	if len(q.Kind.Tables()) == 0 {
		return nil, nil
	}
	var plan queryplan.Node
	if err := q.Read(ctx, conn, postgres.PlanSettings(), postgres.ExplainInto(&plan, "select item"+q.From())); err != nil {
		return nil, err
	}
	var all []scannedTable
	for _, s := range plan.Scans("") {
		t, err := DescribeScan(ctx, conn, q.Kind, &s)
		if err != nil {
			return nil, err
		}
		isKnown := slices.ContainsFunc(all, func(o scannedTable) bool { return o.Name == t.Name })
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
	q := &postgres.Query{Database: new(postgres.Database), Kind: k}
	f, _, err := q.Footprint(ctx, conn)
	if err != nil {
		return "", err
	}
	planned := sync.OnceValues(func() ([]scannedTable, error) { return Unwatched(ctx, conn, q) })
	for _, behind := range f.Behind {
		t, err := DescribeScan(ctx, conn, q.Kind, &queryplan.Scan{Schema: behind.Schema, Table: behind.Table})
		switch {
		case err != nil:
			return "", err
		case t.isWatched:
			continue
		case behind.InFunction:
			return t.Name, nil
		}
		// The planner leaves out a table of a view if the query needs nothing from it.
		unwatched, err := planned()
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(unwatched, func(o scannedTable) bool { return o.Name == t.Name }) {
			return t.Name, nil
		}
	}
	return "", nil
}

// scannedTable describes the table of a scan, from the catalog.
type scannedTable struct {
	Name            string // of the root, for a partition
	CanHaveTriggers bool
	isWatched       bool   // it or a parent is among the kind's tables
	FirstColumn     string // of the index, if that is a B-tree over a plain column
}

// DescribeScan needs no right to the table's schema, which a view may hide.
func DescribeScan(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind,
	s *queryplan.Scan) (t scannedTable, err error) {
	const sql = `
		with recursive scanned as (
			select c.oid, relkind from pg_class c join pg_namespace n on n.oid = relnamespace
			where nspname = $1 and relname = $2
		), family(oid) as (
			select oid from scanned
			union select inhparent from pg_inherits join family on inhrelid = family.oid
		)
		select coalesce(pg_partition_root(c.oid), c.oid::regclass), c.relkind = 'r',
			exists (select from family join pg_class f using (oid)
				join pg_namespace n on n.oid = f.relnamespace
				join json_to_recordset($3) as watched("Schema" name, "Name" name) on "Name" = f.relname
				where "Schema" = nspname or ("Schema" = '' and pg_table_is_visible(f.oid))),
			(select attname from pg_index
				join pg_class i on i.oid = indexrelid
				join pg_am on pg_am.oid = i.relam and amname = 'btree'
				join pg_attribute on attrelid = indrelid and attnum = indkey[0]
				where indrelid = c.oid and i.relname = $4)
		from scanned c`
	watched, err := json.Marshal(append([]kinds.Table{}, k.Tables()...))
	if err != nil {
		return t, err
	}
	parameters := [][]byte{[]byte(s.Schema), []byte(s.Table), watched, []byte(s.Index)}
	err = postgres.Read(ctx, conn, nil, postgres.Statement{SQL: sql, Parameters: parameters, Row: func(row [][]byte) error {
		t = scannedTable{string(row[0]), string(row[1]) == "t", string(row[2]) == "t", string(row[3])}
		return nil
	}})
	return t, err
}
