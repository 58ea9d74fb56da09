package strictyaml

import (
	"encoding/json"
	"strings"

	"go.yaml.in/yaml/v3"
)

// JSON returns a node as a value for package json. A number keeps its digits. One that JSON cannot
// spell, such as 007, is a text. Implementations of [NodeDecoder] call it.
func (r *Report) JSON(n *yaml.Node, key string) any {
	switch {
	case !r.checkPlain(n, key), isNull(n):
		return nil
	case n.Kind == yaml.MappingNode:
		object := make(map[string]any)
		for name, value := range r.Members(n, key) {
			object[name] = r.JSON(value, join(key, name))
		}
		return object
	case n.Kind == yaml.SequenceNode:
		array := make([]any, len(n.Content))
		for i, item := range n.Content {
			array[i] = r.JSON(item, Index(key, i))
		}
		return array
	case n.Tag == "!!bool":
		return strings.EqualFold(n.Value, "true")
	case n.Style == 0 && json.Valid([]byte(n.Value)):
		return json.Number(n.Value)
	}
	return n.Value
}
