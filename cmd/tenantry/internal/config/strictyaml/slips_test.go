package strictyaml_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

func TestSlips(t *testing.T) {
	for _, test := range []struct{ text, want string }{
		{"inner:\n\tlimit: 1\n", "f:2: has a tab"},
		{"name: a\n\n \ton: true\n", "f:3: has a tab"},
		{"words:\n-\ta\n", "f:2: has a tab"},
		{"inner:\n  limit:\u00a01\n  other: 2\n", "f:2: has a no-break space"},
		{"inner:\n  limit:\u00a01\n", "f:2: has a no-break space"},
		{"inner:\n\u00a0\u00a0limit: 1\n", "f:2: has a no-break space"},
		{"name: a\nwait: 2s\u00a0\n", "f:2: has a no-break space"},
		{"name: a\n\u200bon: true\n", "f:2: has an invisible character"},
		{"color: “red”\n", "f:1: has a typographic quote"},
		{"words:\n  – a\n", "f:2: has a typographic dash"},
		{"name: a\non: true, # b\n", "f:2: has a trailing comma"},
		{"on: true\n\nname: \"[\",\r\nload: 1\n", "f:3: has a trailing comma"},
		{"name: a\n# caf\xe9\n", "f:2: has a character that is not UTF-8"},
		{"```yaml\non: true\n```\n", "f:1: has a code fence"},
		{"name: |\n\ta\n", "f:2: has a tab"},
		{"name: |\n    a\n  \tb\n", "f:3: has a tab"},
		{"name: |\n  caf\xe9\n", "f:2: has a character that is not UTF-8"},
		{"words: [a-*, *]\n", "f:1: has a * without quotes"},

		// These are harmless.
		{"name: \"a\u00a0b\" # \u00a0\nwords: [a,\n\tb,]\n", "<nil>"},
		{"name: |\n  select a,\n  \tb – *\n\non: [\n", "f:5: not YAML"},
		{"name: |\n  select a,\ninner:\n\tlimit: 1\n", "f:4: has a tab"},
		{"{\n\t\"other\": 1\n}", "f:2: other: unknown key"},
		{"inner: {limit: 6,\n  } # \u00a0\n", "f:1: inner.limit"},
	} {
		err := strictyaml.Decode("f", []byte(test.text), new(root)).Err()
		if !strings.HasPrefix(fmt.Sprint(err), test.want) {
			t.Errorf("%q: got %v, want %s", test.text, err, test.want)
		}
	}
}

func TestSlipReplacesItsConsequences(t *testing.T) {
	const want = "f:1: has a no-break space (U+00A0); write a plain space"
	for _, text := range []string{"inner:\u00a0{limit: 1}\n", "inner:\u00a0\n"} {
		if err := strictyaml.Decode("f", []byte(text), new(root)).Err(); fmt.Sprint(err) != want {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

// A slip in another line may be innocent, so the parser's message stays.
func TestSlipKeepsTheParsersMessage(t *testing.T) {
	const slip = "f:1: has a no-break space (U+00A0); write a plain space (yaml: "
	for text, want := range map[string]string{
		"inner:\u00a0\n  limit: 1\n":   "line 2: mapping values are not allowed in this context)",
		"name:\u00a0|\n  a,\n  b: c\n": "line 3: mapping values are not allowed in this context)",
		"name: a\u00a0b\non: [\n":      "line 2: did not find expected node content)",
		"name: a\u00a0b\ninner:\n\tlimit: 1\n": "line 3: found character that cannot start any " +
			"token)\nf:3: has a tab in its indentation; indent with spaces",
	} {
		err := strictyaml.Decode("f", []byte(text), new(root)).Err()
		if fmt.Sprint(err) != slip+want {
			t.Errorf("%q: got %v, want %s", text, err, slip+want)
		}
	}
}

func TestSlipsInValidFiles(t *testing.T) {
	for text, want := range map[string]string{
		"a: b\nc:\n  d: e, # f\n":   "[f:3: c.d: has a trailing comma;",
		"a:\n- b\n- c\u00a0\n":      "[f:3: a[1]: has a no-break space",
		"a: “b”\n":                  "[f:1: a: has a typographic quote",
		"a: 'b,'\nc: [d,]\n":        "[]",
		"a: b == '–' # \u00a0\n":    "[]",
		"password: a,\ntoken: b,\n": "[]",
		"":                          "[]",
	} {
		got := fmt.Sprint(strictyaml.Parse("f", []byte(text)).Slips())
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
