package sqltext_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

func TestFragment(t *testing.T) {
	for text, want := range map[string]string{
		"select 1;\n":                    "select 1",
		"select 1; -- the end":           "select 1",
		"a -- it's ( $1\nb":              "a  \nb",
		"a/* ( /* ; */ ' */b":            "a b",
		`'it''s ( ; $1 --' || "a"")"`:    `'it''s ( ; $1 --' || "a"")"`,
		`'\' || E'\')' || e'\\'`:         `'\' || E'\')' || e'\\'`,
		"E'a'\n'\\')'":                   "E'a'\n'\\')'",
		"$$ ) ' $$ || $ä$ $$ ; $ä$, a$1": "$$ ) ' $$ || $ä$ $$ ; $ä$, a$1",
	} {
		if got, err := sqltext.Fragment(text); got != want || err != nil {
			t.Errorf("Fragment(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"select 1; select 2": "more than one statement",
		"1) or (1":           "not open",
		"coalesce(a":         "open bracket",
		"org = $1":           "parameter $1",
		"'a":                 "without an end",
		`"a""`:               "without an end",
		`E'a\'`:              "without an end",
		"$a$ b $b$":          "without an end",
		"/* /* */":           "without an end",
		"/*/":                "without an end",
		"-- nothing":         "is empty",
		"a\x00":              "NUL",
	} {
		if _, err := sqltext.Fragment(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Fragment(%q): %v; want %q", text, err, want)
		}
	}
}

func TestTable(t *testing.T) {
	for text, want := range map[string][2]string{
		"members": {"", "members"}, "App.MÄmbers": {"app", "mÄmbers"}, `"User"`: {"", "User"},
		`"a.b"."c"" ; d"`: {"a.b", `c" ; d`},
	} {
		if schema, name, err := sqltext.Table(text); [2]string{schema, name} != want || err != nil {
			t.Errorf("Table(%q) = %q, %q, %v; want %q", text, schema, name, err, want)
		}
	}
	for _, text := range []string{
		"", `""`, "a b", "a.", "a.b.c", "a;", "7", `x"; drop table y`, strings.Repeat("a", 64),
	} {
		if _, _, err := sqltext.Table(text); err == nil {
			t.Errorf("Table(%q) is no error", text)
		}
	}
}

// FuzzFragment checks that a fragment never reaches beyond the brackets around it.
func FuzzFragment(f *testing.F) {
	for _, seed := range []string{"(1) -- )", "-/**/-", `E'\'' "a""" $a$)$a$;`, "e'a'--\n'\\'"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		fragment, err := sqltext.Fragment(text)
		if err != nil {
			return
		}
		tokens, err := sqltext.Tokens("(" + fragment + ")")
		if err != nil {
			t.Fatalf("%q: %v", fragment, err)
		}
		depth := 0
		for i, token := range tokens {
			if token.Is("(") {
				depth++
			}
			if token.Is(")") {
				depth--
			}
			if (depth == 0) != (i == len(tokens)-1) || token.Is(";") || token.Type == sqltext.Comment {
				t.Fatalf("%q leaves its brackets at %q", fragment, token.Text)
			}
		}
	})
}
