package kinds

import (
	"errors"
	"io"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// Show writes the kinds file with all overrides. It masks the values of headers. Apart from them,
// the text compiles to the same set, in any folder.
func (s *Set) Show(w io.Writer) error {
	root := strictyaml.Clone(s.root)
	for _, kind := range strictyaml.Member(root, "kinds").Content {
		resolveHeaders(kind, s.file)
		maskHeaders(kind)
	}
	all := strictyaml.Member(root, "kinds")
	for _, k := range s.blanks {
		all.Content = append(all.Content, &yaml.Node{
			Kind: yaml.MappingNode, Style: yaml.FlowStyle, HeadComment: "Decisions need this kind.",
			Content: []*yaml.Node{
				textNode("name"), textNode(k.Name), textNode("class"), textNode(k.Class.String()),
				textNode("items"), {Kind: yaml.MappingNode},
			},
		})
	}
	enc := yaml.NewEncoder(w)
	enc.SetIndent(2)
	return errors.Join(enc.Encode(root), enc.Close())
}

// resolveHeaders makes the files of a kind's headers absolute. They count from the folder of the
// source, which is the working directory for a variable.
func resolveHeaders(kind *yaml.Node, source string) {
	for _, header := range strictyaml.Member(kind, "origin", "headers").Content {
		file := strictyaml.Member(header, "file")
		if !hasText(file) || filepath.IsAbs(file.Value) {
			continue
		}
		if path, err := filepath.Abs(filepath.Join(filepath.Dir(source), file.Value)); err == nil {
			file.SetString(path)
		}
	}
}

func maskHeaders(kind *yaml.Node) {
	for i, n := range strictyaml.Member(kind, "origin", "headers").Content {
		if isValue := i%2 == 1; isValue && hasText(n) {
			*n = *textNode(Header{}.String())
		}
	}
}

func hasText(n *yaml.Node) bool { return n.Value != "" && n.Tag != "!!null" }
