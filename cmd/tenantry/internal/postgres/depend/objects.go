package depend

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// object is a table, a view, or a function of a footprint. Without a type, it is the query itself.
type object struct {
	Type, Schema, Name string
	SQL                string
	// Members are the columns of a table, or the parameters of a function.
	Members []string
	// Results are the columns that a function returns as parameters, or that the row types within a
	// table or a function's result have.
	Results []string
	// SetsZone is set for a function with its own time zone, and SetsUTC if that is UTC instead.
	SetsZone, SetsUTC bool
	// IsImmutable is set for a function that promises to read no table.
	IsImmutable bool
	// Language is the language of a function.
	Language string

	words []string // of the SQL
}

// The types of objects, besides views.
const typeTable, typeFunction = "table", "function"

func (o *object) names(name string) bool { return slices.Contains(o.words, name) }

func objectsOf(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) ([]*object, error) {
	f, err := postgres.InspectQuery(ctx, conn, k) // the footprint of the reads may be outdated
	if err != nil {
		return nil, err
	}
	return objectsIn(ctx, conn, f)
}

func objectsIn(ctx context.Context, conn *pgconn.PgConn,
	f *postgres.Footprint) (all []*object, err error) {
	const sql = `
		select json_build_object('Type', case relkind when 'v' then 'view' else 'table' end,
			'Schema', nspname, 'Name', relname,
			'SQL', case relkind when 'v' then pg_get_viewdef(c.oid) end,
			'Members', array(select attname from pg_attribute where attrelid = c.oid),
			'Results', array(select f.attname from pg_attribute a join pg_type t on t.oid = a.atttypid
				join pg_type r on r.oid in (t.oid, t.typelem) join pg_attribute f on f.attrelid = r.typrelid
				where a.attrelid = c.oid))
		from pg_class c join pg_namespace n on n.oid = relnamespace
		where c.oid = any($1::oid[]) and relkind <> 'c'
		union all
		select json_build_object('Type', 'function', 'Name', proname, 'Members', proargnames,
			'SQL', concat('(', pg_get_function_arguments(oid), ') return ',
				case prosrc when '' then pg_get_functiondef(oid) else prosrc end),
			'Results', array(
				select name from unnest(proargnames, proargmodes) as p(name, mode) where mode <> 'i'
				union select attname from pg_class r join pg_attribute on attrelid = r.oid
				where reltype = prorettype and relkind = 'c'),
			'Language', (select lanname from pg_language where oid = prolang),
			'SetsUTC', proconfig::text ~* 'timezone=utc[,}]',
			'IsImmutable', provolatile = 'i', 'SetsZone', proconfig::text ~* 'timezone=(?!utc[,}])')
		from pg_proc where oid = any($1::oid[]) and prolang > 13`
	if f.Version == "" { // the catalog is closed
		return nil, nil
	}
	err = postgres.Select(ctx, conn, sql, [][]byte{[]byte(f.IDs)}, func(row [][]byte) error {
		o := new(object)
		err := json.Unmarshal(row[0], o)
		o.words = sqltext.Names(o.SQL)
		all = append(all, o)
		return err
	})
	slices.SortFunc(all, func(a, b *object) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Schema, b.Schema))
	})
	return all, err
}

// reach returns an object, and all that its words may name, directly or not.
func (o *object) reach(all []*object) []*object {
	reached := []*object{o}
	for i := 0; i < len(reached); i++ {
		for _, next := range all {
			if reached[i].names(next.Name) && !slices.Contains(reached, next) {
				reached = append(reached, next)
			}
		}
	}
	return reached
}
