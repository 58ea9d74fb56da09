package postgres

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// PostgreSQL pads a char(n) with spaces. It ignores them in comparisons, and drops them in the cast
// of a tenant or key to text. Only to_jsonb keeps them, so the node takes them out of documents.

// firstUserID is the lowest ID of a type that does not come with PostgreSQL.
const firstUserID = 16384

// paddedTypesSQL selects the types in $1 that are domains or arrays over char(n), at any depth.
const paddedTypesSQL = `
	with recursive inside(root, part) as (
		select id, id from unnest($1::oid[]) as id
		union
		select root, case typtype when 'd' then typbasetype else typelem end
		from inside join pg_type on oid = part)
	select root from inside where part = 'pg_catalog.bpchar'::regtype`

// learnPadding finds the columns of the query that have padding.
func (q *Query) learnPadding(ctx context.Context, conn *pgconn.PgConn) error {
	fields, err := q.describeFields(ctx, conn)
	if err != nil {
		return err
	}
	paddedTypes := []string{strconv.Itoa(pgtype.BPCharOID), strconv.Itoa(pgtype.BPCharArrayOID)}
	var userTypes [][]byte
	for _, f := range fields {
		if f.DataTypeOID >= firstUserID {
			userTypes = append(userTypes, fmt.Append(nil, f.DataTypeOID))
		}
	}
	if len(userTypes) > 0 {
		array := fmt.Appendf(nil, "{%s}", bytes.Join(userTypes, []byte(",")))
		err := Select(ctx, conn, paddedTypesSQL, [][]byte{array}, func(row [][]byte) error {
			paddedTypes = append(paddedTypes, string(row[0]))
			return nil
		})
		if err != nil && !IsDenied(err) { // the catalog may be closed
			return err
		}
	}

	var columns []string
	for _, f := range fields {
		isName := f.Name == "tenant" || f.Name == "key" // documents lack them
		if !isName && slices.Contains(paddedTypes, strconv.Itoa(int(f.DataTypeOID))) {
			columns = append(columns, f.Name)
		}
	}
	q.padded.Store(q.kind.Query(), columns)
	return nil
}

var jsonString = regexp.MustCompile(`"([^"\\]|\\.)*"`)

// Document returns the document of a row of [SQL.Selection].
func (q *Query) Document(row [][]byte) []byte {
	stored, _ := q.padded.Load(q.kind.Query())
	columns, _ := stored.([]string)
	if len(columns) == 0 {
		return row[2]
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(row[2], &members) != nil { // the server has cut it, and the reader says so
		return row[2]
	}
	for _, name := range columns {
		value, exists := members[name]
		if !exists {
			continue
		}
		members[name] = jsonString.ReplaceAllFunc(value, func(quoted []byte) []byte {
			return slices.Concat(bytes.TrimRight(quoted[:len(quoted)-1], " "), []byte(`"`))
		})
	}
	var document bytes.Buffer
	encoder := json.NewEncoder(&document)
	encoder.SetEscapeHTML(false) // escapes could make the document too large
	if encoder.Encode(members) != nil {
		return row[2]
	}
	return bytes.TrimSpace(document.Bytes())
}
