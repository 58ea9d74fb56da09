package strictyaml

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/typed"
)

// Insertion is a new mapping for the text of a file.
type Insertion struct {
	// Parent finds the mapping that gets it, beside the key Sibling.
	Parent  func(root *yaml.Node) *yaml.Node
	Sibling string
	// Key is its name. It replaces an empty mapping of that name.
	Key string
	// Lines are its members in the flow style, and comments.
	Lines []string
}

// ErrLayout means that the text has no place for an insertion.
var ErrLayout = errors.New("the layout of the file has no place for it")

// Insert adds a mapping to a file. All other text stays as it is, but the result is in UTF-8.
func Insert(data []byte, in Insertion) ([]byte, error) {
	text := string(typed.UTF8(data))
	lines := strings.Split(strings.ReplaceAll(text, "\r\n", "\n"), "\n")
	before := Parse("", data).Root
	parent := in.Parent(before)
	i := memberIndex(parent, in.Sibling)
	hasOtherBreaks := strings.ContainsAny(strings.Join(lines, ""), "\r\u0085\u2028\u2029")
	if i < 0 || hasOtherBreaks || parent.Content[i].Line > len(lines) {
		return nil, ErrLayout
	}
	if sibling := parent.Content[i]; parent.Style&yaml.FlowStyle != 0 {
		lines[sibling.Line-1] = in.inFlow([]rune(lines[sibling.Line-1]), sibling.Column-1)
	} else {
		lines = in.inBlock(lines, parent, sibling)
	}
	result := strings.Join(lines, "\n")
	if strings.Contains(text, "\r\n") {
		result = strings.ReplaceAll(result, "\n", "\r\n")
	}

	after := Parse("", []byte(result)).Root
	if len(Member(in.Parent(after), in.Key).Content) == 0 {
		return nil, ErrLayout
	}
	for _, n := range []*yaml.Node{parent, in.Parent(after)} {
		Remove(n, in.Key)
		sibling := Member(n, in.Sibling)
		sibling.Value = strings.TrimRight(sibling.Value, "\n") // it may have ended the file
	}
	if !equalNodes(before, after) {
		return nil, ErrLayout
	}
	return []byte(result), nil
}

// inFlow puts the mapping before its sibling, whose end only a parser could find.
func (in *Insertion) inFlow(line []rune, column int) string {
	column = min(column, len(line))
	indent := "\n" + strings.Repeat(" ", column)
	var b strings.Builder
	b.WriteString(string(line[:column]) + in.Key + ": {")
	for _, text := range in.Lines {
		if !strings.HasPrefix(text, "#") {
			text += ","
		}
		b.WriteString(indent + "  " + text)
	}
	return b.String() + indent + "}, " + string(line[column:])
}

func (in *Insertion) inBlock(lines []string, parent, sibling *yaml.Node) []string {
	indent := strings.Repeat(" ", sibling.Column-1)
	added := []string{indent + in.Key + ":"}
	for _, text := range in.Lines {
		added = append(added, indent+"  "+text)
	}
	if i := memberIndex(parent, in.Key); i >= 0 && parent.Content[i].Line <= len(lines) {
		key, value := parent.Content[i], parent.Content[i+1]
		if comment := cmp.Or(key.LineComment, value.LineComment); comment != "" {
			added[0] += " " + comment
		}
		return slices.Replace(lines, key.Line-1, key.Line, added...)
	}
	end := sibling.Line
	for i := end; i < len(lines); i++ {
		if strings.TrimSpace(lines[i]) == "" {
			continue
		}
		if !strings.HasPrefix(lines[i], indent+" ") {
			break
		}
		end = i + 1
	}
	return slices.Insert(lines, end, added...)
}
