package origin

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// errName means that a tenant, key, or query is invalid: it violates the contract, or would change
// on its way to the origin. It is the caller's mistake, and nothing was sent.
var errName = errors.New("invalid tenant, key, or query")

// The contract's limits, in bytes.
const (
	maxTenant = 64
	maxKey    = 512
)

// isTenantRune reports whether a tenant may contain the character.
func isTenantRune(r rune) bool {
	return r <= unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r)) ||
		strings.ContainsRune("._-", r)
}

func checkTenant(tenant string) error {
	invalid := func(r rune) bool { return !isTenantRune(r) }
	if tenant == "" || tenant == "." || tenant == ".." || len(tenant) > maxTenant ||
		strings.ContainsFunc(tenant, invalid) {
		return fmt.Errorf("%w: tenant %.80q", errName, tenant)
	}
	return nil
}

// checkKey also rejects "." and "..". Percent-encoding does not protect dots: servers and proxies
// would resolve them to another path.
func checkKey(key string) error {
	if key == "" || key == "." || key == ".." || len(key) > maxKey ||
		!utf8.ValidString(key) || strings.ContainsFunc(key, unicode.IsControl) {
		return fmt.Errorf("%w: key %.80q", errName, key)
	}
	return nil
}

// Placeholders of path templates.
const (
	tenantPlaceholder = "{tenant}"
	keyPlaceholder    = "{key}"
)

// template is a parsed path template. Its literal parts are escaped.
type template struct {
	path, query string
	// fixed is the length of the path before the first segment with a placeholder.
	fixed int
	// quotesKey says that the key stands between apostrophes, as in OData's Users('{key}').
	quotesKey bool
}

// CheckPath returns the mistake in a path template, or nil. The template of an item must contain
// {key} once. The template of a list must not.
//
// A segment of the path, and a value of the query, may join placeholders with other text, such as
// "{key}.json", "{tenant}:{key}", or "?id={key}". The path may end in a slash.
func CheckPath(text string, item bool) error {
	_, err := parseTemplate(text, item)
	return err
}

func parseTemplate(text string, item bool) (template, error) {
	path, query, _ := strings.Cut(text, "?")
	t := template{path: escapeNonASCII(path), query: escapeNonASCII(query)}
	keys := strings.Count(text, keyPlaceholder)
	switch {
	case !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//"):
		return t, fmt.Errorf("%.80q is not a path; begin with a single /", text)
	case strings.ContainsAny(withoutPlaceholders(text), "{}"):
		return t, fmt.Errorf("%.80q has an unknown placeholder; use {tenant} and {key}", text)
	case item && keys != 1:
		return t, fmt.Errorf("%.80q must contain {key} exactly once", text)
	case !item && keys > 0:
		return t, fmt.Errorf("%.80q must not contain {key}, because it is the path of a list", text)
	case strings.Count(text, tenantPlaceholder) > 1:
		return t, fmt.Errorf("%.80q contains {tenant} more than once", text)
	case !isUnambiguous(text):
		return t, fmt.Errorf("%.80q does not separate {tenant} from {key}, so different items could "+
			"have one path; write a character between them that no tenant contains, such as : or /", text)
	case !isSafeQuery(t.query):
		return t, fmt.Errorf("%.80q has an invalid query; write pairs such as ?id={key}&full=1", text)
	case !isSafePath(t.path):
		return t, fmt.Errorf("%.80q has dot segments, empty segments, spaces, or bad escapes; "+
			"write plain segments", text)
	}
	if i := strings.IndexByte(t.path, '{'); i >= 0 {
		t.fixed = strings.LastIndexByte(t.path[:i], '/')
	}
	before, _, _ := strings.Cut(text, keyPlaceholder)
	t.quotesKey = (strings.Count(before, "'")+strings.Count(before, "%27"))%2 == 1
	return t, nil
}

func withoutPlaceholders(text string) string {
	return strings.NewReplacer(tenantPlaceholder, "", keyPlaceholder, "").Replace(text)
}

// escapeNonASCII escapes the characters that a URL cannot contain as they are.
func escapeNonASCII(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		if c < utf8.RuneSelf {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}

// isUnambiguous reports whether the text between two placeholders has a character that no tenant
// contains. Otherwise, "a-b" and "c" would have the same path as "a" and "b-c".
func isUnambiguous(text string) bool {
	i, j := strings.Index(text, tenantPlaceholder), strings.Index(text, keyPlaceholder)
	if i < 0 || j < 0 {
		return true
	}
	between := text[min(i+len(tenantPlaceholder), j+len(keyPlaceholder)):max(i, j)]
	plain, err := url.PathUnescape(between)
	return err == nil && strings.ContainsFunc(plain, func(r rune) bool { return !isTenantRune(r) })
}

// isSafePath reports whether a server receives every segment as it is written, and as one segment.
// Only the last segment may be empty.
func isSafePath(path string) bool {
	segments := strings.Split(path[1:], "/")
	for i, s := range segments {
		if s == tenantPlaceholder || s == keyPlaceholder || s == "" && i > 0 && i == len(segments)-1 {
			continue
		}
		literal := withoutPlaceholders(s)
		plain, err := url.PathUnescape(literal)
		if err != nil || strings.Trim(plain, ".") == "" || strings.ContainsAny(literal, `\;`) ||
			strings.ContainsFunc(plain, func(r rune) bool {
				return r == '/' || r == utf8.RuneError || unicode.IsControl(r) || unicode.IsSpace(r)
			}) || (&url.URL{Path: plain, RawPath: literal}).EscapedPath() != literal {
			return false
		}
	}
	return true
}

// isSafeQuery reports whether a query consists of names with values. Names have no placeholders.
func isSafeQuery(query string) bool {
	for pair := range strings.SplitSeq(query, "&") {
		name, _, _ := strings.Cut(pair, "=")
		if strings.Contains(name, "{") {
			return false
		}
	}
	_, err := url.ParseQuery(withoutPlaceholders(query))
	return err == nil && checkQuery(query) == nil
}

// target is a URL at the origin.
type target struct {
	url *url.URL
	// item is the end of the path that names the tenant and the key.
	item string
	// query means that the query names them, too.
	query bool
}

// expand fills in the template. A passthrough has several segments in place of the key.
func (t template) expand(base *url.URL, tenant string, key ...string) (target, error) {
	if t.quotesKey {
		var err error
		if key, err = doubleApostrophes(key); err != nil {
			return target{}, err
		}
	}
	escaped := make([]string, len(key))
	for i, k := range key {
		escaped[i] = url.PathEscape(k)
	}
	path := strings.Replace(t.path, tenantPlaceholder, url.PathEscape(tenant), 1)
	path = strings.Replace(path, keyPlaceholder, strings.Join(escaped, "/"), 1)
	u := *base
	u.RawPath = strings.TrimRight(base.EscapedPath(), "/") + path
	u.RawQuery = t.query
	inQuery := strings.Contains(t.query, "{")
	if inQuery {
		u.RawQuery = strings.Replace(t.query, tenantPlaceholder, queryEscape(tenant), 1)
		u.RawQuery = strings.Replace(u.RawQuery, keyPlaceholder, queryEscape(strings.Join(key, "/")), 1)
	}
	var err error
	u.Path, err = url.PathUnescape(u.RawPath)
	if err == nil && u.EscapedPath() != u.RawPath {
		err = fmt.Errorf("%w: path %q would change on its way", errName, u.RawPath)
	}
	return target{url: &u, item: path[t.fixed:], query: inQuery}, err
}

// doubleApostrophes keeps a key within its quotes. Percent-encoding does not, because servers
// decode before they parse: the key "x' or id eq 'ann" would read Ann.
func doubleApostrophes(key []string) ([]string, error) {
	doubled := make([]string, len(key))
	for i, k := range key {
		if strings.Contains(k, `\'`) { // where a backslash escapes, the second one would end the quotes
			return nil, fmt.Errorf("%w: key %.80q cannot stand between apostrophes; write the kind's "+
				"path without them, as in Users/{key}", errName, k)
		}
		doubled[i] = strings.ReplaceAll(k, "'", "''")
	}
	return doubled, nil
}

// queryEscape writes a space as %20, which every server understands.
func queryEscape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }

// isItem reports whether a URL names the same tenant and key. It may have another prefix, and one
// slash more or less at the end. Servers and proxies that clean paths redirect /roles/..%2Fx to /x,
// which is another document.
func (t target) isItem(u *url.URL) bool {
	want, got := segments(t.item), segments(u.EscapedPath())
	return len(got) >= len(want) && slices.Equal(want, got[len(got)-len(want):]) &&
		(!t.query || u.RawQuery == t.url.RawQuery)
}

// segments returns the segments of an escaped path, without their escapes.
func segments(path string) []string {
	all := strings.Split(strings.TrimSuffix(strings.TrimPrefix(path, "/"), "/"), "/")
	for i, s := range all {
		plain, err := url.PathUnescape(s)
		all[i] = plain
		if err != nil {
			return nil
		}
	}
	return all
}

// isSameHost compares host and port. Behind a proxy that ends TLS, a server may write its own URLs
// with the wrong scheme, and the ports then differ, too.
func isSameHost(a, b *url.URL) bool {
	isHTTP := b.Scheme == "http" || b.Scheme == "https"
	return isHTTP && b.User == nil && strings.EqualFold(a.Hostname(), b.Hostname()) &&
		(a.Scheme != b.Scheme || port(a) == port(b))
}

func port(u *url.URL) string {
	return cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
}
