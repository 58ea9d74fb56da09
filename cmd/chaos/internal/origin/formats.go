package origin

import (
	"embed"
	"fmt"
	"strings"

	"github.com/tenantry/tenantry/cmd/internal/outboxtest"
)

// A migration names the tables and queries of its kinds. These files have the lines in which the
// releases' output for tables.yaml differs from that in [outboxtest]. If a query or a table
// changes, build the release with .ci/build-previous. Give it the role tenantry, and any durations
// for the placeholders. For format 1, leave out the times of rows. Then run:
//
//	tenantry postgres migration | diff -n cmd/internal/outboxtest/format4.sql - > format4.diff
//
//go:embed format*.diff
var differences embed.FS

// Migration returns the released migration of a format for the kinds of [TableKindsFile].
func Migration(format int) string {
	diff, err := differences.ReadFile(fmt.Sprintf("format%d.diff", format))
	if err != nil {
		panic(err)
	}
	return patch(outboxtest.Migration(format), string(diff))
}

// patch applies the output of "diff -n". There "d7 2" deletes two lines from line 7 on, and "a7 2"
// adds the next two after line 7.
func patch(text, diff string) string {
	lines := strings.SplitAfter(text, "\n")
	var result []string
	done := 0 // lines of the text
	for edits := strings.SplitAfter(diff, "\n"); edits[0] != ""; {
		var verb rune
		var at, count int
		if _, err := fmt.Sscanf(edits[0], "%c%d %d\n", &verb, &at, &count); err != nil {
			panic(fmt.Sprintf("%q is no edit: %v", edits[0], err))
		}
		edits = edits[1:]
		if verb == 'd' {
			result = append(result, lines[done:at-1]...)
			done = at - 1 + count
			continue
		}
		result = append(result, lines[done:at]...)
		result = append(result, edits[:count]...)
		edits = edits[count:]
		done = at
	}
	return strings.Join(append(result, lines[done:]...), "")
}
