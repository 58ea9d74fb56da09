package postgres

import (
	"context"
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// column is the column with the tenant or the key.
type column struct {
	sql      string
	spelling kinds.Case

	// These come from the database. They matter only if nodes fold the name.
	typ string
	// caseless is the operator with which the type itself ignores case, or "".
	caseless string
	// isTurkish is set if the locale does not lower I to i.
	isTurkish bool
}

// matches returns a condition for each row whose name folds to the given one, and the value of its
// parameter. It may select more rows. It keeps the column's index where it can.
//
// Nodes fold by Unicode, and the database by its locale, which may know only ASCII. So the database
// compares only letters on which both agree.
func (c *column) matches(parameter, name string) (sql, value string) {
	isASCII := utf8.RuneCountInString(name) == len(name)
	switch {
	case !c.spelling.Folds():
		return c.sql + " = " + parameter, name
	case !isASCII:
		return `lower(` + c.sql + `::text collate "C") like ` + parameter, asciiPattern(name)
	case c.isTurkish:
		return `lower(` + c.sql + `::text collate "C") = ` + parameter + "::text", strings.ToLower(name)
	case c.caseless != "":
		return c.sql + " " + c.caseless + " " + parameter, name
	}
	return "lower(" + c.sql + "::text) = lower(" + parameter + "::text)", name
}

// asciiPattern returns a pattern of LIKE with the letters and digits of ASCII in a name.
func asciiPattern(name string) string {
	isOther := func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') }
	parts := strings.FieldsFunc(strings.ToLower(strings.Map(func(r rune) rune {
		if r >= utf8.RuneSelf {
			return ' '
		}
		return r
	}, name)), isOther)
	return "%" + strings.Join(parts, "%") + "%"
}

// traits returns the columns of a query for [column.learn]. The operator of citext needs its
// schema: if that is not in the search path, = compares texts.
func (c *column) traits() string {
	return strings.ReplaceAll(`pg_typeof(COLUMN),
		(select case when typnamespace = 'pg_catalog'::regnamespace then '='
			else format('operator(%s.=)', typnamespace::regnamespace) end
		from pg_type where oid = pg_typeof(COLUMN) and has_schema_privilege(typnamespace, 'usage')
			and typname in ('int2', 'int4', 'int8', 'numeric', 'uuid', 'citext')
			and has_function_privilege((select oprcode::oid from pg_operator where oprname = '='
				and oprleft = pg_type.oid and oprright = oprleft and oprnamespace = typnamespace), 'execute')),
		lower('I') <> 'i' or lower(coalesce(COLUMN::text, 'I')) <> 'i'`, "COLUMN", c.sql)
}

func (c *column) learn(traits [][]byte) {
	c.typ, c.caseless = string(traits[0]), string(traits[1])
	c.isTurkish = string(traits[2]) == "t" && c.caseless != "="
}

// columns are the columns that name an item.
type columns struct{ tenant, key column }

// nameColumns returns the columns without their traits.
func (q *Query) nameColumns() columns {
	tenant := column{sql: "item.tenant", spelling: q.TenantCase}
	if q.kind.PerTenant() {
		return columns{tenant, tenant}
	}
	return columns{tenant, column{sql: "item.key", spelling: q.kind.KeyCase()}}
}

// comparedColumns returns the columns with as much as [column.matches] needs.
func (q *Query) comparedColumns(ctx context.Context, conn *pgconn.PgConn) (columns, error) {
	c := q.nameColumns()
	if c.tenant.spelling.Folds() || c.key.spelling.Folds() {
		return q.describeColumns(ctx, conn)
	}
	return c, nil
}

// describeColumns returns the columns with their traits. It reads no row.
func (q *Query) describeColumns(ctx context.Context, conn *pgconn.PgConn) (columns, error) {
	c := q.nameColumns()
	sql := "select " + c.tenant.traits() + ", " + c.key.traits() + q.fromNoRow()
	s := statement{sql, nil, func(row [][]byte) error {
		c.tenant.learn(row[:3])
		c.key.learn(row[3:])
		return nil
	}}
	err := q.read(ctx, conn, nil, s)
	if errors.Is(err, outdatedError{}) {
		err = q.read(ctx, conn, nil, s)
	}
	return c, err
}
