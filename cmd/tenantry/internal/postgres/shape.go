package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// shape has the statements for the batches of a kind. They hold only while signatureSQL returns the
// signature, so each batch ends with that query.
type shape struct {
	footprint               *Footprint
	tenant, key             parameter
	byTenant, byKey         batchStatement
	signatureSQL, signature string
	// needsNewPlans is set if a plan may contain a value that does not last.
	needsNewPlans bool
}

func (s *shape) statement(hasKeys bool) *batchStatement {
	if hasKeys {
		return &s.byKey
	}
	return &s.byTenant
}

type shapeKey struct {
	query string
	columns
}

func (q *Query) shapeKey() shapeKey { return shapeKey{q.kind.Query(), q.nameColumns()} }

// shape returns the shape for the current footprint. If the catalog is closed, it holds no name.
func (q *Query) shape(ctx context.Context, conn *pgconn.PgConn) (*shape, error) {
	f, _, err := q.footprint(ctx, conn)
	if err != nil || f.Version == "" {
		return new(shape), err
	}
	stored, _ := q.shapes.Load(q.shapeKey())
	if known, ok := stored.(*shape); ok && known.footprint == f {
		return known, nil
	}
	s, err := q.describeShape(ctx, conn, f)
	if err == nil {
		q.shapes.Store(q.shapeKey(), s)
	}
	return s, err
}

// signatureSQL returns a query for the types and collations of the tenant and the key, and for the
// meaning of all names. The server renews a plan if one of its objects changes, but not if a new
// table, type, or function hides one, nor for a new cast or a renamed label of an enum.
func (q *Query) signatureSQL(f *Footprint) string {
	calls := sqltext.Reads(q.kind.Query()).Calls
	return fmt.Sprintf(`select concat_ws(' ',
		pg_typeof(item.tenant)::oid, pg_collation_for(item.tenant::text),
		pg_typeof(%[1]s)::oid, pg_collation_for(%[1]s::text),
		array(select to_regtype('"' || replace(n, '"', '""') || '"')::oid from unnest(%[2]s) as n),
		(select sum(oid::int8) from pg_proc where proname = any(%[3]s::name[])),
		(select sum(oid::int8) from pg_cast where oid >= 16384),
		(select sum(hashtext(concat(oid, enumlabel))) from pg_enum where enumtypid = any(%[4]s)))`,
		q.nameColumns().key.sql, sqltext.Array(sqltext.Names(q.kind.Query())),
		sqltext.Array(calls), sqltext.Literal(f.IDs)) + q.fromNoRow() + onlyOnPrimary
}

// maxPartitions limits the partitions of a query with batches. A plan for any name locks them all.
const maxPartitions = 64

// timeLiteral matches a constant whose value depends on the clock of the parser.
var timeLiteral = regexp.MustCompile(`(?i)['$]\s*(now|today|tomorrow|yesterday)\b`)

// describeShape asks for the signature first, so a change meanwhile fails the first batch.
func (q *Query) describeShape(ctx context.Context, conn *pgconn.PgConn,
	f *Footprint) (*shape, error) {
	s := &shape{footprint: f, signatureSQL: q.signatureSQL(f)}
	signature := statement{s.signatureSQL, nil, func(row [][]byte) error {
		s.signature = string(row[0])
		return nil
	}}
	isTooWide := false
	// The planner calls a function that claims to be immutable, even if it reads a table.
	sql := fmt.Sprintf(`select (select count(*) > %d from pg_inherits where inhparent = any($1)),
		exists (select from pg_proc where oid = any($1) and provolatile = 'i' and prolang > 13)`,
		maxPartitions)
	obstacles := statement{sql, [][]byte{[]byte(f.IDs)}, func(row [][]byte) error {
		isTooWide = string(row[0]) == "t"
		s.needsNewPlans = string(row[1]) == "t" || timeLiteral.MatchString(q.kind.Query())
		return nil
	}}
	if err := read(ctx, conn, f.settings(), signature, obstacles); err != nil || isTooWide {
		return s, err
	}

	c, err := q.comparedColumns(ctx, conn)
	if err != nil {
		return nil, err
	}
	s.tenant.column = c.tenant
	s.key.column = c.key
	isTenant, _ := c.tenant.matches("$1", "")
	isKey, _ := c.key.matches("$2", "")
	described, err := describe(ctx, conn, q.selection()+" where "+isTenant+" and "+isKey)
	if err != nil {
		return nil, err
	}
	types := described.ParamOIDs
	if err := read(ctx, conn, nil, s.tenant.describe(types[0]), s.key.describe(types[1])); err != nil {
		return nil, err
	}

	// With another text, each connection prepares the statements again.
	tag := fmt.Sprintf(" /* %x */", xxhash.Sum64String(f.Version+s.signature))
	s.byTenant = batchStatement{sql: q.batchSQL(&s.tenant) + tag, arrays: 1}
	s.byKey = batchStatement{sql: q.batchSQL(&s.tenant, &s.key) + tag, arrays: 2}
	s.signatureSQL += tag
	return s, nil
}

// parameter is the type with which the server compares a column. Its zero value holds no name.
type parameter struct {
	column
	typeID   uint32
	typeName string
	isText   bool
	isUTF8   bool     // the encoding of the database
	labels   []string // of an enum
}

// describe returns the statement that fills in the type, if the role may name its arrays.
func (p *parameter) describe(typeID uint32) statement {
	const sql = `select format('%s.%I', typnamespace::regnamespace, typname),
		typcategory = 'S' and typtype = 'b', getdatabaseencoding() = 'UTF8',
		to_json(array(select enumlabel from pg_enum where enumtypid = t.oid))
		from pg_type as t
		where oid = $1 and typarray <> 0 and has_schema_privilege(typnamespace, 'usage')`
	return statement{sql, [][]byte{fmt.Append(nil, typeID)}, func(row [][]byte) error {
		p.typeID = typeID
		p.typeName = string(row[0])
		p.isText = string(row[1]) == "t"
		p.isUTF8 = string(row[2]) == "t"
		return json.Unmarshal(row[3], &p.labels)
	}}
}

var numericForm = regexp.MustCompile(`^-?[0-9]+(\.[0-9]+)?$`)

// holds reports whether a name may be part of a batch. The server must be sure to accept it.
func (p *parameter) holds(name string) bool {
	isASCII := utf8.RuneCountInString(name) == len(name)
	if !isASCII && (p.spelling.Folds() || !p.isUTF8) {
		return false
	}
	switch p.typeID {
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.UUIDOID:
		return !isMisfit(p.typeID, name)
	case pgtype.NumericOID:
		return numericForm.MatchString(name)
	}
	return p.isText || slices.Contains(p.labels, name)
}

// array returns the value of the parameter for some names.
func (p *parameter) array(names []string) []byte {
	elements := make([]string, len(names))
	for i, name := range names {
		_, value := p.matches("", name)
		value = strings.ReplaceAll(value, `\`, `\\`)
		elements[i] = `"` + strings.ReplaceAll(value, `"`, `\"`) + `"`
	}
	return []byte("{" + strings.Join(elements, ",") + "}")
}
