package strictyaml

import (
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cache/usertext"
)

// Edit is a new value for a key in the text of a file.
type Edit struct {
	// Parent finds the mapping with the Key. A new key follows the key After.
	Parent     func(root *yaml.Node) *yaml.Node
	Key, After string
	// Word is a value that needs no quotes.
	Word string
	// Lines are a mapping instead: its members in the flow style, and comments.
	Lines []string
	// IsOutdated picks the comments that go with the old mapping. The others stay.
	IsOutdated func(comment string) bool
}

// ErrLayout means that the text has no place for an edit.
var ErrLayout = errors.New("the layout of the file has no place for it")

// IsJSON reports whether a file is JSON, which can have no comments.
func IsJSON(data []byte) bool { return json.Valid(usertext.UTF8(data)) }

// Apply returns a file with the new value, in UTF-8. All other text stays as it is, and so does
// the ending of each line. JSON stays JSON.
func (e Edit) Apply(data []byte) ([]byte, error) {
	before := Parse("", data).Root
	l := newLayout(data, e.Parent(before))
	start, end, text := e.splice(l)
	if end < start || start < 0 {
		return nil, ErrLayout
	}
	text = strings.ReplaceAll(text, "\n", l.breakNear(start))
	result := []byte(l.text[:start] + text + l.text[end:])

	after := Parse("", result).Root
	if !equalNodes(Member(e.Parent(after), e.Key), e.value()) {
		return nil, ErrLayout
	}
	for _, parent := range []*yaml.Node{l.parent, e.Parent(after)} {
		Remove(parent, e.Key)
		sibling := Member(parent, e.After)
		sibling.Value = strings.TrimRight(sibling.Value, "\n") // it may have ended the file
	}
	if !equalNodes(before, after) {
		return nil, ErrLayout
	}
	return result, nil
}

func (e Edit) value() *yaml.Node { return nodeOf(e.Word + strings.Join(e.Lines, "\n")) }

// splice returns the new text, and the offsets of the text that it replaces. An offset that it
// cannot find is negative.
func (e Edit) splice(l *layout) (start, end int, text string) {
	i := memberIndex(l.parent, e.Key)
	if i < 0 {
		i = memberIndex(l.parent, e.After)
		if i < 0 {
			return -1, -1, ""
		}
		end = l.memberEnd(i)
		return end, end, l.separator(i) + e.member(l, i, nil)
	}
	old := l.parent.Content[i+1]
	if e.Word != "" {
		start, end = l.offset(old), l.valueEnd(old)
		switch {
		case l.isJSON:
			return start, end, strconv.Quote(e.Word)
		case isBlank(old):
			return start, end, " " + e.Word
		}
		return start, end, e.Word
	}
	kept := slices.DeleteFunc(l.comments(i), func(c comment) bool { return e.IsOutdated(c.text) })
	return l.offset(l.parent.Content[i]), l.memberEnd(i), e.member(l, i, kept)
}

// member returns the key and its value, in the style of the parent's member at i.
func (e Edit) member(l *layout, i int, kept []comment) string {
	indent, beginsLine := l.indent(i)
	switch {
	case l.isJSON && beginsLine && e.Word == "":
		inner := "\n" + indent + l.indentStep(i)
		members := strings.Join(jsonParts(e.value()), ","+inner)
		return strconv.Quote(e.Key) + ": {" + inner + members + "\n" + indent + "}"
	case l.isJSON:
		return strconv.Quote(e.Key) + ": " + jsonText(e.value())
	case e.Word != "":
		return e.Key + ": " + e.Word
	}

	// take returns the comments above a member or beside it, each only once.
	take := func(member string, isBeside bool) (texts []string) {
		kept = slices.DeleteFunc(kept, func(c comment) bool {
			isIt := c.member == member && c.isBeside == isBeside
			if isIt {
				texts = append(texts, c.text)
			}
			return isIt
		})
		return texts
	}
	withComments := func(line, member string) string {
		return strings.Join(append([]string{line}, take(member, true)...), " ")
	}
	var opener, comma, closer string
	if l.isFlow() {
		opener = " {"
		comma = ","
		closer = "\n" + indent + "}"
	}
	lines := []string{withComments(e.Key+":"+opener, "")}
	for _, line := range e.Lines {
		if member := nodeOf(line).Content; len(member) > 0 {
			lines = append(lines, take(member[0].Value, false)...)
			line = withComments(line+comma, member[0].Value)
		}
		lines = append(lines, line)
	}
	for _, c := range kept { // their members are gone
		lines = append(lines, c.text)
	}
	return strings.Join(lines, "\n"+indent+"  ") + closer
}

// jsonText returns a node of texts and booleans as one line of JSON.
func jsonText(n *yaml.Node) string {
	switch {
	case n.Kind == yaml.MappingNode:
		return "{" + strings.Join(jsonParts(n), ", ") + "}"
	case n.Kind == yaml.SequenceNode:
		return "[" + strings.Join(jsonParts(n), ", ") + "]"
	case n.Tag == "!!bool":
		return n.Value
	}
	var b strings.Builder
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(n.Value) // a string always encodes
	return strings.TrimSpace(b.String())
}

// jsonParts returns the members of a mapping, or the elements of a list.
func jsonParts(n *yaml.Node) (parts []string) {
	for i, inner := range n.Content {
		if isValue := n.Kind == yaml.MappingNode && i%2 == 1; isValue {
			parts[len(parts)-1] += ": " + jsonText(inner)
		} else {
			parts = append(parts, jsonText(inner))
		}
	}
	return parts
}
