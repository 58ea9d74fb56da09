// Package outboxtest has the migrations of the outbox formats that users may have stored. Each file
// is the unchanged output of "tenantry postgres migration" for appKinds in the tests of the package
// outbox:
//
//	format  release
//	1       0.3.0
//	2       0.4.0
//	3       0.5.0
//	4       0.8.0
package outboxtest

import (
	"embed"
	"fmt"
)

// NewestFormat is the last format before the current one. The first is 1.
const NewestFormat = 4

//go:embed format*.sql
var files embed.FS

// Migration returns the released migration of a format. It panics for an unknown one.
func Migration(format int) string {
	sql, err := files.ReadFile(fmt.Sprintf("format%d.sql", format))
	if err != nil {
		panic(err)
	}
	return string(sql)
}
