package postgres

import (
	"context"
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// Column is the column with the tenant or the key.
type Column struct {
	SQL      string
	Spelling kinds.Case

	// These come from the database. They matter only if nodes fold the name.
	Type string
	// Caseless is the operator with which the type itself ignores case, or "".
	Caseless string
	// IsTurkish is set if the locale does not lower I to i.
	IsTurkish bool
}

// Matches returns a condition for each row whose name folds to the given one, and the value of its
// parameter. It may select more rows. It keeps the column's index where it can.
//
// Nodes fold by Unicode, and the database by its locale, which may know only ASCII. So the database
// compares only letters on which both agree.
func (c *Column) Matches(parameter, name string) (sql, value string) {
	isASCII := utf8.RuneCountInString(name) == len(name)
	switch {
	case !c.Spelling.Folds():
		return c.SQL + " = " + parameter, name
	case !isASCII:
		return `lower(` + c.SQL + `::text collate "C") like ` + parameter, asciiPattern(name)
	case c.IsTurkish:
		return `lower(` + c.SQL + `::text collate "C") = ` + parameter + "::text", strings.ToLower(name)
	case c.Caseless != "":
		return c.SQL + " " + c.Caseless + " " + parameter, name
	}
	return "lower(" + c.SQL + "::text) = lower(" + parameter + "::text)", name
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
func (c *Column) traits() string {
	return strings.ReplaceAll(`pg_typeof(COLUMN),
		(select case when typnamespace = 'pg_catalog'::regnamespace then '='
			else format('operator(%s.=)', typnamespace::regnamespace) end
		from pg_type where oid = pg_typeof(COLUMN) and has_schema_privilege(typnamespace, 'usage')
			and typname in ('int2', 'int4', 'int8', 'numeric', 'uuid', 'citext')
			and has_function_privilege((select oprcode::oid from pg_operator where oprname = '='
				and oprleft = pg_type.oid and oprright = oprleft and oprnamespace = typnamespace), 'execute')),
		lower('I') <> 'i' or lower(coalesce(COLUMN::text, 'I')) <> 'i'`, "COLUMN", c.SQL)
}

func (c *Column) learn(traits [][]byte) {
	c.Type, c.Caseless = string(traits[0]), string(traits[1])
	c.IsTurkish = string(traits[2]) == "t" && c.Caseless != "="
}

// Columns are the columns that name an item.
type Columns struct{ Tenant, Key Column }

// nameColumns returns the columns without their traits.
func (q *Query) nameColumns() Columns {
	tenant := Column{SQL: "item.tenant", Spelling: q.TenantCase}
	if q.Kind.PerTenant() {
		return Columns{tenant, tenant}
	}
	return Columns{tenant, Column{SQL: "item.key", Spelling: q.Kind.KeyCase()}}
}

// comparedColumns returns the columns with as much as [column.matches] needs.
func (q *Query) comparedColumns(ctx context.Context, conn *pgconn.PgConn) (Columns, error) {
	c := q.nameColumns()
	if c.Tenant.Spelling.Folds() || c.Key.Spelling.Folds() {
		return q.DescribeColumns(ctx, conn)
	}
	return c, nil
}

// DescribeColumns returns the columns with their traits. It reads no row.
func (q *Query) DescribeColumns(ctx context.Context, conn *pgconn.PgConn) (Columns, error) {
	c := q.nameColumns()
	sql := "select " + c.Tenant.traits() + ", " + c.Key.traits() + q.fromNoRow()
	s := Statement{sql, nil, func(row [][]byte) error {
		c.Tenant.learn(row[:3])
		c.Key.learn(row[3:])
		return nil
	}}
	err := q.Read(ctx, conn, nil, s)
	if errors.Is(err, outdatedError{}) {
		err = q.Read(ctx, conn, nil, s)
	}
	return c, err
}
