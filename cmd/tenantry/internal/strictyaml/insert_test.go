package strictyaml_test

import (
	"bytes"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/strictyaml"
)

func insert(text string) ([]byte, error) {
	return strictyaml.Insert([]byte(text), strictyaml.Insertion{
		Parent:  func(root *yaml.Node) *yaml.Node { return strictyaml.Member(root, "p") },
		Sibling: "q", Key: "t", Lines: []string{"# why", "a: {}"},
	})
}

func TestInsert(t *testing.T) {
	const added = "  t:\n    # why\n    a: {}"
	for text, want := range map[string]string{
		"# a\np:   # b\n  q: x # c\n\n# d\nz: 1\n": "# a\np:   # b\n  q: x # c\n" + added +
			"\n\n# d\nz: 1\n",
		"p:\n  q: |\n    x\n\n    # y": "p:\n  q: |\n    x\n\n    # y\n" + added,
		"p:\n  t: {} # c\n  q: x\n":    "p:\n  t: # c\n    # why\n    a: {}\n  q: x\n",
		"\ufeffp:\r\n q: x\r\n":        "p:\r\n q: x\r\n t:\r\n   # why\r\n   a: {}\r\n",
		"p: {q: é}":                    "p: {t: {\n      # why\n      a: {},\n    }, q: é}",
		"p: {q: x, t: {}}":             "",
		"p:\n  q: 'x\n  y'\n":          "",
	} {
		if got, err := insert(text); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%q\n got %q, %v\nwant %q", text, got, err, want)
		}
	}
}

func FuzzInsert(f *testing.F) {
	f.Add("p:\n  q: >-\n    x\n  t:\nz: [1]")
	f.Add(`{"p": {"q": "x"}}`)
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := insert(text); err == nil && !bytes.Contains(got, []byte("# why")) {
			t.Errorf("%q lacks the comment", got)
		}
	})
}
