package check

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/depend"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// trial tries an entry of tables on real rows, without writing. A CTE with the name of the table
// hides one row from the query, as if it had been deleted. The entry must name each item that then
// differs. Views and functions do not see a CTE, so nothing differs through them.
type trial struct {
	*check
	depend.Judgment
	conn     *pgconn.PgConn
	deadline time.Time
}

// The bounds of a trial.
const (
	trialPages = 30   // from all over the table
	searchRows = 2000 // of these pages, among which it seeks suspects
	trialRows  = 10
	trialNames = 5 // tenants or keys for each row
)

// run returns an item that the entry misses, or "", and whether any row has changed an item. An
// entry that follows from the query gets less time.
func (t *trial) run(ctx context.Context, isBrief bool) (missed string, isTried bool, err error) {
	if len(t.Table.Readable) == 0 || t.HasNamesake { // the CTE would hide both
		return "", false, nil
	}
	limit, searched := t.db.SampleLimit(), searchRows
	if isBrief {
		limit, searched = limit/10, trialRows
	}
	t.deadline = time.Now().Add(limit / 2)
	rows, err := t.pick(ctx, searched)
	t.deadline = t.deadline.Add(limit / 2)
	if postgres.IsCanceled(err) { // a look-up has no index
		searched = 2
		rows, err = t.pick(ctx, searched)
	}
	for i := 0; i < len(rows) && err == nil && missed == "" && time.Now().Before(t.deadline); i++ {
		var hasEffect bool
		missed, hasEffect, err = t.hide(ctx, searched, rows[i], rows[i].text)
		isTried = isTried || hasEffect
		if missed != "" { // a query with random() differs from itself
			if _, isUnsteady, _ := t.hide(ctx, searched, rows[i], nil); isUnsteady {
				return "", false, nil
			}
		}
	}
	// The node may not read a column of the entry, or GROUP BY needs the table's key, or time is up.
	if _, isRefused := errors.AsType[*pgconn.PgError](err); isRefused {
		err = nil
	}
	return missed, isTried, err
}

func (t *trial) read(ctx context.Context, sql string, parameters [][]byte,
	row func([][]byte) error) error {
	settings := append(postgres.EndAfter(time.Until(t.deadline)), "max_parallel_workers_per_gather=0")
	return t.query.Select(ctx, t.conn, settings, sql, parameters, row)
}

// table returns the readable columns of the table, and a name that no CTE can take.
func (t *trial) table() (columns, name string) {
	r := t.Table
	return strings.Join(r.Readable, ", "), kinds.Table{Schema: r.Schema, Name: r.Name}.Identifier()
}

// sampled returns SQL for the same few rows each time, as "changed".
func (t *trial) sampled(rows int) string {
	columns, name := t.table()
	percent := 100 * trialPages / float64(max(t.Table.Pages, trialPages))
	sql := fmt.Sprintf("(select %s from %s tablesample system (%g) repeatable (1) limit %d)", columns,
		name, percent, rows)
	mayConcernAll := t.Right.Tenant == "" || t.Right.NullIsAll
	if mayConcernAll && strings.HasPrefix(t.Given.Tenant, "changed.") && rows == searchRows {
		// Rows for all tenants, such as built-in roles, are rare.
		sql += fmt.Sprintf(" union all (select %s from %s changed where (%s) is null limit 3)", columns,
			name, t.Given.Tenant)
	}
	return "(" + sql + ") changed"
}

// picked is a row, with arrays of the tenants and keys at which to look. The keys may be nil.
type picked struct{ text, tenants, keys []byte }

// pick returns a few rows. Suspects come first: for them, the derived entry names something that
// the given one does not, or the given one names no tenant.
func (t *trial) pick(ctx context.Context, searched int) (all []picked, err error) {
	var some []string
	for _, item := range t.some[:min(len(t.some), trialNames)] {
		some = append(some, item[0])
	}
	names := func(sql, where string) string {
		if sql == "" {
			return "null::text[]"
		}
		return fmt.Sprintf(`nullif(array(select "#name" from (%s) "#all"("#name")
			where "#name" is not null and %s limit %d), '{}')`, sqltext.Rows(sql), where, trialNames)
	}
	sql := fmt.Sprintf(`
		select whole, coalesce(lacked_tenants, tenants, %s), lacked_keys
		from (select row(changed.*)::text, %s, %s, %s, %s from %s offset 0)
			as found(whole, named, tenants, lacked_tenants, lacked_keys)
		order by coalesce(lacked_tenants, lacked_keys) is null, named is not null, md5(whole) limit %d`,
		sqltext.Array(some), names(t.Given.Tenant, "true"), names(t.Right.Tenant, "true"),
		names(t.Right.Tenant, "not "+t.namesTenant(`"#name"`)),
		names(t.Right.Key, "not "+t.namesKey(`"#name"`)), t.sampled(searched), trialRows)
	err = t.read(ctx, sql, nil, func(row [][]byte) error {
		all = append(all, picked{slices.Clone(row[0]), slices.Clone(row[1]), slices.Clone(row[2])})
		return nil
	})
	return all, err
}

// namesTenant returns the condition that the given entry names a tenant.
func (t *trial) namesTenant(name string) string {
	if t.Given.Tenant == "" {
		return "true"
	}
	condition := sameName(t.db.TenantCase, name)
	if t.Given.NullIsAll {
		condition += " or name is null"
	}
	return fmt.Sprintf(`exists (select from (%s) "#named"(name) where %s)`,
		sqltext.Rows(t.Given.Tenant), condition)
}

// namesKey is the same for a key. NULL, or no row at all, names the whole kind.
func (t *trial) namesKey(name string) string {
	if t.Given.Key == "" {
		return "true"
	}
	return fmt.Sprintf(`(select bool_or((%s) is not false) is not false from (%s) "#named"(name))`,
		sameName(t.kind.KeyCase(), name), sqltext.Rows(t.Given.Key))
}

func sameName(spelling kinds.Case, other string) string {
	if spelling.Folds() {
		return `lower(name collate "default") = lower(` + other + ` collate "default")`
	}
	return `name collate "C" = ` + other
}

// hide compares the items with and without a row, in one snapshot. With nil, it hides none.
func (t *trial) hide(ctx context.Context, searched int, row picked,
	hidden []byte) (missed string, hasEffect bool, err error) {
	columns, name := t.table()
	without := func(parameter, sql string) string {
		return fmt.Sprintf("(with %s as not materialized (select %s from %s where row(%[2]s)::text "+
			"is distinct from %[4]s) %s)", sqltext.Quote(t.Given.Name), columns, name, parameter,
			t.unqualified(sql))
	}
	items := t.sql.Selection + " where item.tenant = any($4) and " + t.sql.Key + " is not null"
	parameters := [][]byte{row.text, append([]byte{}, hidden...), {}, row.tenants}
	if row.keys != nil {
		items, parameters = items+" and item.key = any($5)", append(parameters, row.keys)
	}
	isNamed := "select " + t.namesTenant(`"#tenant"`) + " and " + t.namesKey(`"#key"`)
	sql := fmt.Sprintf(`
		with "#before" as %s, "#after" as %s
		select "#tenant", "#key", %s
		from ((table "#before" except all table "#after") union all
			(table "#after" except all table "#before")) as "#items"("#tenant", "#key", "#document"), %s
		where row(changed.*)::text = $1 order by 3, 1, 2 limit 1`,
		without("$3", items), without("$2", items), without("$2", isNamed), t.sampled(searched))
	err = t.read(ctx, sql, parameters, func(row [][]byte) error {
		hasEffect = true
		if string(row[2]) == "f" {
			missed = fmt.Sprintf("the key %.80q of tenant %.80q", row[1], row[0])
		}
		return nil
	})
	return missed, hasEffect, err
}

// unqualified removes the schema from each name of the table, so that a CTE can hide it.
func (t *trial) unqualified(sql string) string {
	r := t.Table
	tokens, _ := sqltext.Tokens(sql)
	for i := len(tokens) - 3; i >= 0; i-- {
		if tokens[i].Text == r.Schema && tokens[i+1].Is(".") && tokens[i+2].Text == r.Name {
			sql = sql[:tokens[i].Start] + sql[tokens[i+2].Start:]
		}
	}
	return sql
}
