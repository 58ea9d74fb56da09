package strictyaml

import (
	"strings"

	"go.yaml.in/yaml/v3"
)

// Unfolded returns the text of a key with a line break wherever its file has one, or "" if that is
// unknown. YAML turns most of them into spaces, except after "|". The text may gain empty lines.
func (r *Report) Unfolded(key string) string {
	at := r.places[key]
	u := r.unfoldings[at.name]
	if u == nil {
		return ""
	}
	if u.scalars == nil {
		u.parse()
	}
	return u.scalars[[2]int{at.line, at.column}]
}

// unfolding has the scalars of a file with their line breaks.
type unfolding struct {
	text    string
	scalars map[[2]int]string // by line and column; nil until the first use
}

// parse puts an empty line after each line, which every style of scalar keeps as a line break. A
// backslash joins lines on purpose.
func (u *unfolding) parse() {
	u.scalars = make(map[[2]int]string)
	spread := strings.NewReplacer("\\\n", "\\\n", "\n", "\n\n", "\r", "\n\n")
	folded, _ := documents(u.text)
	unfolded, _ := documents(spread.Replace(u.text))
	u.collect(folded, unfolded)
}

func (u *unfolding) collect(folded, unfolded []*yaml.Node) {
	for i := range min(len(folded), len(unfolded)) {
		n := folded[i]
		if n.Kind == yaml.ScalarNode {
			u.scalars[[2]int{n.Line, n.Column}] = unfolded[i].Value
		}
		u.collect(n.Content, unfolded[i].Content)
	}
}
