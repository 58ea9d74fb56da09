package sqltext

import (
	"fmt"
	"regexp"
	"strings"
)

// Quote returns a name in double quotes.
func Quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

var plainName = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// Name returns a name for a file, where a keyword needs no quotes.
func Name(name string) string {
	if plainName.MatchString(name) {
		return name
	}
	return Quote(name)
}

// Literal returns a constant that means the same with any standard_conforming_strings. The empty
// text is NULL.
func Literal(text string) string {
	quoted := "'" + strings.ReplaceAll(text, "'", "''") + "'"
	switch {
	case text == "":
		return "null"
	case strings.Contains(text, `\`):
		return "E" + strings.ReplaceAll(quoted, `\`, `\\`)
	}
	return quoted
}

// Array returns an array of texts.
func Array(items []string) string {
	elements := make([]string, len(items))
	for i, item := range items {
		elements[i] = Literal(item)
	}
	return "array[" + strings.Join(elements, ", ") + "]::text[]"
}

// Body returns the body of a function in quotes that it does not contain.
func Body(body string) string {
	tag := "$$"
	for n := 0; strings.Contains(body, tag); n++ {
		tag = fmt.Sprintf("$body%d$", n)
	}
	return tag + "\n" + body + "\n" + tag
}
