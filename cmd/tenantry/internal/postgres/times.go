package postgres

import (
	"fmt"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/sqltext"
)

// oidOf returns SQL for the ID of a table. It needs no right to the table's schema.
func oidOf(t kinds.Table) string {
	if t.Schema == "" {
		return "to_regclass(" + sqltext.Literal(t.Identifier()) + ")::oid"
	}
	return fmt.Sprintf("(select oid from pg_class where relname = %s and relnamespace = "+
		"to_regnamespace(%s))", sqltext.Literal(t.Name), sqltext.Literal(sqltext.Quote(t.Schema)))
}

// setZone returns the statements that put a read in UTC if a column of times has no zone. Each read
// asks the catalog, because a migration may change the type. A domain has the output function of
// its base type.
func (q *query) setZone() []statement {
	var columns []string
	for _, t := range q.kind.Tables() {
		for _, name := range t.Times {
			columns = append(columns,
				fmt.Sprintf("(attrelid = %s and attname = %s)", oidOf(t), sqltext.Literal(name)))
		}
	}
	if len(columns) == 0 {
		return nil
	}
	sql := "select from pg_attribute where (" + strings.Join(columns, " or ") + `)
		and (select typoutput from pg_type where oid = atttypid) = 'timestamp_out'::regproc
		having count(set_config('timezone', 'UTC', true)) < 0` // returns no row
	return []statement{{sql: sql}}
}
