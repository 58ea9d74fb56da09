package outbox

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// rule says how the changed rows of a table name the items of a kind; see [kinds.Table].
type rule struct {
	Kind      string   `json:"kind"`
	Relation  string   `json:"relation"`
	Tenant    string   `json:"tenant"`
	Key       string   `json:"key"`
	Times     []string `json:"times"`
	NullIsAll bool     `json:"null_is_all"`
	// Entry is empty in a rule that a node reads from the database.
	Entry kinds.Table `json:"-"`
}

func (r *rule) finding(text string) postgres.Finding {
	return postgres.Finding{Kind: r.Kind, Place: r.Entry.Place, Text: text}
}

// namesLike reports whether two rules are equal, apart from their times and NULL tenants.
func (r *rule) namesLike(o *rule) bool { return compareRules(*r, *o) == 0 }

func compareRules(a, b rule) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Relation, b.Relation),
		cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Key, b.Key))
}

// source is a rule with its trigger. All rules of a table share one.
type source struct {
	rule
	// ID is the name of the trigger's function. It changes with the columns, so that a row in the
	// outbox is never read with the wrong columns. It changes with the format, so that the migration
	// of another format replaces the trigger, and waits for open writers. Its end names the trigger,
	// and ignores the times: dropping a trigger would wait for readers and backups too.
	ID      string
	Columns []string
	Unowned bool
	// Kinds are all kinds that share the trigger, sorted.
	Kinds []string
}

// subject returns the beginning of an error that concerns the source, as a literal.
func (s source) subject() string {
	place := filepath.Base(s.Entry.Place)
	return sqltext.Literal(fmt.Sprintf("%s: kind %s, table %s: ", place, s.Kind, s.Relation))
}

// tenantAt returns the position of the tenant among the columns, from 1 on. It is 0 unless the
// tenant is a plain column.
func (s source) tenantAt() int {
	tokens, _ := sqltext.Tokens(s.Tenant)
	if len(tokens) != 3 || tokens[0].Text != "changed" {
		return 0
	}
	return slices.Index(s.Columns, tokens[2].Text) + 1
}

// naming returns the first arguments of the function naming in sql/items.sql.
func (s source) naming() string {
	return s.namingWith(sqltext.Rows(s.Tenant), sqltext.Rows(s.Key))
}

func (s source) namingWith(tenant, key string) string {
	return strings.Join([]string{
		sqltext.Literal(s.Relation), sqltext.Array(s.Columns), sqltext.Literal(tenant),
		sqltext.Literal(key),
	}, ", ")
}

// passing returns the arguments of the function passing in sql/times.sql, for an empty span.
func (s source) passing() string {
	return strings.Join([]string{
		sqltext.Literal(s.Relation), sqltext.Array(s.Columns), sqltext.Array(s.Entry.TimeColumns()),
		"'null', 'null'",
	}, ", ")
}

// texts returns the SQL for the columns of a row as texts. Unlike a cast, format runs no function
// of the table's owner with the rights of the trigger.
func (s source) texts(row string) string {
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
			rules = append(rules, rule{
				Kind: k.Name(), Relation: t.Identifier(), Tenant: t.Tenant, Key: t.Key, Times: timeNames(t),
				NullIsAll: t.NullIsAll, Entry: t,
			})
		}
	}
	return rules
}

// sourcesOf returns the sources sorted, so the order of the rules does not show in a dump.
func sourcesOf(rules []rule) (sources []source) {
	for _, r := range slices.SortedFunc(slices.Values(rules), compareRules) {
		s := source{rule: r}
		var naming []string
		for _, other := range rules {
			if other.Relation == r.Relation {
				s.Columns = slices.Concat(s.Columns, other.Entry.Columns, other.Entry.TimeColumns())
				naming = append(naming, other.Entry.Columns...)
				s.Unowned = s.Unowned || other.Entry.Unowned
				s.Kinds = append(s.Kinds, other.Kind)
			}
		}
		s.Columns = slices.Compact(slices.Sorted(slices.Values(s.Columns)))
		s.Kinds = slices.Compact(slices.Sorted(slices.Values(s.Kinds)))
		naming = slices.Compact(slices.Sorted(slices.Values(naming)))
		hash := func(columns []string) string {
			return fmt.Sprintf("_%016x", xxhash.Sum64String(r.Relation+"\x00"+strings.Join(columns, "\x00")))
		}
		s.ID = "note4" + hash(s.Columns)
		if len(naming) < len(s.Columns) {
			s.ID += hash(naming)
		}
		sources = append(sources, s)
	}
	return sources
}
