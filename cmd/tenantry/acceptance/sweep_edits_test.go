package acceptance

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// edit is a file after a slip.
type edit struct{ name, text string }

// editsOf cuts a file after each line, and removes and misspells each key and each label.
func editsOf(t *testing.T, text string) []edit {
	return slices.Concat(cuts(text), keyEdits(t, text), labelEdits(text))
}

func cuts(text string) (all []edit) {
	kept := "\n"
	for line := range strings.Lines(text) {
		all = append(all, edit{"cut before " + strings.TrimSpace(line), kept})
		kept += line
	}
	return all
}

func keyEdits(t *testing.T, text string) (all []edit) {
	var root yaml.Node
	if err := yaml.Unmarshal([]byte(text), &root); err != nil {
		t.Fatal(err)
	}
	keep := func(name string) {
		edited, err := yaml.Marshal(&root)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, edit{name, string(edited)})
	}
	var visit func(n *yaml.Node, above string)
	visit = func(n *yaml.Node, above string) {
		content := n.Content
		if n.Kind != yaml.MappingNode {
			for i, element := range content {
				visit(element, fmt.Sprint(above, i, "."))
			}
			return
		}
		for i := 0; i < len(content); i += 2 {
			key := content[i].Value
			n.Content = slices.Concat(content[:i], content[i+2:])
			keep("remove " + above + key)
			n.Content = content

			content[i].Value = misspell(key)
			keep("misspell " + above + key)
			content[i].Value = key

			visit(content[i+1], above+key+".")
		}
	}
	visit(root.Content[0], "")
	return all
}

var columnLabel = regexp.MustCompile(` as "?(\w+)"?`)

func labelEdits(text string) (all []edit) {
	for _, at := range columnLabel.FindAllStringSubmatchIndex(text, -1) {
		label := text[at[2]:at[3]]
		all = append(all,
			edit{"remove the label " + label, text[:at[0]] + text[at[1]:]},
			edit{"misspell the label " + label, text[:at[2]] + misspell(label) + text[at[3]:]})
	}
	return all
}

// misspell swaps the first two letters, or doubles the last one.
func misspell(name string) string {
	if len(name) < 2 || name[0] == name[1] {
		return name + name[len(name)-1:]
	}
	return name[1:2] + name[:1] + name[2:]
}
