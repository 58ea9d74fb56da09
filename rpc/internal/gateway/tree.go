package gateway

import (
	"slices"
	"strings"
)

// tree finds the patterns that match a request. It follows the precedence of [net/http.ServeMux],
// which refuses patterns that overlap and knows no suffixes. The zero value is empty.
type tree struct {
	children map[string]*tree // by the text of a literal; all wildcards are below anyText
	leaves   []leaf           // the patterns that end here, or whose remainder begins here
}

// leaf is a route with its pattern, or with a looser form of it.
type leaf struct {
	*pattern

	route *route
}

// place returns the node for a pattern, and creates it if necessary.
func (t *tree) place(p *pattern) *tree {
	for _, s := range p.segments {
		if s.kind == remainder {
			break
		}
		key := s.text
		if s.kind == wildcard {
			key = anyText
		}
		if t.children == nil {
			t.children = make(map[string]*tree)
		}
		if t.children[key] == nil {
			t.children[key] = new(tree)
		}
		t = t.children[key]
	}
	return t
}

func (t *tree) add(p *pattern, r *route) {
	node := t.place(p)
	node.leaves = append(node.leaves, leaf{p, r})
}

// find returns the most specific patterns for a request. There are several if they overlap.
//
// If a pattern names the path with one more slash, ServeMux would redirect to it. Then find returns
// the patterns for that path, and lacksSlash.
func (t *tree) find(method, path string) (best []leaf, lacksSlash bool) {
	parts := split(path)
	best = t.collect(nil, method, parts, 0)
	isWhole := func(l leaf) bool { return !l.hasRemainder() }
	if strings.HasSuffix(path, "/") || slices.ContainsFunc(best, isWhole) {
		return best, false
	}
	parts = append(parts, "")
	withSlash := t.collect(nil, method, parts, 0)
	endsAtSlash := func(l leaf) bool { return len(l.segments) == len(parts) }
	if slices.ContainsFunc(withSlash, endsAtSlash) {
		return withSlash, true
	}
	return best, false
}

// collect merges the matches of a node at a depth, and those below it, into the best ones so far.
func (t *tree) collect(best []leaf, method string, parts []string, depth int) []leaf {
	if t == nil {
		return best
	}
	for _, l := range t.leaves {
		if l.matches(method, parts) {
			best = keepSpecific(best, l)
		}
	}
	if depth == len(parts) {
		return best
	}
	if parts[depth] != anyText {
		best = t.children[parts[depth]].collect(best, method, parts, depth+1)
	}
	return t.children[anyText].collect(best, method, parts, depth+1)
}

// keepSpecific adds a match, and leaves out each one that is more general than another.
func keepSpecific(best []leaf, next leaf) []leaf {
	if slices.ContainsFunc(best, next.losesTo) {
		return best
	}
	best = slices.DeleteFunc(best, func(l leaf) bool { return l.losesTo(next) })
	return append(best, next)
}

func (l leaf) losesTo(other leaf) bool {
	return l.covers(other.pattern) && !other.covers(l.pattern)
}
