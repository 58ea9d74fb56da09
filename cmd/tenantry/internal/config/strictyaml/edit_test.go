package strictyaml_test

import (
	"bytes"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

func inP(root *yaml.Node) *yaml.Node { return strictyaml.Member(root, "p") }

func setMapping(text string) ([]byte, error) {
	return strictyaml.Edit{
		Parent: inP, Key: "t", After: "q", Lines: []string{"# why", "a: {}"},
		IsOutdated: func(comment string) bool { return comment == "# why" || comment == "# old" },
	}.Apply([]byte(text))
}

func setWord(text string) ([]byte, error) {
	return strictyaml.Edit{Parent: inP, Key: "w", After: "t", Word: "new"}.Apply([]byte(text))
}

// expectEdits expects each result, or an error for "". A second edit must change nothing.
func expectEdits(t *testing.T, edit func(string) ([]byte, error), cases map[string]string) {
	t.Helper()
	for text, want := range cases {
		if got, err := edit(text); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%q\n got %q, %v\nwant %q", text, got, err, want)
		}
		if again, _ := edit(want); string(again) != want {
			t.Errorf("a second edit turns %q\ninto %q", want, again)
		}
	}
}

func TestEditAddsAMapping(t *testing.T) {
	const added = "  t:\n    # why\n    a: {}"
	expectEdits(t, setMapping, map[string]string{
		"# a\np:   # b\n  q: x # c\n\n# d\nz: 1\n": "# a\np:   # b\n  q: x # c\n" + added +
			"\n\n# d\nz: 1\n",
		"p:\n  q: |\n    x\n\n    # y": "p:\n  q: |\n    x\n\n    # y\n" + added,
		"p:\n  t: {} # c\n  q: x\n":    "p:\n  t: # c\n    # why\n    a: {}\n  q: x\n",
		"p: {q: é é}":                  "p: {q: é é,\n    t: {\n      # why\n      a: {},\n    }}",
		"p: {t: {}, q: x}":             "p: {t: {\n      # why\n      a: {},\n    }, q: x}",
		"p:\n  q: 'x\n  y'\n":          "",
	})
}

func TestEditKeepsTheFormat(t *testing.T) {
	expectEdits(t, setMapping, map[string]string{
		"\ufeffp:\r\n q: x\r\n": "p:\r\n q: x\r\n t:\r\n   # why\r\n   a: {}\r\n",
		"p:\r\n q: x\nz: 1\r\n": "p:\r\n q: x\n t:\n   # why\n   a: {}\nz: 1\r\n",
		"z: 1\np:\r\n q: x":     "z: 1\np:\r\n q: x\r\n t:\r\n   # why\r\n   a: {}",
		"p:\r q: x\r":           "p:\r q: x\r t:\r   # why\r   a: {}\r",

		"\xfe\xff\x00p\x00:\x00\n\x00 \x00q\x00:\x00 \x00\xe9": "p:\n q: é\n t:\n   # why\n   a: {}",

		"\ufeff" + `{"p":{"q":"\"}"}}`:      `{"p":{"q":"\"}", "t": {"a": {}}}}`,
		`{"p":{"t":{"b":{"c":"}"}},"q":1}}`: `{"p":{"t": {"a": {}},"q":1}}`,
		"{\"p\": {\n\t\"q\": 1\n}}":         "{\"p\": {\n\t\"q\": 1,\n\t\"t\": {\n\t\t\"a\": {}\n\t}\n}}",
	})
}

func TestEditKeepsComments(t *testing.T) {
	expectEdits(t, setMapping, map[string]string{
		`
p:
  t: # 1
    # 2
    gone: {k: "x # text"} # 3
    # old
# 4
    a:
      k: |
        # text
      l: m # 5
    # 6

  # 7
  q: x`: `
p:
  t: # 1
    # why
    # 4
    a: {} # 5
    # 2
    # 3
    # 6

  # 7
  q: x`,
		"p: {\n t: { # 1\n a: b, # 2\n }, # 3\n q: x}": "p: {\n t: { # 1\n   # why\n   a: {}, # 2\n" +
			" }, # 3\n q: x}",
		"p:\n t: {\n  a: b\n }\n q: x": "p:\n t:\n   # why\n   a: {}\n q: x",
	})
}

func TestEditSetsAWord(t *testing.T) {
	expectEdits(t, setWord, map[string]string{
		"p:\n t:\n  a: b\n# c\n  d: e\n q: x": "p:\n t:\n  a: b\n# c\n  d: e\n w: new\n q: x",
		"p:\n w: 'old' # c\n":                 "p:\n w: new # c\n",
		"p:\n w: # c\n":                       "p:\n w: new # c\n",
		"p: {t: {a: {}},}":                    "p: {t: {a: {}},\n    w: new,}",
		`{"p": {"t": {}}}`:                    `{"p": {"t": {}, "w": "new"}}`,
		`{"p": {"w": null}}`:                  `{"p": {"w": "new"}}`,
	})
}

func FuzzEdit(f *testing.F) {
	f.Add("p:\n  q: >-\n    x\n  t: # c\n    a: b\r\n  w: v\nz: [1]")
	f.Add(`{"p": {"q": "x", "t": {"a": 1}}}`)
	f.Fuzz(func(t *testing.T, text string) {
		isJSON := strictyaml.IsJSON([]byte(text))
		got, err := setMapping(text)
		if err == nil && !isJSON && !bytes.Contains(got, []byte("# why")) {
			t.Errorf("%q lacks the comment", got)
		}
		if err == nil {
			got, err = setWord(string(got))
		}
		if err == nil && strictyaml.IsJSON(got) != isJSON {
			t.Errorf("%q has another format", got)
		}
	})
}
