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
	line   int
	cause  string
	mended string // the line without the slip
}

var (
	quotedOrComment = regexp.MustCompile(`"(\\.|[^"\\])*"|'[^']*'|(^|\s)#.*`)
	tabIndent       = regexp.MustCompile(`^[ -]*\t`)
	bareStar        = regexp.MustCompile(`([\[,] *|[:-] +)\*( *[],}]|$)`)
	bareVariable    = regexp.MustCompile(`:?\$\{\w+}`)
)

// findSlips returns the first slip of each line.
func findSlips(lines []string) (all []slip) {
	depth := 0 // of brackets, within which lines may end with commas
	for i, line := range lines {
		code := strings.TrimRight(quotedOrComment.ReplaceAllStringFunc(line, withoutComment), " \t\r")
		for _, c := range quotedOrComment.ReplaceAllString(code, "") {
			depth += strings.Count("[{(", string(c)) - strings.Count("]})", string(c))
		}
		if cause, mended := slipIn(line, code, depth > 0); cause != "" && len(all) < maxProblems {
			all = append(all, slip{i + 1, cause, mended})
		}
	}
	return all
}

func withoutComment(match string) string {
	if match[0] == '"' || match[0] == '\'' {
		return match
	}
	return ""
}

// slipIn examines a line. Code is the line without its comment.
func slipIn(line, code string, inBrackets bool) (cause, mended string) {
	if !utf8.ValidString(line) {
		return typed.NotUTF8, strings.ToValidUTF8(line, "?")
	}
	if tabIndent.MatchString(line) {
		return "a tab in its indentation; indent with spaces", strings.ReplaceAll(line, "\t", "  ")
	}
	if strings.HasPrefix(line, "```") {
		return typed.Fence, ""
	}
	if bareStar.MatchString(quotedOrComment.ReplaceAllString(code, "")) {
		return `a * without quotes; write "*"`, bareStar.ReplaceAllString(code, `$1"*"$2`)
	}
	unquoted := quotedOrComment.ReplaceAllString(code, "")
	if before, _, ok := strings.Cut(unquoted, "${"); ok && strings.ContainsAny(before, "[{") {
		return `${NAME} within brackets, where it needs quotes; write "${NAME}" or ":${NAME}"`,
			bareVariable.ReplaceAllString(code, "NAME")
	}
	for _, c := range code {
		if cause, plain := typed.Lookalike(c); cause != "" {
			return cause, strings.ReplaceAll(line, string(c), plain)
		}
	}
	if mended, ok := strings.CutSuffix(code, ","); ok && !inBrackets {
		return "a trailing comma; remove it", mended
	}
	return "", line
}

// blameSlips reports the slips behind an error of the parser. It mends them one by one, and blames
// those that change the error or stand in its line. It returns false if it blames none.
func (r *Report) blameSlips(text string, err error) (blamed bool) {
	lines := strings.Split(text, "\n")
	slips := findSlips(lines)
	tries := min(len(slips), 1+2*maxBytes/len(text)) // each one parses the file
	for _, s := range slips[:tries] {
		lines[s.line-1] = s.mended
		_, after := documents(strings.Join(lines, "\n"))
		named := strings.HasPrefix(err.Error(), fmt.Sprintf("yaml: line %d:", s.line))
		if after == nil || after.Error() != err.Error() || named || s.cause == typed.NotUTF8 {
			r.add(place{name: r.source, line: s.line}, "", "has "+s.cause)
			blamed = true
		}
		if err = after; err == nil {
			break
		}
	}
	return blamed
}

// withSlips returns the problems, and the slips in their lines. A slip replaces the problems that
// say only how the parser has misread its line.
func (r *Report) withSlips() (all []Problem) {
	slipped := map[string]bool{}
	places := map[string]bool{}
	for _, p := range r.problems {
		places[p.Place] = true
	}
	for _, s := range findSlips(strings.Split(r.text, "\n")) {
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
			if cause, _ := slipIn(code, code, false); cause != "" {
				all = append(all, printable(fmt.Sprintf("%s: %s: has %s, or put the value in quotes",
					d.placeOf(n), key, cause)))
			}
		}
	}
	visit(d.Root, "")
	return all
}
