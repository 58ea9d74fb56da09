package strictyaml

import (
	"reflect"
	"slices"

	"go.yaml.in/yaml/v3"
)

// maxPatchDepth bounds the nesting of a patch, which has no struct to bound it.
const maxPatchDepth = 8

// Patch is a mapping to lay over a part of another file.
type Patch struct {
	// Node is the mapping. It is empty if the patch has problems.
	Node *yaml.Node
	// Source is the name of the file or the variable with the patch.
	Source string

	text string // of the source
}

// Patch checks the form of a patch. Its keys and values are checked when the result is decoded.
func (r *Report) Patch(n *yaml.Node, key string) Patch {
	before := len(r.problems) + r.omitted
	if !isBlank(n) { // all keys are commented out
		for name, value := range r.Members(n, key) {
			r.checkPatch(value, join(key, name), 1)
		}
	}
	if isBlank(n) || len(r.problems)+r.omitted > before {
		n = &yaml.Node{Kind: yaml.MappingNode, Line: n.Line}
	}
	return Patch{n, r.source, r.text}
}

func (r *Report) checkPatch(n *yaml.Node, key string, depth int) {
	switch {
	case !r.checkPlain(n, key):
	case depth > maxPatchDepth:
		r.node(n, key, "is nested too deeply")
	case isBlank(n):
		r.node(n, key, "has no value; write one, or null to remove the key")
	case n.Kind == yaml.MappingNode:
		for name, value := range r.Members(n, key) {
			r.checkPatch(value, join(key, name), depth+1)
		}
	default:
		for i, item := range n.Content {
			r.checkPatch(item, Index(key, i), depth+1)
		}
	}
}

func isBlank(n *yaml.Node) bool { return isNull(n) && n.Value == "" }

// Equal reports whether both patches say the same, wherever they stand.
func (p Patch) Equal(o Patch) bool { return equalNodes(p.Node, o.Node) }

func equalNodes(a, b *yaml.Node) bool {
	return a.Kind == b.Kind && a.Value == b.Value && isNull(a) == isNull(b) &&
		slices.EqualFunc(a.Content, b.Content, equalNodes)
}

// Document is a file between parsing and decoding, when patches can change it.
type Document struct {
	*Report
	// Root is nil if the file is empty or not YAML.
	Root *yaml.Node
}

// Parse is the first half of [Decode].
func Parse(file string, data []byte) Document {
	r := newReport(file)
	return Document{r, r.parse(data)}
}

// Decode is the second half of [Decode].
func (d Document) Decode(pointer any) *Report {
	if d.Root != nil {
		d.walk(d.Root, reflect.ValueOf(pointer).Elem(), "", "")
	}
	return d.Report
}

// Adopt returns a copy of the patch to merge into the document. Its keys keep their places.
func (d Document) Adopt(p Patch) *yaml.Node {
	var adopt func(n *yaml.Node)
	adopt = func(n *yaml.Node) {
		d.sources[n] = p.Source
		for _, inner := range n.Content {
			adopt(inner)
		}
	}
	d.unfoldings[p.Source] = &unfolding{text: p.text}
	n := Clone(p.Node)
	adopt(n)
	return n
}

// Substitute gives a scalar the text of a variable, which becomes its place.
func (d Document) Substitute(n *yaml.Node, variable, text string) {
	*n = *plainText(text)
	d.sources[n] = variable
}

// SubstituteElement replaces an element of a list with the texts of a variable.
func (d Document) SubstituteElement(list, element *yaml.Node, variable string, texts []string) {
	nodes := make([]*yaml.Node, len(texts))
	for i, text := range texts {
		nodes[i] = new(yaml.Node)
		d.Substitute(nodes[i], variable, text)
	}
	at := slices.Index(list.Content, element)
	list.Content = slices.Concat(list.Content[:at], nodes, list.Content[at+1:])
}

// Reject adds a problem at the place of a node.
func (d Document) Reject(n *yaml.Node, key, format string, args ...any) {
	d.node(n, key, format, args...)
}

// Merge lays an adopted patch over a mapping that decodes into the type, as a JSON merge patch does
// (RFC 7396): mappings merge, other values replace, and null removes a key. So does "", because
// Helm drops nulls. An unknown key is never removed, so that the decoder reports it.
func Merge(target, patch *yaml.Node, into reflect.Type) {
	positions := make(map[string]int)
	for i := len(target.Content) - 2; i >= 0; i -= 2 {
		positions[target.Content[i].Value] = i
	}
	removed := make(map[string]bool)
	for pair := range slices.Chunk(patch.Content, 2) {
		name, value := pair[0], pair[1]
		inner, known := memberType(into, name.Value)
		if known && value.Kind == yaml.ScalarNode && (isNull(value) || value.Value == "") {
			removed[name.Value] = true
			continue
		}
		i, ok := positions[name.Value]
		if !ok {
			i, target.Content = len(target.Content), append(target.Content, name, &yaml.Node{})
		}
		if value.Kind == yaml.MappingNode {
			members := *value
			value.Content = nil
			if old := target.Content[i+1]; old.Kind == yaml.MappingNode {
				value.Content, value.Style = old.Content, old.Style&value.Style
			}
			Merge(value, &members, inner)
		}
		target.Content[i], target.Content[i+1] = name, value
	}
	RemoveAll(target, removed)
}

// memberType returns the type of a member. A type without tagged fields has free keys.
func memberType(t reflect.Type, name string) (_ reflect.Type, known bool) {
	var fields []field
	if t.Kind() == reflect.Struct {
		fields = fieldsOf(reflect.Zero(t))
	}
	if i := indexOf(fields, name); i >= 0 {
		return fields[i].value.Type(), true
	}
	return reflect.TypeFor[any](), len(fields) == 0
}

// Member returns the node at a path of keys. A missing one is a zero node.
func Member(n *yaml.Node, path ...string) *yaml.Node {
	for _, name := range path {
		i := memberIndex(n, name)
		if i < 0 {
			return &yaml.Node{}
		}
		n = n.Content[i+1]
	}
	return n
}

// Remove removes the key at a path, if it exists.
func Remove(n *yaml.Node, path ...string) {
	last := len(path) - 1
	n = Member(n, path[:last]...)
	if i := memberIndex(n, path[last]); i >= 0 {
		n.Content = slices.Delete(n.Content, i, i+2)
	}
}

// RemoveAll removes keys of a mapping, in one pass.
func RemoveAll(n *yaml.Node, names map[string]bool) {
	var kept []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		if !names[pair[0].Value] {
			kept = append(kept, pair...)
		}
	}
	n.Content = kept
}

func memberIndex(n *yaml.Node, name string) int {
	for i := 0; n != nil && n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if n.Content[i].Value == name {
			return i
		}
	}
	return -1
}

// Clone returns a deep copy of a node.
func Clone(n *yaml.Node) *yaml.Node {
	c := *n
	c.Content = nil
	for _, inner := range n.Content {
		c.Content = append(c.Content, Clone(inner))
	}
	return &c
}
