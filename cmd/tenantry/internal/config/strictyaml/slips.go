package strictyaml

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
)

// A slip is a typing mistake that is hard to see, such as a tab or a no-break space. The parser
// reports its consequences, often on another line. A slip alone does not make a file invalid.
type slip struct {
	line  int
	cause string
	// inBlock is set within a block of text, such as a query, where the parser accepts the slip.
	inBlock bool
}

const trailingComma = "a trailing comma; remove it"

var (
	quotedOrComment = regexp.MustCompile(`"(\\.|[^"\\])*"|'[^']*'|(^|\s)#.*`)
	tabIndent       = regexp.MustCompile(`^[ -]*\t`)
	bareStar        = regexp.MustCompile(`([\[,] *|[:-] +)\*( *[],}]|$)`)
	blockStart      = regexp.MustCompile(`[:-] +[|>][-+\d]*$`)
)

// findSlips returns the first slip of each line.
func findSlips(text string) (all []slip) {
	depth := 0 // of brackets, within which lines may begin with tabs and end with commas
	var b block
	for i, line := range strings.Split(text, "\n") {
		code := strings.TrimRight(quotedOrComment.ReplaceAllStringFunc(line, withoutComment), " \t\r")
		inBlock := b.advance(line, code)
		beginsInBrackets := depth > 0
		for _, c := range quotedOrComment.ReplaceAllString(code, "") {
			depth += strings.Count("[{(", string(c)) - strings.Count("]})", string(c))
		}
		switch cause := slipIn(code, depth > 0); {
		case !utf8.ValidString(line):
			all = append(all, slip{i + 1, typed.NotUTF8, false})
		case tabIndent.MatchString(line) && !beginsInBrackets:
			all = append(all, slip{i + 1, "a tab in its indentation; indent with spaces", inBlock})
		case cause != "":
			all = append(all, slip{i + 1, cause, inBlock})
		}
	}
	return all
}

// block follows the lines of a file into and out of its blocks of text.
type block struct {
	isOpen bool
	indent int // 0 before the first line of a block
}

// advance takes the next line, and reports whether it is in a block.
func (b *block) advance(line, code string) bool {
	indent := len(line) - len(strings.TrimLeft(line, " "))
	if indent == len(line) {
		return b.isOpen
	}
	if b.isOpen && b.indent == 0 && line[indent] != '\t' {
		b.indent = indent
	}
	if b.indent > 0 && indent >= b.indent {
		return true
	}
	*b = block{isOpen: blockStart.MatchString(code)}
	return false
}

func withoutComment(match string) string {
	if match[0] == '"' || match[0] == '\'' {
		return match
	}
	return ""
}

// slipIn examines a line without its comment.
func slipIn(code string, inBrackets bool) (cause string) {
	if strings.HasPrefix(code, "```") {
		return "a code fence of Markdown; remove the line"
	}
	unquoted := quotedOrComment.ReplaceAllString(code, "")
	if bareStar.MatchString(unquoted) {
		return `a * without quotes; write "*"`
	}
	if before, _, ok := strings.Cut(unquoted, "${"); ok && strings.ContainsAny(before, "[{") {
		return `${NAME} within brackets, where it needs quotes; write "${NAME}" or ":${NAME}"`
	}
	for _, c := range code {
		if cause := typed.Lookalike(c); cause != "" {
			return cause
		}
	}
	if strings.HasSuffix(code, ",") && !inBrackets {
		return trailingComma
	}
	return ""
}

// withSlips returns the problems, and the slips in their lines. A slip replaces the problems that
// say only how the parser has misread its line.
func (r *Report) withSlips() (all []Problem) {
	slipped := map[string]bool{}
	places := map[string]bool{}
	for _, p := range r.problems {
		places[p.Place] = true
	}
	for _, s := range findSlips(r.text) {
		if at := (place{name: r.source, line: s.line}).String(); places[at] {
			all = append(all, Problem{Place: at, Text: "has " + s.cause, order: s.line})
			slipped[at] = true
		}
	}
	for _, p := range r.problems {
		isMisread := strings.HasPrefix(p.Text, "unknown key") || strings.HasPrefix(p.Text, "is text")
		if !isMisread || !slipped[p.Place] {
			all = append(all, p)
		}
	}
	return all
}

// mayBeSecret matches the keys whose values no message may describe.
var mayBeSecret = regexp.MustCompile(`^(headers|token|.*password|.*secret)$`)

// Slips returns a warning for each slip that has become part of a value without quotes.
func (d Document) Slips() (all []string) {
	var visit func(n *yaml.Node, key string)
	visit = func(n *yaml.Node, key string) {
		switch {
		case n == nil || len(all) >= maxProblems:
		case n.Kind == yaml.MappingNode:
			for pair := range slices.Chunk(n.Content, 2) {
				if !mayBeSecret.MatchString(pair[0].Value) {
					visit(pair[1], join(key, pair[0].Value))
				}
			}
		case n.Kind == yaml.SequenceNode:
			for i, item := range n.Content {
				visit(item, Index(key, i))
			}
		case n.Style == 0:
			// Literals within an expression may have any character.
			code := quotedOrComment.ReplaceAllString(n.Value, `""`)
			if cause := slipIn(code, false); cause != "" {
				all = append(all, printable(fmt.Sprintf("%s: %s: has %s, or put the value in quotes",
					d.placeOf(n), key, cause)))
			}
		}
	}
	visit(d.Root, "")
	return all
}
