package kinds_test

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// withPostgres returns a kinds file with the lines of a section postgres.
func withPostgres(lines string) []byte {
	return []byte("kinds:\n- name: a\n  class: reference\n  ttl: 1h\n  postgres:" +
		strings.ReplaceAll("\n"+lines, "\n", "\n    "))
}

func TestCommentsThatSwallowSQL(t *testing.T) {
	const (
		start     = "select org as tenant, id as key"
		swallowed = `comment swallows "where a"`
	)
	for _, tt := range []struct{ lines, want string }{
		{"query: >\n " + start + ",\n   b\n from t -- c\n where a", swallowed},
		{"query: >\n " + start + ", 'a\n b'\n from t -- it's\n where a\n   and b", swallowed},
		{"query: >\n " + start + "\n   from t -- c\n where a", ""},
		{"query: >\n -- one\n -- two\n\n " + start + ", '--'\n from t -- last", ""},
		{"query: \"" + start + " -- one \\\n two\\nfrom t\"", ""},
		{"query: " + start + " from t -- c where a", "the query is one line"},
		{"query: >\n " + start + " from (table t -- c\n ) t", `comment swallows ") t"`},
		{
			"query: table t\ntables:\n app.t:\n  key: changed.a -- c\n   || changed.b",
			`k.yaml:9: kind a: YAML joins the lines of the key, so a -- comment swallows "|| changed.b"`,
		},
	} {
		set, err := kinds.Parse("k.yaml", withPostgres(tt.lines), kinds.Options{})
		got := fmt.Sprint(err)
		if err == nil {
			got = strings.Join(set.Warnings(), "\n")
		}
		if !strings.Contains(got, tt.want) || (tt.want == "" && got != "") {
			t.Errorf("%s\n got %s\nwant %s", tt.lines, got, tt.want)
		}
	}
}

func TestOnlyLostSQLCountsAsSwallowed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		style := rapid.SampledFrom([]string{">\n %s", ">-\n %s", "|\n %s", "%s", "'%s'", `"%s"`})
		line := rapid.StringMatching(`\n {1,2}(and b)?( ?-- c)?`)
		sql := "table t where a" + strings.Join(rapid.SliceOfN(line, 1, 6).Draw(t, "lines"), "")
		file := string(withPostgres("query: " + fmt.Sprintf(style.Draw(t, "style"), sql)))
		ending := rapid.SampledFrom([]string{"\n", "\r\n", "\r"}).Draw(t, "ending")
		set, err := kinds.Parse("k.yaml", []byte(strings.ReplaceAll(file, "\n", ending)), kinds.Options{})
		if err != nil {
			t.Fatal(err)
		}
		isLost := strings.Count(set.Kind("a").Query(), "and b") < strings.Count(sql, "and b")
		if strings.Contains(fmt.Sprint(set.Warnings()), "swallows") != isLost {
			t.Fatalf("%s\nhas the warnings %q", file, set.Warnings())
		}
	})
}

func FuzzComments(f *testing.F) {
	f.Add("query: >\n table t -- a\n where 'b\n c'")
	f.Add("query: \"table t -- a\\\n b\r c\"")
	f.Fuzz(func(t *testing.T, lines string) {
		set, err := kinds.Parse("k.yaml", withPostgres(lines), kinds.Options{})
		isOneLine := !strings.ContainsAny(lines, "\r\n")
		if err == nil && isOneLine && strings.Contains(fmt.Sprint(set.Warnings()), "YAML joins") {
			t.Errorf("one line has the warnings %q", set.Warnings())
		}
	})
}
