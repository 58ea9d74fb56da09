package strictyaml

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// maxProblems bounds the report of a hostile file. Further problems are only counted.
const maxProblems = 100

// Problem is one thing that is wrong in a file or in the environment.
type Problem struct {
	// Place is "file:line" or the name of an environment variable. For a missing key it is the file.
	Place string
	// Key is the full key, such as "listen.rpc" or "kinds[2].ttl". It is empty for a problem of the
	// whole file.
	Key string
	// Text describes the problem and, after a semicolon, how to fix it.
	Text string

	order int
}

func (p Problem) String() string {
	parts := []string{p.Place, p.Key, p.Text}
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), ": ")
}

// ProblemsError lists all problems of a configuration, one per line.
type ProblemsError struct {
	// All has at most 100 problems, in the order of the lines and keys.
	All []Problem
	// Omitted counts the problems that are not in All.
	Omitted int
}

func (e *ProblemsError) Error() string {
	var b strings.Builder
	for i, p := range e.All {
		if i > 0 {
			b.WriteByte('\n')
		}
		b.WriteString(p.String())
	}
	if e.Omitted > 0 {
		fmt.Fprintf(&b, "\nand %d more", e.Omitted)
	}
	return b.String()
}

// place is the position of a key.
type place struct {
	name   string // of the file or the variable
	line   int    // 0: none
	column int
}

func (p place) String() string {
	if p.line == 0 {
		return p.name
	}
	return fmt.Sprintf("%s:%d", p.name, p.line)
}

// Report collects the problems of a file and of the variables that override it.
type Report struct {
	source     string
	text       string                // of the source, if it is YAML
	sources    map[*yaml.Node]string // of the nodes of patches
	unfoldings map[string]*unfolding // by source
	places     map[string]place
	problems   []Problem
	omitted    int
}

// newReport returns an empty report. Source is the place of missing keys, usually the file.
func newReport(source string) *Report {
	return &Report{
		source: source, sources: map[*yaml.Node]string{}, places: map[string]place{},
		unfoldings: map[string]*unfolding{},
	}
}

// Given reports whether the file or a variable sets the key.
func (r *Report) Given(key string) bool {
	_, ok := r.places[key]
	return ok
}

// HasProblem reports whether the key itself has a problem.
func (r *Report) HasProblem(key string) bool {
	return slices.ContainsFunc(r.problems, func(m Problem) bool { return m.Key == key })
}

// HasProblemBelow reports whether a key within a section has a problem.
func (r *Report) HasProblemBelow(section string) bool {
	isBelow := func(m Problem) bool { return strings.HasPrefix(m.Key, section+".") }
	return slices.ContainsFunc(r.problems, isBelow)
}

// Add adds a problem at the place of the key, or of the nearest key above it that is set.
func (r *Report) Add(key, format string, args ...any) {
	r.add(r.at(key), key, fmt.Sprintf(format, args...))
}

// Place returns the place of a key as text.
func (r *Report) Place(key string) string { return r.at(key).String() }

// Err returns the problems as a [*ProblemsError], or nil.
func (r *Report) Err() error {
	if len(r.problems) == 0 {
		return nil
	}
	all := r.withSlips()
	slices.SortStableFunc(all, func(a, b Problem) int {
		return cmp.Or(a.order-b.order, strings.Compare(a.Key, b.Key))
	})
	n := min(len(all), maxProblems)
	return &ProblemsError{All: all[:n], Omitted: r.omitted + len(all) - n}
}

func (r *Report) add(p place, key, text string) {
	if len(r.problems) >= maxProblems {
		r.omitted++
		return
	}
	r.problems = append(r.problems, Problem{
		Place: p.String(), Key: key, Text: printable(text), order: p.line,
	})
}

// node adds a problem at the place of a node.
func (r *Report) node(n *yaml.Node, key, format string, args ...any) {
	r.add(r.placeOf(n), key, fmt.Sprintf(format, args...))
}

func (r *Report) placeOf(n *yaml.Node) place {
	return place{cmp.Or(r.sources[n], r.source), n.Line, n.Column}
}

func (r *Report) at(key string) place {
	for {
		if p, ok := r.places[key]; ok {
			return p
		}
		i := strings.LastIndexAny(key, ".[")
		if i < 0 {
			return place{name: r.source}
		}
		key = key[:i]
	}
}

// printable replaces control characters, so that quoted text cannot break the line or control the
// terminal.
func printable(s string) string {
	return strings.Map(func(c rune) rune {
		if c < ' ' || c >= 0x7f && c < 0xa0 || c == '\u2028' || c == '\u2029' {
			return '\ufffd'
		}
		return c
	}, s)
}

// quote quotes a value and shortens a long one.
func quote(s string) string {
	const most = 40
	if r := []rune(s); len(r) > most {
		s = string(r[:most]) + "…"
	}
	return `"` + s + `"`
}

// Index returns the key of a list's element.
func Index(key string, i int) string { return fmt.Sprintf("%s[%d]", key, i) }

// AddAt adds a problem of one key at the place of another.
func (r *Report) AddAt(at, key, format string, args ...any) {
	r.add(r.at(at), key, fmt.Sprintf(format, args...))
}

// Variable adds a problem of an environment variable.
func (r *Report) Variable(name, key, format string, args ...any) {
	r.add(place{name: name}, key, fmt.Sprintf(format, args...))
}
