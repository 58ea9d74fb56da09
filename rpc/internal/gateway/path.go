package gateway

import (
	"net/url"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// refusal says why a request may not pass, whoever sends it. It has the form of a decision's
// reason, and never quotes the request.
type refusal string

const (
	noRoute       refusal = "no_route: no route of gateway.routes matches the method and the path"
	otherRoute    refusal = "path_refused: a tolerant application may select another route"
	twoRoutes     refusal = "path_refused: two routes match it, and neither is more specific"
	badMethod     refusal = "method_refused: a method has only capital letters"
	otherMethod   refusal = "method_refused: the request overrides its method"
	notAPath      refusal = "path_refused: it must begin with a slash, and have at most 8 KiB"
	badEncoding   refusal = "path_refused: it has an invalid or a double encoding"
	badCharacter  refusal = "path_refused: it has a backslash, a semicolon, # or a control character"
	encodedSyntax refusal = "path_refused: it has an encoded slash, backslash, or dot"
	badSegment    refusal = "path_refused: it has an empty segment or a dot segment"
)

// maxPathBytes is the longest request line that nginx accepts by default.
const maxPathBytes = 8 << 10

var (
	encodedSlash     = regexp.MustCompile(`(?i)%2f`)
	encodedSeparator = regexp.MustCompile(`(?i)%(5c|2e)`)
	// encodedLetter matches the characters that need no encoding.
	encodedLetter = regexp.MustCompile(`(?i)%(2d|3\d|[46][1-9a-f]|[57][\da]|5f|7e)`)
	anyEscape     = regexp.MustCompile(`(?i)%([0-9a-f]{2}|u[0-9a-f]{4})`)
)

// innerSlash stands for an encoded slash in a decoded path, which has no other control character.
const innerSlash = "\x1f"

// decodePath decodes a path if all applications split it into the same segments, apart from encoded
// slashes. Each of those becomes an [innerSlash].
func decodePath(raw string) (path string, _ refusal) {
	if !strings.HasPrefix(raw, "/") || len(raw) > maxPathBytes {
		return "", notAPath
	}
	path, err := url.PathUnescape(raw)
	isEncoded := path != raw
	switch {
	case err != nil, !utf8.ValidString(path):
		return "", badEncoding
	case isEncoded && encodedSeparator.MatchString(raw):
		return "", encodedSyntax
	case isEncoded && anyEscape.MatchString(path):
		return "", badEncoding
	case strings.Contains(raw, "#"), strings.ContainsAny(path, `\;`),
		strings.ContainsFunc(path, unicode.IsControl):
		return "", badCharacter
	case hasOddSegment(path):
		return "", badSegment
	case isEncoded:
		path, _ = url.PathUnescape(encodedSlash.ReplaceAllLiteralString(raw, innerSlash)) // checked above
	}
	return path, ""
}

// hasOddSegment reports whether cleaning would change a path. Windows ignores spaces at the end of
// a segment.
func hasOddSegment(path string) bool {
	if strings.Contains(path, "//") {
		return true
	}
	for segment := range strings.SplitSeq(path, "/") {
		if s := strings.TrimRight(segment, " "); s == "." || s == ".." {
			return true
		}
	}
	return false
}

// fold removes the letter case. The detour covers letters such as ſ, whose capital is S.
func fold(s string) string { return strings.ToLower(strings.ToUpper(s)) }

// looseReadings returns the paths that a tolerant application may see in a decoded one. Express
// ignores case and a trailing slash, and Rails a suffix.
func looseReadings(path string) []string {
	path = fold(path)
	all := append(make([]string, 0, 4), path)
	trimmed := strings.TrimRight(path, "/ ")
	if trimmed != path {
		all = append(all, rootIfEmpty(trimmed))
	}
	last := strings.LastIndexByte(trimmed, '/') + 1
	if first := strings.IndexByte(trimmed[last:], '.'); first >= 0 {
		for _, dot := range []int{last + first, strings.LastIndexByte(trimmed, '.')} {
			all = append(all, rootIfEmpty(strings.TrimRight(trimmed[:dot], "/.")))
		}
	}
	return all
}

func rootIfEmpty(path string) string {
	if path == "" {
		return "/"
	}
	return path
}

// isMethod is stricter than HTTP, because some applications read "get" as GET.
func isMethod(s string) bool {
	isOdd := func(c rune) bool { return (c < 'A' || c > 'Z') && c != '-' }
	return s != "" && !strings.ContainsFunc(s, isOdd)
}

// overridesMethod reports whether a query has the parameter _method. PHP also reads a dot and a
// space as the underscore.
func overridesMethod(query string) bool {
	isSeparator := func(c rune) bool { return c == '&' || c == ';' }
	for parameter := range strings.FieldsFuncSeq(query, isSeparator) {
		name, _, _ := strings.Cut(parameter, "=")
		if decoded, err := url.QueryUnescape(name); err == nil {
			name = decoded
		}
		name, _, _ = strings.Cut(strings.TrimPrefix(name, "["), "[")
		bare := strings.TrimLeft(name, "_. ")
		if bare != name && strings.EqualFold(strings.TrimSuffix(bare, "]"), "method") {
			return true
		}
	}
	return false
}
