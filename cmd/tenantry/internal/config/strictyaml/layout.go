package strictyaml

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cache/usertext"
)

// layout finds the members of a mapping in the text of its file. The parser tells only where a node
// begins, and moves comments around. Methods name a member by the index of its key.
type layout struct {
	text   string
	lines  []textLine
	parent *yaml.Node
	isJSON bool
}

// textLine has the offsets of a line without its break.
type textLine struct{ start, end int }

// lineBreak matches each break that the parser counts.
var lineBreak = regexp.MustCompile("\r\n|[\r\n\u0085\u2028\u2029]")

func newLayout(data []byte, parent *yaml.Node) *layout {
	l := &layout{text: string(usertext.UTF8(data)), parent: parent, isJSON: IsJSON(data)}
	start := 0
	for _, found := range lineBreak.FindAllStringIndex(l.text, -1) {
		l.lines = append(l.lines, textLine{start, found[0]})
		start = found[1]
	}
	l.lines = append(l.lines, textLine{start, len(l.text)})
	return l
}

func (l *layout) isFlow() bool { return l.parent.Style&yaml.FlowStyle != 0 }

// linesFrom returns the line of a node, and all later ones.
func (l *layout) linesFrom(n *yaml.Node) []textLine { return l.lines[min(n.Line, len(l.lines))-1:] }

// offset returns the start of a node.
func (l *layout) offset(n *yaml.Node) int {
	at := l.linesFrom(n)[0].start
	for range n.Column - 1 {
		_, size := utf8.DecodeRuneInString(l.text[at:])
		at += size
	}
	return at
}

// breakNear returns the first line break from an offset on, or else the last one.
func (l *layout) breakNear(offset int) string {
	found := "\n"
	for i, next := range l.lines[1:] {
		if text := l.text[l.lines[i].end:next.start]; text[0] < utf8.RuneSelf {
			found = text
		}
		if next.start > offset {
			break
		}
	}
	return found
}

// indent returns white space up to the column of a member.
func (l *layout) indent(i int) (_ string, beginsLine bool) {
	key := l.parent.Content[i]
	before := l.text[l.linesFrom(key)[0].start:l.offset(key)]
	if strings.TrimSpace(before) == "" {
		return before, true
	}
	return strings.Repeat(" ", key.Column-1), false
}

// indentStep returns the white space that a member has more than the line of the opening brace.
func (l *layout) indentStep(i int) string {
	inner, _ := l.indent(i)
	outer := l.text[l.linesFrom(l.parent)[0].start:]
	width := len(outer) - len(strings.TrimLeft(outer, " \t"))
	return cmp.Or(inner[min(width, len(inner)):], "  ")
}

// separator returns the text between a member and a new one.
func (l *layout) separator(i int) string {
	indent, beginsLine := l.indent(i)
	switch {
	case !l.isFlow():
		return "\n" + indent
	case l.isJSON && !beginsLine:
		return ", "
	}
	return ",\n" + indent
}

// memberEnd returns the end of a member, or -1. In a block, that is the end of its last line.
func (l *layout) memberEnd(i int) int {
	if l.isFlow() {
		return l.valueEnd(l.parent.Content[i+1])
	}
	indent, _ := l.indent(i)
	lines := l.linesFrom(l.parent.Content[i])
	end := lines[0].end
	for _, line := range lines[1:] {
		text := l.text[line.start:line.end]
		switch content := strings.TrimSpace(text); {
		case content == "":
		case strings.HasPrefix(text, indent+" "), content[0] == '}':
			end = line.end
		case content[0] != '#':
			return end
		}
	}
	return end
}

// maxEnds bounds the tries for the end of a value.
const maxEnds = 2000

// valueEnd returns the end of a value in the flow style, or -1. It looks for the shortest text that
// has this value.
func (l *layout) valueEnd(n *yaml.Node) int {
	start := l.offset(n)
	var last byte
	switch {
	case isBlank(n):
		return start
	case n.Kind == yaml.MappingNode:
		last = '}'
	case n.Style == yaml.DoubleQuotedStyle:
		last = '"'
	case n.Style == yaml.SingleQuotedStyle:
		last = '\''
	case n.Style == 0 && n.Value != "":
		last = n.Value[len(n.Value)-1]
	}
	end := start
	for range maxEnds {
		next := strings.IndexByte(l.text[end:], last)
		if next < 0 {
			break
		}
		end += next + 1
		list := nodeOf("[" + l.text[start:end] + "]").Content
		if len(list) == 1 && equalNodes(list[0], n) {
			return end
		}
	}
	return -1
}

// comment is a comment in a mapping.
type comment struct {
	text string
	// member is the key that it stands above or beside. It may be empty.
	member   string
	isBeside bool
}

var commentStart = regexp.MustCompile(`(^|[\s,{}\[\]'"])#`)

// comments returns the comments in the mapping that is the value of a member. A # begins a comment
// if the member means the same without the rest of that line.
func (l *layout) comments(i int) (all []comment) {
	key := l.parent.Content[i]
	start, end := l.offset(key), l.memberEnd(i)
	indent, _ := l.indent(i)
	without := func(from, to int) *yaml.Node {
		text := l.text[start:from] + l.text[to:end]
		if l.isFlow() {
			return nodeOf("{" + text + "}")
		}
		return nodeOf(indent + text)
	}
	for n, line := range l.linesFrom(key) {
		from, to := max(line.start, start), min(line.end, end)
		if from > to {
			break
		}
		for _, found := range commentStart.FindAllStringIndex(l.text[from:to], -1) {
			at := from + found[1] - 1
			if !equalNodes(without(at, to), without(at, at)) {
				continue
			}
			c := comment{text: l.text[at:to], isBeside: strings.TrimSpace(l.text[from:at]) != ""}
			c.member = memberNear(l.parent.Content[i+1], key.Line+n, c.isBeside)
			all = append(all, c)
			break
		}
	}
	return all
}

// memberNear returns the last key up to a line, or else the first one after it.
func memberNear(mapping *yaml.Node, line int, isUpTo bool) (name string) {
	for pair := range slices.Chunk(mapping.Content, 2) {
		isAfter := pair[0].Line > line
		switch {
		case isUpTo && !isAfter:
			name = pair[0].Value
		case !isUpTo && isAfter:
			return pair[0].Value
		}
	}
	return name
}

// nodeOf parses a text. It returns a zero node if that is not YAML.
func nodeOf(text string) *yaml.Node {
	docs, _ := documents(text)
	if len(docs) == 0 {
		return new(yaml.Node)
	}
	return docs[0].Content[0]
}
