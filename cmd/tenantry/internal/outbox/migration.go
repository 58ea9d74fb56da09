package outbox

import (
	"embed"
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/template"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/sqltext"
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
}

// inSchema moves SQL of this package to the schema of an outbox.
func inSchema(schema, sql string) string { return strings.ReplaceAll(sql, DefaultSchema, schema) }

// templates has the SQL. It starts at sql/migration.sql.
//
// The migration of format 1 must not break the triggers, even in a psql that goes on after errors.
// Its first change fails because rounds is a view. It cannot replace attach, sources, status, or
// take, which have other types, and it does not know the names of the triggers' functions.
//
//go:embed sql
var templates embed.FS

// migration has the values for the templates.
type migration struct {
	Role    string
	Queries []*kinds.Kind
	Sources []source
	// Triggers has one source of each table.
	Triggers []source
	HasTimes bool
}

// Migration returns the SQL that creates the outbox, the triggers of the kinds, and the rights of
// the nodes, or brings them up to date.
func Migration(set *kinds.Set, o Options) string {
	sources := sourcesOf(set)
	m := migration{Role: o.Role, Sources: sources, HasTimes: len(timedKinds(set)) > 0}
	for _, k := range set.Kinds() {
		if k.Query() != "" {
			m.Queries = append(m.Queries, k)
		}
	}
	for _, s := range sources {
		if !slices.ContainsFunc(m.Triggers, func(o source) bool { return o.ID == s.ID }) {
			m.Triggers = append(m.Triggers, s)
		}
	}
	return render(o.Schema, "up", &m)
}

// Down returns the SQL that removes an outbox, its triggers, and the rights that its migrations
// have granted.
func Down(o Options) string { return render(o.Schema, "down", nil) }

// render executes a template. It panics at a mistake in the templates, which no value can cause.
func render(schema, name string, m *migration) string {
	all := template.New("")
	include := func(name string, data any) (string, error) {
		var b strings.Builder
		err := all.ExecuteTemplate(&b, name, data)
		return b.String(), err
	}
	all.Funcs(template.FuncMap{
		"include": include, "selectsAll": selectsAll, "base": filepath.Base,
		"tableAdvice":  func() string { return postgres.TableAdvice },
		"columnAdvice": func() string { return postgres.ColumnAdvice },
		"body":         sqltext.Body, "literal": sqltext.Literal, "quote": sqltext.Quote,
		"array": sqltext.Array,
	})
	files, _ := templates.ReadDir("sql")
	for _, file := range files {
		text, _ := templates.ReadFile("sql/" + file.Name())
		template.Must(all.New(file.Name()).Parse(inSchema(schema, string(text))))
	}
	sql, err := include(name, m)
	if err != nil {
		panic(err)
	}
	return sql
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
