package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// usage says what the SQL of a kind names. It is the argument of needs in sql/columns.sql.
type usage struct {
	Entries []usedEntry `json:"entries,omitempty"`
	Parts   []usedPart  `json:"parts,omitempty"`
}

// usedEntry has the columns of a changed row that an entry uses.
type usedEntry struct {
	Relation string   `json:"relation"`
	Columns  []string `json:"columns"`
}

// usedPart is the query, or an expression of an entry.
type usedPart struct {
	sqltext.Reading
	SQL     string `json:"sql"`
	IsQuery bool   `json:"is_query"`
}

// usageOf returns the [usage] of a kind as JSON.
func usageOf(k *kinds.Kind, withLookUps bool) string {
	u := usage{Parts: []usedPart{{sqltext.Reads(k.Query()), k.Query(), true}}}
	for _, t := range k.Tables() {
		columns := slices.Concat(t.Columns, t.TimeColumns())
		u.Entries = append(u.Entries, usedEntry{t.Identifier(), columns})
		if !withLookUps {
			continue
		}
		for _, expression := range []string{t.Tenant, t.Key} {
			u.Parts = append(u.Parts, usedPart{sqltext.Reads(expression), expression, false})
		}
	}
	text, _ := json.Marshal(u) //nolint:errchkjson // only texts and booleans
	return string(text)
}

// usageRows returns a query for the name and the usage of each kind with tables.
func usageRows(set *kinds.Set) string {
	var b strings.Builder
	b.WriteString("select 'kind', jsonb '{}' where false")
	for _, k := range set.Kinds() {
		if len(k.Tables()) == 0 {
			continue
		}
		fmt.Fprintf(&b, "\n    union all select %s, %s",
			sqltext.Literal(k.Name()), sqltext.Literal(usageOf(k, true)))
	}
	return b.String()
}

// uncompared returns the columns that a kind depends on, and whose updates the triggers would not
// report for it. Before format 3, they report each update.
func (d database) uncompared(ctx context.Context, k *kinds.Kind) ([]postgres.Finding, error) {
	const missing = `
		select relation, (select min(name) from unnest(columns) as name where name <> all(compared))
		from %[1]s.needs(%s) join %[1]s.comparisons() using (relation)
		where kind = %[3]s and compared is not null and (columns is null or not columns <@ compared)
		order by 1`
	// Derived look-ups use only columns of the query. Their bare names would also claim a new column
	// of an outer table. The migration counts them, because a column too many misses no change.
	used := usageOf(k, !k.HasDerivedTables())
	sql := fmt.Sprintf(missing, d.schema, sqltext.Literal(used), sqltext.Literal(k.Name()))
	var all []postgres.Finding
	err := d.query(ctx, sql, func(row [][]byte) error {
		table := string(row[0])
		text := fmt.Sprintf("kind %s depends on column %q of table %s, but the trigger ignores its "+
			"updates; %s", k.Name(), row[1], table, migrate)
		if row[1] == nil {
			text = fmt.Sprintf("kind %s may depend on all columns of table %s, as with a star, a whole "+
				"row, a function, a policy, or other tables than the query reads, but the trigger "+
				"compares only some; %s", k.Name(), table, migrate)
		}
		all = append(all, postgres.Finding{Kind: k.Name(), Place: k.Place("postgres.tables"), Text: text})
		return nil
	})
	return all, err
}

// virtualColumns returns a note for each virtual generated column that a kind depends on.
func (d database) virtualColumns(ctx context.Context, k *kinds.Kind) ([]postgres.Finding, error) {
	sql := fmt.Sprintf("select relation, unnest(virtual_columns) from %s.needs(%s) order by 1, 2",
		d.schema, sqltext.Literal(usageOf(k, !k.HasDerivedTables())))
	var all []postgres.Finding
	err := d.query(ctx, sql, func(row [][]byte) error {
		text := fmt.Sprintf("column %q of table %s is a virtual generated column, which no trigger "+
			"can compare, so each update of the table counts as a change; create the column as stored, "+
			`and run "tenantry postgres apply FILE --write --prune"`, row[1], row[0])
		all = append(all, postgres.Finding{
			Kind: k.Name(), Place: k.Place("postgres.tables"), Text: text, IsNote: true,
		})
		return nil
	})
	return all, err
}
