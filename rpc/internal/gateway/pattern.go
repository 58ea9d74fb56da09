package gateway

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// pattern is a parsed [Route.Pattern].
type pattern struct {
	method   string // empty: any
	path     string // as written
	segments []segment
}

// segment matches the text between two slashes. A path that ends with a slash has an empty last
// segment, so {$} is the literal without a text.
type segment struct {
	kind segmentKind
	name string // of a wildcard
	text string // a literal, or the suffix of a wildcard; decoded
}

type segmentKind uint8

const (
	literal   segmentKind = iota
	wildcard              // {name}: at least one character, and then the suffix
	remainder             // {name...}, or a trailing slash: this segment and all that follow
)

// wildcardForm matches the name of a wildcard, its dots, and its suffix.
var wildcardForm = regexp.MustCompile(`^\{([\pL_][\pL\p{Nd}_-]*)(\.\.\.)?}([^{}]*)$`)

func parsePattern(text string) (p pattern, _ error) {
	switch fields := strings.Fields(text); {
	case len(fields) == 1 && fields[0][0] == '/':
		p.path = fields[0]
	case len(fields) == 2 && fields[1][0] == '/' && isMethod(fields[0]):
		p.method, p.path = fields[0], fields[1]
	default:
		return p, fmt.Errorf(`has the route %.70q; write a method in capitals and a path, such as `+
			`"GET /leads/{id}", without a host`, text)
	}
	if err := checkSyntax(p.path); err != nil {
		return p, err
	}
	parts := split(p.path)
	for i, part := range parts {
		s, err := parseSegment(part, i == len(parts)-1)
		if err != nil {
			return p, fmt.Errorf("has an invalid route: the segment %.70q %w", part, err)
		}
		if p.position(s.name) >= 0 {
			return p, fmt.Errorf("has an invalid route: two wildcards have the name %.70q; rename one",
				s.name)
		}
		p.segments = append(p.segments, s)
	}
	return p, nil
}

// checkSyntax finds the placeholders of other routers. They would match only their own text, and a
// more general route would get the requests.
func checkSyntax(path string) error {
	if strings.Contains(path, "/:") || strings.Contains(path, "*") || strings.Contains(path, "/<") {
		return errors.New("has a placeholder of another router; write {name} for a segment, and " +
			"{name...} for the rest")
	}
	if strings.Contains(path, "?") {
		return errors.New("has a query; routes match only the path")
	}
	return nil
}

func parseSegment(part string, isLast bool) (s segment, _ error) {
	switch {
	case isLast && part == "":
		return segment{kind: remainder}, nil
	case isLast && part == "{$}":
		return segment{kind: literal}, nil
	case part == "", part == ".", part == "..":
		return s, errors.New("can never match; remove it")
	}
	if strings.Contains(part, "{") {
		m := wildcardForm.FindStringSubmatch(part)
		if m == nil {
			return s, errors.New("is not a wildcard; write one {name} at the start of the segment, " +
				"as in {id}, or a route for each suffix, as in {id}.pdf; {name...} and {$} end a route")
		}
		s.kind, s.name, part = wildcard, m[1], m[3]
		if m[2] != "" {
			s.kind = remainder
		}
	}
	if s.kind == remainder && (!isLast || part != "") {
		return s, errors.New("matches the rest of the path; remove all that follows the wildcard")
	}
	text, err := url.PathUnescape(part)
	if err != nil {
		return s, errors.New("has an invalid encoding; write %25 for a percent sign")
	}
	s.text = text
	return s, nil
}

// split returns the segments of a path that begins with a slash.
func split(path string) []string { return strings.Split(path[1:], "/") }

// position returns the index of the wildcard with a name, or -1.
func (p *pattern) position(name string) int {
	if name == "" {
		return -1
	}
	return slices.IndexFunc(p.segments, func(s segment) bool { return s.name == name })
}

func (p *pattern) hasRemainder() bool { return p.segments[len(p.segments)-1].kind == remainder }

func (p *pattern) hasSuffix() bool {
	return slices.ContainsFunc(p.segments, func(s segment) bool {
		return s.kind == wildcard && s.text != ""
	})
}

func (p *pattern) isLiteral() bool {
	return !slices.ContainsFunc(p.segments, func(s segment) bool { return s.kind != literal })
}

// fits reports whether the pattern takes a method, and a path with this number of segments.
func (p *pattern) fits(method string, segments int) bool {
	isHead := p.method == http.MethodGet && method == http.MethodHead
	if p.method != "" && p.method != method && !isHead {
		return false
	}
	return segments == len(p.segments) || (segments > len(p.segments) && p.hasRemainder())
}

func (p *pattern) matches(method string, parts []string) bool {
	if !p.fits(method, len(parts)) {
		return false
	}
	for i, s := range p.segments {
		if !s.matches(parts[i]) {
			return false
		}
	}
	return true
}

// covers reports whether p matches each request that q matches.
func (p *pattern) covers(q *pattern) bool {
	if !p.fits(q.method, len(q.segments)) {
		return false
	}
	for i, s := range p.segments {
		if !s.covers(q.segments[i]) {
			return false
		}
	}
	return true
}

func (s segment) matches(part string) bool {
	switch s.kind {
	case literal:
		return part == s.text
	case wildcard:
		return len(part) > len(s.text) && strings.HasSuffix(part, s.text)
	}
	return true
}

func (s segment) covers(other segment) bool {
	switch {
	case other.kind == literal:
		return s.matches(other.text)
	case s.kind == wildcard && other.kind == wildcard:
		return strings.HasSuffix(other.text, s.text)
	}
	return s.kind == remainder
}

// loosened returns the pattern in lower case, and without a trailing slash.
func (p *pattern) loosened() *pattern {
	segments := slices.Clone(p.segments)
	if last := len(segments) - 1; last > 0 && segments[last] == (segment{kind: literal}) {
		segments = segments[:last]
	}
	for i := range segments {
		segments[i].text = fold(segments[i].text)
	}
	return &pattern{method: p.method, segments: segments}
}

// anyText is a value of a wildcard that no literal matches. Paths have no control characters.
const anyText = "\x00"

// plainPath returns the decoded path that has [anyText] in each wildcard.
func (p *pattern) plainPath() string {
	var path strings.Builder
	for _, s := range p.segments {
		path.WriteByte('/')
		if s.kind != literal {
			path.WriteString(anyText)
		}
		path.WriteString(s.text)
	}
	return path.String()
}
