package outbox

import (
	"embed"
	"regexp"
	"strings"
)

// sqlFiles has the SQL of the migrations. It starts at migration.sql and down.sql.
//
//go:embed sql
var sqlFiles embed.FS

// values has the SQL for the holes of a file, by their names.
type values map[string]string

// hole matches {{NAME}}, where NAME is a value or another file. Package text/template would make
// the linker keep all exported methods, and the binary almost half as large again.
var hole = regexp.MustCompile(`\{\{[^{}]+\}\}`)

// fillFile returns a file with its holes filled, for the outbox in a schema. Values may hold the
// text of users, so it changes nothing inside them. It panics at a hole with an unknown name.
func fillFile(schema, name string, v values) string {
	text, err := sqlFiles.ReadFile("sql/" + name)
	if err != nil {
		panic(err)
	}
	sql := inSchema(schema, strings.TrimSuffix(string(text), "\n"))
	return hole.ReplaceAllStringFunc(sql, func(found string) string {
		name := strings.Trim(found, "{}")
		if value, ok := v[name]; ok {
			return value
		}
		return fillFile(schema, name, v)
	})
}
