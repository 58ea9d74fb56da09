package outbox

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// DefaultSchema is the schema of an outbox. It is not "tenantry": a schema with the name of the
// node's role would come first in its search path, and hide tables of the application.
const DefaultSchema = "tenantry_outbox"

var schemaName = regexp.MustCompile(`^tenantry_[a-z0-9_]{1,31}$`)

// CheckSchema returns why an outbox cannot have a name, or nil. [Down] drops the whole schema, so
// the name must not collide with an application's schema.
func CheckSchema(name string) error {
	if !schemaName.MatchString(name) {
		return errors.New("is not the name of an outbox; write tenantry_ and up to 31 of a-z, 0-9, and _")
	}
	return nil
}

// Options configure a migration.
type Options struct {
	// Schema has the outbox. It must pass [CheckSchema].
	Schema string
	// Role is the user of the nodes.
	Role string
	// Grants says what the role may read. The default is [GrantColumns].
	Grants Grants
	// Prune lets [Apply] remove the triggers, compared columns, and rights that the kinds do not need.
	Prune bool
}

// Grants is the extent of the rights for a query.
type Grants string

const (
	// GrantColumns covers the columns in use. A column that replaces one of them has no right.
	GrantColumns Grants = "columns"
	// GrantTables covers all columns of the tables in use, also later ones.
	GrantTables Grants = "tables"
)

// inSchema moves SQL of this package to the schema of an outbox.
func inSchema(schema, sql string) string { return strings.ReplaceAll(sql, DefaultSchema, schema) }

const (
	upHead = `-- Tenantry: the outbox tenantry_outbox, format 5, for PostgreSQL 14 or later.
-- Run this as the owner of the tables. It is one statement, which works as a whole or changes
-- nothing. It can run twice, and replaces older formats. It locks the tables last, for a moment.
`
	downHead = `-- Tenantry: removes the outbox tenantry_outbox in any format, its triggers, and
-- its privileges. It can run twice.
`
)

// Migration returns the SQL that creates the outbox, the triggers of the kinds, and the rights of
// the nodes, or brings them up to date.
//
// The migration of format 1 must not break the triggers, even in a psql that goes on after errors.
// Its first change fails because rounds is a view. It cannot replace attach, sources, status, or
// take, which have other types, and it does not know the names of the triggers' functions.
func Migration(set *kinds.Set, o Options) string {
	return inSchema(o.Schema, upHead) + o.statement(set, rulesOf(set), values{
		"is apply":          "false",
		"prunes":            "current_setting('tenantry.prune', true) is not distinct from 'on'",
		"notes each update": "false",
	})
}

// statement returns the migration for some rules. The mode fills the holes in which [Migration] and
// [Apply] differ.
func (o Options) statement(set *kinds.Set, rules []rule, mode values) string {
	sources := sourcesOf(rules)
	v := values{
		"format":            strconv.Itoa(format5),
		"role":              sqltext.Literal(o.Role),
		"table advice":      sqltext.Literal(postgres.TableAdvice),
		"column advice":     sqltext.Literal(postgres.ColumnAdvice),
		"sources":           sqltext.Body(sourceRows(sources)),
		"times":             sqltext.Body(timeRows(sources)),
		"trigger functions": o.triggerFunctions(sources),
		"usages":            usageRows(set),
		"version":           postgres.VersionSQL(),
		"checks":            o.checks(set, sources),
	}
	maps.Copy(v, mode)
	code := fillFile(o.Schema, "functions.sql", v) + fillFile(o.Schema, "tables.sql", v)
	v["code"] = fmt.Sprintf("%016x", xxhash.Sum64String(code))
	return "do " + sqltext.Body(fillFile(o.Schema, "migration.sql", v)) + ";\n"
}

// Down returns the SQL that removes an outbox, its triggers, and the rights that its migrations
// have granted. A role that serves another outbox keeps them until that is removed too.
func Down(o Options) string {
	body := fillFile(o.Schema, "down.sql", nil)
	return inSchema(o.Schema, downHead) + "do " + sqltext.Body(body) + ";\n"
}

// sourceRows returns the query of the function sources. Its first part only gives the types.
func sourceRows(sources []source) string {
	var b strings.Builder
	b.WriteString("select 'id', 'kind', 'relation', array['columns'], 'tenants', 'keys', " +
		"'tenant', 'key', false,\n  array['times'], false, 0, array['own'] where false")
	for _, s := range sources {
		fmt.Fprintf(&b, "\nunion all select '%s', %s, %s,\n  %s, %s, %t, %s, %t, nullif(%d, 0), %s",
			s.ID, sqltext.Literal(s.Kind), s.naming(),
			sqltext.Literal(s.Tenant), sqltext.Literal(s.Key), s.Unowned, sqltext.Array(s.Times),
			s.NullIsAll, s.tenantAt(), sqltext.Array(s.Entry.Columns))
	}
	return b.String()
}

// triggerFunctions returns the statements that create one function for each table.
func (o Options) triggerFunctions(sources []source) string {
	const install = `perform tenantry_outbox.install('%[1]s', is_intact, format(
%s, tenantry_outbox.sparing('%[1]s')));
`
	// Only the database knows the comparison, so the body is a pattern for its function format.
	const percent = "\x00"
	toPattern := strings.NewReplacer("%", "%%", percent, "%")
	var b strings.Builder
	created := make(map[string]bool)
	for _, s := range sources {
		if created[s.ID] {
			continue
		}
		created[s.ID] = true
		both := fmt.Sprintf("select case when $3 <> 'INSERT' then %s end, "+
			"case when $3 <> 'DELETE' then %s end", s.texts("old"), s.texts("new"))
		body := fillFile(o.Schema, "triggerbody.sql", values{
			"id":              s.ID,
			"old values":      s.texts("old"),
			"new values":      s.texts("new"),
			"values as text":  sqltext.Literal(both),
			"sparing":         percent + "1$s",
			"sparing as text": percent + "1$L",
			"all kinds":       sqltext.Literal(" " + strings.Join(s.Kinds, " ")),
		})
		fmt.Fprintf(&b, inSchema(o.Schema, install), s.ID, sqltext.Body(toPattern.Replace(body)))
	}
	return b.String()
}

// checks returns the statements that try the queries, tables, and expressions of the kinds, and
// collect the rights for them. The variable subject names the place in the file for an error.
func (o Options) checks(set *kinds.Set, sources []source) string {
	var lines []string
	add := func(format string, args ...any) {
		lines = append(lines, fmt.Sprintf(inSchema(o.Schema, format), args...))
	}
	const allow = "wanted := wanted || tenantry_outbox.rights_for(%s,"
	role := sqltext.Literal(o.Role)
	isWide := o.Grants == GrantTables
	for _, k := range set.Kinds() {
		if k.Query() == "" {
			continue
		}
		place := filepath.Base(k.Place("postgres.query"))
		add("subject := %s;", sqltext.Literal(place+": kind "+k.Name()+": the query fails: "))
		add(allow+" %s, %t);", role, sqltext.Literal(k.Query()), isWide || selectsAll(k.Query()))
	}
	for _, s := range sources {
		add("subject := %s;", s.subject())
		add("perform tenantry_outbox.verify(%s, %s, '%s');",
			sqltext.Literal(s.Relation), sqltext.Array(s.Entry.Columns), s.ID)
	}
	for _, s := range sources {
		add("subject := %s;", s.subject())
		add(allow+"\n  tenantry_outbox.naming(%s, 'null'), %t);",
			role, s.naming(), isWide || selectsAll(s.Tenant+" "+s.Key))
		if len(s.Entry.TimeColumns()) > 0 {
			add(allow+"\n  tenantry_outbox.passing(%s), %t);", role, s.passing(), isWide)
		}
	}
	return strings.Join(lines, "\n")
}

// selectsAll reports whether SQL selects all columns of a table. Rights for single columns would
// then break it when the table gains one.
func selectsAll(sql string) bool {
	tokens, _ := sqltext.Tokens(sql)
	for i, t := range tokens {
		isCount := i > 0 && tokens[i-1].Is("(")
		if (t.Is("*") && !isCount) || (t.Type == sqltext.Word && t.Text == "table") {
			return true
		}
	}
	return false
}
