package postgres

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"text/template"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/sqltext"
)

//go:embed footprint.sql
var footprintSQL string

// The parts of footprint.sql.
var inspectSQL, versionSQL = footprintPart("inspect"), footprintPart("version")

func footprintPart(name string) string {
	var b strings.Builder
	parts := template.Must(template.New("").Parse(footprintSQL))
	if err := parts.ExecuteTemplate(&b, name, nil); err != nil {
		panic(err) // the text is constant
	}
	return b.String()
}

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

	hasFunctions, hasViews bool
	ids                    string // an array in SQL's notation
	names                  []string
}

// Inspect returns the footprint of a kind's query, tables, and expressions. It locks none of them.
func Inspect(ctx context.Context, conn *pgconn.PgConn, k *kinds.Kind) (*Footprint, error) {
	texts := []string{k.Query()}
	for _, t := range k.Tables() {
		texts = append(texts, t.Identifier(), t.Tenant, t.Key)
	}
	return inspect(ctx, conn, strings.Join(texts, ", "))
}

func inspect(ctx context.Context, conn *pgconn.PgConn, sql string) (*Footprint, error) {
	f := &Footprint{names: namesIn(sql)}
	names, err := json.Marshal(f.names)
	if err != nil {
		return nil, err
	}
	keep := func(row [][]byte) error {
		f.ids, f.Version = string(row[0]), string(row[1])
		f.HasOpenPolicies = string(row[2]) == "t"
		f.hasFunctions = string(row[3]) == "t"
		f.hasViews = string(row[4]) == "t"
		return nil
	}
	return f, read(ctx, conn, nil, statement{inspectSQL, [][]byte{names, []byte(sql)}, keep})
}

// namesIn returns the words of SQL that may name an object. The label of a column does not.
func namesIn(sql string) []string {
	tokens, _ := sqltext.Tokens(sql)
	names := []string{}
	for i, t := range tokens {
		followsAs := i > 0 && tokens[i-1].Text == "as"
		endsColumn := i+1 < len(tokens) && (tokens[i+1].Is(",") || tokens[i+1].Text == "from")
		if t.IsName() && (!followsAs || !endsColumn) {
			names = append(names, t.Text)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Outdated returns a query that has a row for each footprint with a new version. There must be at
// least one footprint.
func Outdated(all ...*Footprint) string {
	rows := make([]string, len(all))
	for i, f := range all {
		rows[i] = fmt.Sprintf("(%s::oid[], %s::name[], %s::numeric)", sqltext.Literal(f.ids),
			sqltext.Array(f.names), sqltext.Literal(f.Version))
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
// snapshot, to which a table that was rewritten meanwhile is empty.
func (f *Footprint) needsCheck() bool { return f.HasOpenPolicies || f.hasFunctions }
