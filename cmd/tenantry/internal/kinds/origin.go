package kinds

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/usertext"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// originSpec says how a kind is read over HTTP.
type originSpec struct {
	One      string    `yaml:"one" doc:"path of an item, with {tenant} and {key}; without it, a node searches the list"`
	List     string    `yaml:"list" doc:"path of the list of all items, with {tenant}"`
	Snapshot bool      `yaml:"snapshot" doc:"the pages of a list are one consistent view"`
	Document string    `yaml:"document" doc:"document in the response about an item, an expression over body; default: the whole body" json:",omitzero"`
	Items    string    `yaml:"items" doc:"list of documents in a page, over body; default: the whole body" json:",omitzero"`
	Next     valueSpec `yaml:"next" doc:"URL of the next page, or {parameter: expression} for its query, over body, page, and count; default: the Link header" json:",omitzero"`
	Absent   Absent    `yaml:"absent" doc:"responses that mean that an item does not exist; default: origin.absent of the node" json:",omitzero"`
	Headers  Headers   `yaml:"headers" doc:"headers of requests about the kind, beside origin.headers of the node" json:",omitzero"`

	CursorHasFilters bool   `yaml:"cursor_has_filters" doc:"the cursor in a link to the next page holds the query of the list, so a node does not add it" json:",omitzero"`
	Error            string `yaml:"error" doc:"whether a response with status 200 reports an error, over body; default: fields such as errors" json:",omitzero"`
	Whole            bool   `yaml:"whole" doc:"each item is whole, even if its response seems to name a next page" json:",omitzero"`
}

// Absent says which responses of the origin mean that an item does not exist.
type Absent struct {
	Status []int  `yaml:"status" min:"200" max:"499" doc:"statuses that mean that an item does not exist; 200 stands for a document that is null or empty"`
	Body   string `yaml:"body" oneof:"json|any" doc:"json: such a response must have a JSON body, so that a proxy's error page does not count; any: the body does not matter"`
}

// Check reports statuses that cannot mean absence.
func (a *Absent) Check(r *strictyaml.Report, key string) {
	for i, status := range a.Status {
		at := strictyaml.Index(key+".status", i)
		switch {
		case r.HasProblem(at):
		case status > 200 && status < 400 && status != 204,
			slices.Contains([]int{401, 403, 407, 408, 429}, status):
			r.Add(at, "%d does not mean that an item does not exist; write 200, 204, 404, 410, or another "+
				"4xx", status)
		case slices.Contains(a.Status[:i], status):
			r.Add(at, "%d is a duplicate; remove it", status)
		}
	}
}

// Header is the value of an HTTP header: a text, or {file: PATH}. Every form of printing masks it.
type Header struct{ text, file string }

var (
	_ strictyaml.NodeDecoder = (*Header)(nil)
	_ yaml.Marshaler         = Header{}
)

// DecodeNode implements [strictyaml.NodeDecoder].
func (h *Header) DecodeNode(r *strictyaml.Report, n *yaml.Node, key string) {
	if n.Kind == yaml.ScalarNode {
		h.text = r.Text(n, key)
		return
	}
	for name, node := range r.Members(n, key) {
		if name == "file" {
			h.file = r.Text(node, key)
		}
	}
	if h.file == "" && !r.HasProblem(key) {
		r.Add(key, `has no file; write the value, or {file: PATH}; "{tenant}" needs its quotes`)
	}
}

// MarshalYAML implements [yaml.Marshaler].
func (h Header) MarshalYAML() (any, error) {
	if h.file != "" {
		return map[string]string{"file": h.file}, nil
	}
	return h.String(), nil
}

// String implements [fmt.Stringer].
func (h Header) String() string { return "******" }

// GoString implements [fmt.GoStringer].
func (h Header) GoString() string { return h.String() }

// Value returns the text. It reads the file, if there is one, and removes a byte order mark and the
// final line end.
func (h Header) Value() (string, error) {
	text := h.text
	if h.file != "" {
		info, err := os.Stat(h.file)
		if err == nil && !info.Mode().IsRegular() {
			err = fmt.Errorf("%s is not a regular file", h.file)
		}
		if err != nil {
			return "", err
		}
		data, err := os.ReadFile(h.file)
		if err != nil {
			return "", err
		}
		text = usertext.Line(string(usertext.UTF8(data)))
	}
	visible := func(c rune) bool { return c >= ' ' && c != 0x7f || c == '\t' }
	if text == "" || len(text) > maxHeader || strings.TrimSpace(text) != text ||
		strings.ContainsFunc(text, func(c rune) bool { return !visible(c) }) {
		return "", errHeader
	}
	return text, nil
}

// maxHeader is the maximum length of a header's value in bytes.
const maxHeader = 8 << 10

// errHeader does not quote the value, which may be a secret.
var errHeader = errors.New("the value is empty, too long, or has line ends or outer spaces; " +
	"write one line of text")

// Headers are the headers of requests to the origin, by name.
type Headers map[string]Header

// Resolve makes relative paths of files count from a folder.
func (all Headers) Resolve(folder string) {
	for name, h := range all {
		if h.file != "" && !filepath.IsAbs(h.file) {
			h.file = filepath.Join(folder, h.file)
			all[name] = h
		}
	}
}

// Files returns the names of all files with values.
func (all Headers) Files() []string {
	var files []string
	for _, h := range all {
		if h.file != "" {
			files = append(files, h.file)
		}
	}
	return files
}

// OmitFiles removes the headers whose values are in files.
func (all Headers) OmitFiles() {
	maps.DeleteFunc(all, func(_ string, h Header) bool { return h.file != "" })
}

// NameTenant reports whether a value has {tenant}, which a node fills in.
func (all Headers) NameTenant() bool {
	for _, h := range all {
		if strings.Contains(h.text, tenantPlaceholder) {
			return true
		}
	}
	return false
}

const tenantPlaceholder = "{tenant}"

// placeholder finds text that is meant to be filled in.
var placeholder = regexp.MustCompile(`(?i)[${]?\{ *(tenant|key)[\w-]* *\}`)

// Warnings names the values with another placeholder than {tenant}. An origin with a default tenant
// may answer them with the data of that tenant.
func (all Headers) Warnings() (warnings []string) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, found := range placeholder.FindAllString(all[name].text, -1) {
			if found != tenantPlaceholder {
				warnings = append(warnings, fmt.Sprintf("origin.headers.%s has %.40s, but a node fills in "+
					"only %s; write that", name, found, tenantPlaceholder))
			}
		}
	}
	return warnings
}

// Check reports invalid names and values, and files that cannot be read.
func (all Headers) Check(r *strictyaml.Report, key string) {
	names := make(map[string]string) // in lower case → as written
	for _, name := range slices.Sorted(maps.Keys(all)) {
		at, lower := key+"."+name, strings.ToLower(name)
		other := names[lower]
		names[lower] = name
		switch _, err := all[name].Value(); {
		case r.HasProblem(at):
		case !isHeaderName(name):
			r.Add(at, "%.40q is not the name of a header; write letters, digits, and hyphens", name)
		case other != "":
			r.Add(at, "is the same header as %s; remove one of them", other)
		case lower == "x-tenant-id":
			r.Add(at, "a node sends the tenant in this header by itself; remove it")
		case isReserved(name):
			r.Add(at, "every request needs its own %s; remove it", name)
		case err != nil:
			r.Add(at, "%v", err)
		}
	}
}

func isHeaderName(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(c rune) bool {
		return !(c|0x20 >= 'a' && c|0x20 <= 'z' || c >= '0' && c <= '9' || c == '-' || c == '_')
	})
}

// isReserved reports whether a node sets the header itself, or the connection does.
func isReserved(name string) bool {
	name = strings.ToLower(name)
	return strings.HasPrefix(name, "if-") || slices.Contains([]string{
		"accept-encoding", "connection", "content-length", "host", "keep-alive", "proxy-connection",
		"range", "te", "traceparent", "trailer", "transfer-encoding", "upgrade",
	}, name)
}

// responseEnvelope finds documents in the responses of the origin. It implements [origin.Envelope].
type responseEnvelope struct {
	document, items *expression // nil: the whole body
	next            *value      // nil: there is none in the body
	isWhole         bool        // next is null: the list has one page, whatever its body says
	about           subject
}

var _ origin.Envelope = (*responseEnvelope)(nil)

// Item implements [origin.Envelope].
func (e *responseEnvelope) Item(body []byte) ([]byte, error) {
	return e.find("origin.document", e.document, body)
}

// Page implements [origin.Envelope].
func (e *responseEnvelope) Page(body []byte) ([]byte, error) {
	return e.find("origin.items", e.items, body)
}

func (e *responseEnvelope) find(key string, from *expression, body []byte) ([]byte, error) {
	if from == nil {
		return body, nil
	}
	raw, err := from.raw(newBody(body, e.about, 0, 0))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return raw, nil
}

// Next implements [origin.Envelope]. A value that is null, empty, or missing ends the list. Any
// other failure is an error: a list that only seems to be complete would hide items.
func (e *responseEnvelope) Next(body []byte, page, count int) (link string,
	query map[string]string, err error) {
	if e.next == nil {
		_, err := checkOnlyPage(body)
		return "", nil, wrapNext(err)
	}
	m := newBody(body, e.about, page, count)
	if e.next.single != nil {
		link, err = e.next.single.optionalText(m)
		return link, nil, wrapNext(err)
	}
	query = map[string]string{}
	for _, parameter := range e.next.members {
		text, err := parameter.from.optionalText(m)
		if err != nil || text == "" {
			return "", nil, wrapNext(err)
		}
		query[parameter.name] = text
	}
	return "", query, nil
}

// nextMembers returns the members in which lists of common stacks name their next page.
func nextMembers() []string {
	return []string{
		"next", "links next", "_links next", "@odata.nextLink", "nextLink", "nextPageToken",
		"next_page_token", "nextCursor", "next_cursor", "has_more",
	}
}

// checkOnlyPage fails if a list without origin.next has more pages, according to its body. It
// reports whether the body says that there are none.
func checkOnlyPage(body []byte) (isLast bool, err error) {
	for _, name := range nextMembers() {
		value, err := lookup(body, strings.Fields(name))
		if err != nil {
			continue
		}
		if !slices.Contains([]string{"null", "false", `""`, "{}"}, string(value)) {
			return false, fmt.Errorf("is missing, but the list has more pages: %s is %.80s",
				strings.ReplaceAll(name, " ", "."), value)
		}
		isLast = true
	}
	return isLast, nil
}

// extent implements [origin.Kind.Extent].
func (e *responseEnvelope) extent(body []byte, count int) (total int, ends bool) {
	if e.isWhole {
		return 0, true
	}
	for _, name := range []string{
		"total", "count", "total_count", "totalCount", "@odata.count", "meta total", "totalElements",
		"page totalElements",
	} {
		value, _ := lookup(body, strings.Fields(name))
		if n, err := strconv.Atoi(string(value)); err == nil {
			total = max(total, n)
			ends = ends || (n == count && name != "count") // that may count only the page
		}
	}
	isLast, _ := checkOnlyPage(body)
	return total, ends || isLast || e.findsNext(body, count)
}

// hidesNext reports whether a page may name its successor in a member that the kind does not know.
// Where that doubt only costs a request, each envelope is suspect. But a kind with only a list
// fails for each unknown key, so it trusts an envelope that holds nothing else.
func (k *Kind) hidesNext(body []byte, count int) bool {
	if k.response.items == nil || k.response.next != nil {
		return false
	}
	lists := min(count, 1) // an empty list is blank
	return !k.cache.ListOnly || countContents(body) > lists
}

// countContents returns the number of arrays and scalars in nested objects. It leaves out blank
// ones, and the members that only describe the response.
func countContents(value []byte) (n int) {
	if isBlank(value) {
		return 0
	}
	if value[0] != '{' {
		return 1
	}
	for quoted, member := range rawjson.Members(value) {
		switch plainName(quoted) {
		case "success", "ok", "status", "code", "message", "object", "count", "timestamp", "requestid":
		default:
			n += countContents(member)
		}
	}
	return n
}

// findsNext reports whether origin.next has a result for a first page, even an empty one. A missing
// member ends a list too, but it may be misspelled.
func (e *responseEnvelope) findsNext(body []byte, count int) bool {
	if e.next == nil {
		return false
	}
	_, err := e.next.json(newBody(body, e.about, 1, count))
	return err == nil
}

func wrapNext(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("origin.next: %w", err)
}

// raw returns the value as JSON text. It does not copy a member that the expression only names.
func (e *expression) raw(m *input) ([]byte, error) {
	if e.program == nil {
		return e.member(m)
	}
	var b bytes.Buffer
	err := e.json(&b, m)
	return b.Bytes(), err
}

// optionalText is text, but returns "" for null and for a missing member. Some programs write an
// empty list for an object without members.
func (e *expression) optionalText(m *input) (string, error) {
	raw, err := e.raw(m)
	switch {
	case errors.Is(err, errMissing), errors.Is(err, errNoMembers):
		return "", nil
	case err != nil || string(raw) == "null":
		return "", err
	}
	return textOf(raw)
}
