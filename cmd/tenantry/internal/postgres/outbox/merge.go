package outbox

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// installedRule is a rule of an earlier migration in any format, and the state of its table.
type installedRule struct {
	rule
	Unowned     bool     `json:"unowned"`
	NameParts   []string `json:"name_parts"` // the schema if the rule has one, and the table
	IsTable     bool     `json:"is_table"`
	TimeColumns []string `json:"time_columns"` // all columns whose type fits a time
}

// earlierFile is the place of an entry that only the outbox has.
const earlierFile = "an earlier file (--prune removes its mappings)"

// installedRules returns the rules of the outbox, without the times whose columns are gone.
func (a *applier) installedRules(ctx context.Context) (all []installedRule, err error) {
	const query = `
		select coalesce(jsonb_agg(to_jsonb(s) || jsonb_build_object(
			'name_parts', parse_ident(relation),
			'is_table', (select relkind in ('r', 'p') from pg_catalog.pg_class where oid = root),
			'time_columns', array(
				select attname from pg_catalog.pg_attribute join pg_catalog.pg_type as t on t.oid = atttypid
				where attrelid = root
					and typoutput in ('timestamptz_out'::regproc, 'timestamp_out'::regproc)))), '[]')
		from tenantry_outbox.sources() as s, to_regclass(relation) as root`
	function, err := a.value(ctx, "select to_regproc('"+a.Schema+".sources')")
	if function == nil || err != nil {
		return nil, err
	}
	text, err := a.value(ctx, inSchema(a.Schema, query))
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, err
	}
	for i, r := range all {
		entry := kinds.Table{Unowned: r.Unowned, Place: earlierFile}
		entry.Name = r.NameParts[len(r.NameParts)-1]
		if len(r.NameParts) > 1 {
			entry.Schema = r.NameParts[0]
		}
		entry.Tenant = r.Tenant
		entry.Key = r.Key
		entry.Columns, _ = sqltext.Changed(r.Tenant + ", " + r.Key) // their file has passed this
		for _, name := range r.Times {
			if slices.Contains(r.TimeColumns, name) { // see timeNames
				name = sqltext.Quote(name)
			}
			t, err := kinds.ParseTime(name)
			if err == nil && (t.Period != "" || slices.Contains(r.TimeColumns, t.Column)) {
				entry.Times = append(entry.Times, t)
			}
		}
		all[i].Entry = entry
		all[i].Times = timeNames(entry)
	}
	return all, nil
}

// merge returns the rules to install, and reports how they differ from the installed ones.
func (a *applier) merge(ctx context.Context, rules []rule,
	installed []installedRule) ([]rule, error) {
	for _, r := range rules {
		isOld := slices.ContainsFunc(installed, func(old installedRule) bool { return old.namesLike(&r) })
		if !isOld && len(installed) > 0 {
			a.report.Changes = append(a.report.Changes, "added "+r.describe())
		}
	}
	for _, old := range installed {
		i := slices.IndexFunc(rules, func(r rule) bool { return r.namesLike(&old.rule) })
		switch {
		case a.Prune && i < 0:
			a.report.Changes = append(a.report.Changes, "removed "+old.describe())
		case a.Prune:
		case i >= 0:
			a.widen(&rules[i], &old.rule)
		default:
			fits, err := a.fits(ctx, &old)
			if err != nil {
				return nil, fmt.Errorf("try %s: %w", old.describe(), err)
			}
			if !fits {
				a.report.Changes = append(a.report.Changes,
					"removed "+old.describe()+", which no longer fits the schema")
				continue
			}
			rules = append(rules, old.rule)
			a.report.Kept = append(a.report.Kept, old.describe())
		}
	}
	return rules, nil
}

// widen lets a rule report all that an installed rule with the same expressions reports.
func (a *applier) widen(r, old *rule) {
	if !containsAll(r.Times, old.Times) {
		a.report.Kept = append(a.report.Kept, "earlier times of "+r.describe())
	}
	if old.NullIsAll && !r.NullIsAll {
		a.report.Kept = append(a.report.Kept, "null_tenant of "+r.describe())
	}
	times := slices.Concat(r.Entry.Times, old.Entry.Times)
	slices.SortFunc(times, kinds.Time.Compare)
	r.Entry.Times = slices.Compact(times)
	r.Times = timeNames(r.Entry)
	r.NullIsAll = r.NullIsAll || old.NullIsAll
	r.Entry.Unowned = r.Entry.Unowned || old.Entry.Unowned
}

// fits reports whether the table of a rule exists, and all that its expressions name.
func (a *applier) fits(ctx context.Context, r *installedRule) (bool, error) {
	if !r.IsTable {
		return false, nil
	}
	_, err := a.try(ctx, fmt.Sprintf("select array(%s), array(%s) from %s as changed where false",
		sqltext.Rows(cmp.Or(r.Tenant, "null")), sqltext.Rows(cmp.Or(r.Key, "null")), r.Relation))
	server, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case !ok:
		return err == nil, err
	case server.Code == "42501": // only the nodes need the rights
		return true, nil
	case slices.Contains([]string{"42", "3F", "22"}, server.Code[:2]): // a name, schema, or constant
		return false, nil
	}
	return false, err
}

// describe names a rule in a report.
func (r *rule) describe() string {
	var parts []string
	if r.Tenant != "" {
		parts = append(parts, "tenant: "+r.Tenant)
	}
	if r.Key != "" {
		parts = append(parts, "key: "+r.Key)
	}
	entry := strings.Join(strings.Fields(strings.Join(parts, ", ")), " ")
	return fmt.Sprintf("the mapping %s: {%s} of kind %s", r.Relation, entry, r.Kind)
}
