package outbox

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/sqltext"
)

// rule says how the changed rows of a table name the items of a kind; see [kinds.Table].
type rule struct {
	Kind     string   `json:"kind"`
	Relation string   `json:"relation"`
	Tenant   string   `json:"tenant"`
	Key      string   `json:"key"`
	Times    []string `json:"times"`
}

// namesLike reports whether two rules are equal, apart from their times.
func (r *rule) namesLike(o *rule) bool {
	return r.Kind == o.Kind && r.Relation == o.Relation && r.Tenant == o.Tenant && r.Key == o.Key
}

// source is a rule with its trigger. All rules of a table share one.
type source struct {
	rule
	// ID is the name of the trigger's function. It changes with the columns, so that a row in the
	// outbox is never read with the wrong columns.
	ID      string
	Columns []string
	Unowned bool
}

// Naming returns the first arguments of the function naming in sql/relay.sql.
func (s source) Naming() string {
	return strings.Join([]string{
		sqltext.Literal(s.Relation), sqltext.Array(s.Columns), sqltext.Literal(s.Tenant),
		sqltext.Literal(s.Key),
	}, ", ")
}

// Passing returns the arguments of the function passing in sql/times.sql, for an empty span.
func (s source) Passing() string {
	return strings.Join([]string{
		sqltext.Literal(s.Relation), sqltext.Array(s.Columns), sqltext.Array(s.Times), "'null', 'null'",
	}, ", ")
}

// Values returns the SQL for the columns of a row as texts. Unlike a cast, format runs no function
// of the table's owner with the rights of the trigger.
func (s source) Values(row string) string {
	values := make([]string, len(s.Columns))
	for i, column := range s.Columns {
		value := row + "." + sqltext.Quote(column)
		values[i] = fmt.Sprintf("case when num_nulls(%[1]s) = 0 then format('%%s', %[1]s) end", value)
	}
	return "array[" + strings.Join(values, ", ") + "]::text[]"
}

func rulesOf(set *kinds.Set) (rules []rule) {
	for _, k := range set.Kinds() {
		for _, t := range k.Tables() {
			rules = append(rules, rule{k.Name(), t.Identifier(), t.Tenant, t.Key, t.Times})
		}
	}
	return rules
}

func sourcesOf(set *kinds.Set) (sources []source, err error) {
	rules, byTable := rulesOf(set), make(map[string][]string)
	for _, r := range rules {
		columns, err := columnsOf(r.Tenant + " " + r.Key)
		if err != nil {
			return nil, fmt.Errorf("kind %s, table %s: %w", r.Kind, r.Relation, err)
		}
		byTable[r.Relation] = append(byTable[r.Relation], columns...)
	}
	unowned := make(map[string]bool)
	for _, k := range set.Kinds() {
		for _, t := range k.Tables() {
			unowned[t.Identifier()] = unowned[t.Identifier()] || t.Unowned
		}
	}
	for _, r := range rules {
		columns := slices.Compact(slices.Sorted(slices.Values(byTable[r.Relation])))
		hash := xxhash.Sum64String(r.Relation + "\x00" + strings.Join(columns, "\x00"))
		id := fmt.Sprintf("note_%016x", hash)
		sources = append(sources, source{r, id, columns, unowned[r.Relation]})
	}
	return sources, nil
}

var errWholeRow = errors.New("a trigger keeps only single columns of a row; write changed.COLUMN")

// columnsOf returns the columns of the row "changed" that SQL reads.
func columnsOf(sql string) (columns []string, err error) {
	tokens, err := sqltext.Tokens(sql)
	if err != nil {
		return nil, err
	}
	for i, t := range tokens {
		if isColumn := i > 0 && tokens[i-1].Is("."); !t.IsName() || t.Text != "changed" || isColumn {
			continue
		}
		if i+2 >= len(tokens) || !tokens[i+1].Is(".") || !tokens[i+2].IsName() {
			return nil, errWholeRow
		}
		columns = append(columns, tokens[i+2].Text)
	}
	return columns, nil
}
