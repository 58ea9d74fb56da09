package strictyaml

import "go.yaml.in/yaml/v3"

// Texts is one text, or a list of texts. In a variable, a list needs its brackets, because one text
// may have commas.
type Texts []string

// DecodeNode implements [NodeDecoder].
func (t *Texts) DecodeNode(r *Report, n *yaml.Node, key string) {
	*t = nil
	switch {
	case n.Kind == yaml.SequenceNode:
		for i, item := range n.Content {
			*t = append(*t, r.Text(item, Index(key, i)))
		}
	case n.Kind != yaml.ScalarNode || isNull(n):
		r.node(n, key, "%s; write a text, or a list such as [a, b]", describe(n))
	case n.Value != "":
		*t = Texts{n.Value}
	}
}

// MarshalYAML implements [yaml.Marshaler]. It writes a list only for several texts.
func (t Texts) MarshalYAML() (any, error) {
	switch len(t) {
	case 0:
		return "", nil
	case 1:
		return t[0], nil
	}
	return []string(t), nil
}
