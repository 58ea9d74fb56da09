package node_test

import (
	"bytes"
	"cmp"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber/redistest"
)

// shape is a response of an origin, as an item and as a list with one item.
type shape struct {
	name string
	// one and list are settings of the kind's origin that the item and the list need.
	one, list string
	document  string // how to read a document; default: defaultDocument
	key       string // default: op
	status    int    // default: 200
	header    string // lines such as "Content-Type: text/html"
	body      string // of the item; default: defaultBody
	page      string // body of the list; default: an array with the item
	next      string // body of the second page
	// wantOne and wantList are what a client gets: ok, 404, or the reason of a 503. A list that is ok
	// answers for every key.
	wantOne, wantList string
	lacksNext         bool // the list has more pages, and its kind has no next
}

const (
	ok              = "ok"
	partial         = "partial" // a list that answers only for its own keys
	absent          = "404"
	defaultBody     = `{"id":"op","cost":2.50,"version":7}`
	defaultDocument = "{key: doc.id, version: doc.version, value: {cost: decimal(doc.cost)}}"
	secondBody      = `{"id":"op2","cost":2.50,"version":7}`
)

// group is a section of docs/formats.md.
type group struct {
	name   string
	shapes []shape
}

func shapes() []group {
	return []group{
		{"Numbers and keys", numberShapes()}, {"Text", textShapes()}, {"Envelopes", envelopeShapes()},
		{"Pages", pageShapes()}, {"Missing items", absenceShapes()}, {"HTTP", httpShapes()},
	}
}

func numberShapes() []shape {
	const wrong = "malformed"
	return []shape{
		{name: "a JSON object", wantOne: ok, wantList: ok},
		{name: "numbers as strings (node-postgres, .NET, protobuf JSON)",
			body: `{"id":"op","cost":"2.50","version":"7"}`, wantOne: ok, wantList: ok},
		{name: "a version as 7.0 (Python, Lua)", body: `{"id":"op","cost":2.50,"version":7.0}`,
			wantOne: ok, wantList: ok},
		{name: "a version above 2⁶⁴", body: `{"id":"op","cost":2.50,"version":18446744073709551616}`,
			wantOne: wrong, wantList: wrong},
		{name: "a version that is a date or a binary string",
			body: `{"id":"op","cost":2.50,"version":"AAAAAAAAB9E="}`, wantOne: ok, wantList: ok},
		{name: "a number as the key (Django, Rails)", key: "7", body: `{"id":7,"cost":2.50}`, wantOne: ok,
			wantList: ok},
		{name: "a key above 2⁶⁴", key: "18446744073709551616",
			body: `{"id":18446744073709551616,"cost":2.50}`, wantOne: ok, wantList: ok},
		{name: "other names, such as `Id` (.NET): `document` names them",
			document: "{key: doc.Id, value: {cost: decimal(doc.Cost)}}",
			body:     `{"Id":"op","Cost":2.50}`, wantOne: ok, wantList: ok},
		{name: "the document of another item", body: `{"id":"x","cost":2.50}`, wantOne: "mismatch",
			wantList: absent},
		{name: "the key in another case (GUIDs)", body: `{"id":"OP","cost":2.50}`, wantOne: "mismatch",
			wantList: absent},
		{name: "a document without its key", body: `{"cost":2.50}`, wantOne: ok, wantList: wrong},
		{name: "a document without its key, with `valid: has(doc.id)`", body: `{"cost":2.50}`,
			document: "{key: doc.id, valid: has(doc.id), value: {cost: decimal(doc.cost)}}",
			wantOne:  wrong, wantList: wrong},
		{name: "a decimal comma or a currency", body: `{"id":"op","cost":"2,50 €"}`, wantOne: wrong,
			wantList: wrong},
		{name: "`NaN` (Python)", body: `{"id":"op","cost":NaN}`, wantOne: wrong, wantList: wrong},
		{name: "null for a number", body: `{"id":"op","cost":null}`, wantOne: wrong, wantList: wrong},
		{name: "an object without the field", body: `{}`, wantOne: wrong, wantList: wrong},
	}
}

func textShapes() []shape {
	const wrong = "malformed"
	return []shape{
		{name: "a byte order mark (.NET, PHP)", body: "\ufeff" + defaultBody,
			page: "\ufeff[" + defaultBody + "]", wantOne: ok, wantList: ok},
		{name: "space and line ends around the JSON", body: "\r\n " + defaultBody + "\n\n", wantOne: ok,
			wantList: ok},
		{name: "a field twice: the last one counts", body: `{"id":"op","cost":1,"cost":2.50}`,
			wantOne: ok, wantList: ok},
		{name: "JSON as `text/html` (PHP)", header: "Content-Type: text/html; charset=UTF-8", wantOne: ok,
			wantList: ok},
		{name: "JSON without Content-Type", header: "Content-Type:", wantOne: ok, wantList: ok},
		{name: "Latin-1", header: "Content-Type: application/json; charset=ISO-8859-1",
			body: "{\"id\":\"op\",\"cost\":2.50,\"name\":\"caf\xe9\"}", wantOne: wrong, wantList: wrong},
		{name: "UTF-16", body: "\xff\xfe{\x00}\x00", wantOne: wrong, wantList: wrong},
		{name: "a prefix against XSSI, such as `)]}',` (Spring, Google)", body: ")]}',\n" + defaultBody,
			page: ")]}',\n[" + defaultBody + "]", wantOne: wrong, wantList: wrong},
		{name: "JSONP", body: "callback(" + defaultBody + ")", page: "callback([" + defaultBody + "])",
			wantOne: wrong, wantList: wrong},
		{name: "one document per line (NDJSON)", body: defaultBody + "\n" + secondBody,
			page: defaultBody + "\n" + secondBody, wantOne: wrong, wantList: wrong},
		{name: "XML", header: "Content-Type: text/xml", body: "<item/>", page: "<items/>",
			wantOne: wrong, wantList: wrong},
		{name: "a page for people, such as a login, with 200", header: "Content-Type: text/html",
			body: "<html>", page: "<html>", wantOne: wrong, wantList: wrong},
		{name: "incomplete JSON", body: defaultBody[:20], page: "[" + defaultBody, wantOne: wrong,
			wantList: wrong},
	}
}

func envelopeShapes() []shape {
	const wrong = "malformed"
	data := `{"data":` + defaultBody + `}`
	dataList := `{"data":[` + defaultBody + `]}`
	return []shape{
		{name: "`{\"data\": …}` (Laravel, many others)", body: data, page: dataList, wantOne: wrong,
			wantList: wrong},
		{name: "`{\"data\": …}` (Laravel, many others)", one: "document: body.data",
			list: "items: body.data", body: data, page: dataList, wantOne: ok, wantList: partial},
		{name: "an envelope that always has the whole list", list: "items: body.data, next: 'null'",
			page: dataList, wantOne: ok, wantList: ok},
		{name: "an envelope with its total", list: "items: body.data",
			page: `{"total":1,"data":[` + defaultBody + `]}`, wantOne: ok, wantList: ok},
		{name: "JSON:API", one: "document: body.data", list: "items: body.data",
			document: "{key: doc.id, value: {cost: decimal(doc.attributes.cost)}}",
			body:     `{"data":{"type":"x","id":"op","attributes":{"cost":"2.50"}}}`,
			page:     `{"data":[{"type":"x","id":"op","attributes":{"cost":"2.50"}}]}`,
			wantOne:  ok, wantList: partial},
		{name: "a list for one item (PostgREST)", one: "document: 'body[0]'",
			body: "[" + defaultBody + "]", page: "[" + defaultBody + "]", wantOne: ok, wantList: ok},
		{name: "`{\"code\": 0, \"data\": …}` with 200", one: "document: body.data",
			list: "items: body.data", body: `{"code":0,"data":` + defaultBody + `}`,
			page: `{"code":0,"data":[` + defaultBody + `]}`, wantOne: ok, wantList: partial},
		{name: "`{\"code\": 500, \"data\": null}` with 200", one: "document: body.data",
			list: "items: body.data", body: `{"code":500,"data":null}`, page: `{"code":500,"data":null}`,
			wantOne: wrong, wantList: wrong},
		{name: "HAL (Spring)", list: "items: 'has(body._embedded) ? body._embedded.costs : []'",
			page: `{"_embedded":{"costs":[` + defaultBody + `]},"_links":{"self":{"href":"/"}}}`,
			body: `{"id":"op","cost":2.50,"_links":{}}`, wantOne: ok, wantList: partial},
		{name: "OData", list: "items: body.value", page: `{"value":[` + defaultBody + `]}`, wantOne: ok,
			wantList: partial},
		{name: "Elasticsearch", one: "document: body._source",
			list:    "items: 'body.hits.hits.map(h, h._source)'",
			body:    `{"_id":"1","_source":` + defaultBody + `}`,
			page:    `{"hits":{"hits":[{"_id":"1","_source":` + defaultBody + `}]}}`,
			wantOne: ok, wantList: partial},
		{name: "edges and nodes (GraphQL)", one: "document: body.data.cost",
			list:    "items: 'body.data.costs.edges.map(e, e.node)'",
			body:    `{"data":{"cost":` + defaultBody + `}}`,
			page:    `{"data":{"costs":{"edges":[{"node":` + defaultBody + `}]}}}`,
			wantOne: ok, wantList: partial},
		{name: "null for an empty list (Go)", list: "items: body.items", page: `{"items":null}`,
			wantOne: ok, wantList: wrong},
		{name: "null for an empty list (Go)",
			list: "items: 'body.items == null ? [] : body.items', next: 'null'",
			page: `{"items":null}`, wantOne: ok, wantList: absent},
	}
}

func pageShapes() []shape {
	first := func(more string) string { return `{"items":[` + defaultBody + `],` + more + `}` }
	last := func(more string) string { return `{"items":[` + secondBody + `],` + more + `}` }
	items := func(next string) string { return "items: body.items, next: " + next }
	return []shape{
		{name: "a Link header (GitHub)", header: `Link: <{list}?page=2>; rel="next"`,
			next: "[" + secondBody + "]", wantOne: ok, wantList: ok},
		{name: "X-Next-Page without a Link header (GitLab)", header: "X-Next-Page: 2",
			next: "[" + secondBody + "]", wantOne: ok, wantList: ok},
		{name: "X-Total-Count above the number of documents (json-server)", header: "X-Total-Count: 2",
			wantOne: ok, wantList: partial},
		{name: "`Content-Range: 0-0/*` (PostgREST)", header: "Content-Range: 0-0/*", wantOne: ok,
			wantList: partial},
		{name: "`Content-Range: 0-0/*` (PostgREST)", header: "Content-Range: 0-0/*",
			list: "next: 'null'", wantOne: ok, wantList: ok},
		{name: "the URL of the next page (Django)", list: items("body.next"),
			page: first(`"next":"http://{host}{list}?page=2"`), next: last(`"next":null`), wantOne: ok,
			wantList: ok},
		{name: "that URL with https, behind a proxy that ends TLS", list: items("body.next"),
			page: first(`"next":"https://{host}{list}?page=2"`), next: last(`"next":null`), wantOne: ok,
			wantList: ok},
		{name: "that URL as `{\"href\": …}` (HAL)", list: items("body._links.next.href"),
			page: first(`"_links":{"next":{"href":"{list}?page=2"}}`), next: last(`"_links":{}`),
			wantOne: ok, wantList: ok},
		{name: "that URL as a template (older Spring)", list: items("body._links.next.href"),
			page: first(`"_links":{"next":{"href":"{list}?page=2{&sort}","templated":true}}`),
			next: last(`"_links":{}`), wantOne: ok, wantList: ok},
		{name: "a next page, but the kind has no `next`", list: "items: body.items",
			page: first(`"next":"{list}?page=2"`), wantOne: ok, wantList: "malformed"},
		{name: "a cursor under an unusual name, but the kind has no `next`", list: "items: body.items",
			page: first(`"continuation_token":"a"`), wantOne: ok, wantList: partial, lacksNext: true},
		{name: "a single page that omits its cursor", list: items("{token: body.continuation_token}"),
			page: first(`"size":1`), wantOne: ok, wantList: ok},
		{name: "a path per page", list: items("body.next"), page: first(`"next":"{list}/page/2"`),
			next: last(`"next":""`), wantOne: ok, wantList: ok},
		{name: "a cursor (gRPC, Slack)", list: items("{page_token: body.nextPageToken}"),
			page: first(`"nextPageToken":"a/+="`), next: last(`"nextPageToken":""`), wantOne: ok,
			wantList: ok},
		{name: "the last key as the cursor (Stripe)",
			list: items("{starting_after: 'body.has_more ? body.items[size(body.items) - 1].id : null'}"),
			page: first(`"has_more":true`), next: last(`"has_more":false`), wantOne: ok, wantList: ok},
		{name: "an offset and a total", list: items("{offset: 'count < body.total ? count : null'}"),
			page: first(`"total":2`), next: last(`"total":2`), wantOne: ok, wantList: ok},
		{name: "page numbers (Laravel, Rails)",
			list: items("{page: 'page < body.last_page ? page + 1 : null'}"), page: first(`"last_page":2`),
			next: last(`"last_page":2`), wantOne: ok, wantList: ok},
		{name: "page numbers from 0 (Spring)",
			list: items("{page: 'page < body.totalPages ? page : null'}"), page: first(`"totalPages":2`),
			next: last(`"totalPages":2`), wantOne: ok, wantList: ok},
		{name: "a next page on another host", list: items("body.next"),
			page: first(`"next":"http://127.0.0.2{list}?page=2"`), wantOne: ok, wantList: "redirect"},
		{name: "a next page on another host (Django behind a proxy): count the pages",
			list: items("{page: 'body.next == null ? null : page + 1'}"),
			page: first(`"next":"http://internal{list}?page=2"`), next: last(`"next":null`), wantOne: ok,
			wantList: ok},
		{name: "a total, but the kind has no `next`", list: "items: body.items", page: first(`"total":2`),
			wantOne: ok, wantList: partial, lacksNext: true},
		{name: "a next page of another list", list: items("body.next"),
			page: first(`"next":"/other?page=2"`), wantOne: ok, wantList: "redirect"},
		{name: "the same page again", list: items("body.next"), page: first(`"next":"{list}"`),
			wantOne: ok, wantList: "malformed"},
		{name: "an item on two pages", header: `Link: <{list}?page=2>; rel="next"`,
			next: "[" + defaultBody + "]", wantOne: ok, wantList: "malformed"},
	}
}

func absenceShapes() []shape {
	const anyBody = "absent: {body: any}"
	return []shape{
		{name: "404 with JSON", status: 404, body: `{"error":"not found"}`, wantOne: absent,
			wantList: "absent"},
		{name: "404 with problem+json (.NET, Spring)", status: 404,
			header: "Content-Type: application/problem+json", body: `{"status":404}`, wantOne: absent,
			wantList: "absent"},
		{name: "410 with JSON", status: 410, body: `{}`, wantOne: absent, wantList: "absent"},
		{name: "404 without a body (Express, ASP.NET)", status: 404, body: "-", wantOne: "status",
			wantList: "status"},
		{name: "404 without a body (Express, ASP.NET)", status: 404, body: "-", one: anyBody,
			list: anyBody, wantOne: absent, wantList: "absent"},
		{name: "404 with HTML (nginx, Rails, Tomcat)", status: 404, header: "Content-Type: text/html",
			body: "<html>", wantOne: "status", wantList: "status"},
		{name: "404 with HTML (nginx, Rails, Tomcat)", status: 404, header: "Content-Type: text/html",
			body: "<html>", one: anyBody, list: anyBody, wantOne: absent, wantList: "absent"},
		{name: "404 with a JSON object as `text/plain` (Go's `http.Error`)", status: 404,
			header: "Content-Type: text/plain; charset=utf-8", body: `{"error":"not found"}`,
			wantOne: absent, wantList: "absent"},
		{name: "404 with text (Go)", status: 404, header: "Content-Type: text/plain",
			body: "404 page not found", wantOne: "status", wantList: "status"},
		{name: "204 (ASP.NET)", status: 204, body: "-", wantOne: "status", wantList: "status"},
		{name: "204 (ASP.NET)", status: 204, body: "-", one: "absent: {status: [204, 404]}",
			list: "absent: {status: [204, 404]}", wantOne: absent, wantList: "absent"},
		{name: "200 with null, or without a body (Express, Spring)", body: "null", page: "null",
			wantOne: "malformed", wantList: "malformed"},
		{name: "200 with null, or without a body (Express, Spring)", body: "null", page: "null",
			one: "absent: {status: [200, 404]}", wantOne: absent, wantList: "malformed"},
		{name: "200 with an empty list for a missing item (PostgREST)", body: "[]",
			one:     "document: 'size(body) == 0 ? null : body[0]', absent: {status: [200, 404]}",
			wantOne: absent, wantList: ok, page: "[" + defaultBody + "]"},
		{name: "400 for a key that cannot exist", status: 400, body: `{}`, wantOne: "status",
			wantList: "status"},
		{name: "400 for a key that cannot exist", status: 400, body: `{}`,
			one: "absent: {status: [400, 404]}", list: "absent: {status: [400, 404]}", wantOne: absent,
			wantList: "absent"},
	}
}

func httpShapes() []shape {
	encoded := func(name, encoding string, encode func(string) string, want string) shape {
		return shape{
			name: name, header: "Content-Encoding: " + encoding, body: encode(defaultBody),
			page: encode("[" + defaultBody + "]"), wantOne: want, wantList: want,
		}
	}
	same := func(s string) string { return s }
	bomb := func(string) string { return packed(gzipWriter)(strings.Repeat(" ", 9<<20)) }
	all := []shape{
		encoded("gzip, although nobody asked for it", "gzip", packed(gzipWriter), ok),
		encoded("deflate", "deflate", packed(zlibWriter), ok),
		encoded("deflate without its header (old IIS)", "deflate", packed(flateWriter), ok),
		encoded("br or zstd, although nobody asked for it", "br", same, "malformed"),
		encoded("a small gzip with more than `origin.max_bytes`", "gzip", bomb, "oversized"),
		{name: "203 (a proxy changed the response)", status: 203, wantOne: ok, wantList: ok},
		{name: "a redirect that adds a slash (Django, Rails)", status: 301, header: "Location: {path}/",
			wantOne: ok, wantList: ok},
		{name: "a redirect to a login", status: 302, header: "Location: /login", wantOne: "redirect",
			wantList: "redirect"},
		{name: "a redirect to another host", status: 302, header: "Location: http://127.0.0.2{path}",
			wantOne: "redirect", wantList: "redirect"},
	}
	for _, c := range []struct {
		status int
		name   string
		want   string
	}{
		{206, "206", "status"}, {300, "300", "status"}, {304, "304, although nobody asked", "status"},
		{401, "401", "status"}, {403, "403", "status"}, {429, "429", "throttled"}, {500, "500", "status"},
		{503, "503", "status"},
	} {
		all = append(all, shape{
			name: c.name, status: c.status, body: "{}", wantOne: c.want, wantList: c.want,
		})
	}
	return all
}

func gzipWriter(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) }
func zlibWriter(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) }
func flateWriter(w io.Writer) io.WriteCloser {
	f, _ := flate.NewWriter(w, flate.BestSpeed)
	return f
}

func packed(encoder func(io.Writer) io.WriteCloser) func(string) string {
	return func(text string) string {
		var b bytes.Buffer
		w := encoder(&b)
		_, _ = io.WriteString(w, text)
		_ = w.Close()
		return b.String()
	}
}

// ServeHTTP answers for an item below /N/one/ and for the list at /N/list.
func (c *shape) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, rest, _ := strings.Cut(r.URL.Path[1:], "/")
	isList := strings.HasPrefix(rest, "list")
	isNext := r.URL.RawQuery != "" || strings.Contains(rest, "/page/")
	listPath := strings.TrimSuffix(r.URL.Path, "/page/2")
	fill := strings.NewReplacer("{list}", listPath, "{path}", r.URL.Path, "{host}", r.Host).Replace
	w.Header().Set("Content-Type", "application/json")
	status := cmp.Or(c.status, 200)
	if status == 301 && strings.HasSuffix(r.URL.Path, "/") {
		status = 200
	} else if !isNext {
		for line := range strings.Lines(c.header) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
			w.Header()[name] = nil
			if value != "" {
				w.Header().Set(name, fill(strings.TrimSpace(value)))
			}
		}
	}
	w.WriteHeader(status)
	body := cmp.Or(c.body, defaultBody)
	switch {
	case isList && isNext:
		body = c.next
	case isList && c.page != "":
		body = fill(c.page)
	case isList && c.status == 0 || isList && status < 300:
		body = "[" + body + "]"
	}
	if body != "-" && status != 204 && status != 304 {
		_, _ = io.WriteString(w, body)
	}
}

// kinds returns a kind for the item, and one for the list. The second has no working path for
// single items, so a client gets only what the list contained.
func (c *shape) kinds(n int) string {
	settings := func(s string) string {
		if s == "" {
			return ""
		}
		return ", " + s
	}
	document := cmp.Or(c.document, defaultDocument)
	return fmt.Sprintf(`
  - name: one-%[1]d
    class: reference
    document: %[2]s
    origin: {one: "/%[1]d/one/{key}"%[3]s}
    ttl: 1h
  - name: list-%[1]d
    class: critical
    topics: [{name: t}]
    event: {key: event.data.id}
    document: %[2]s
    origin: {one: "/down/{key}", list: "/%[1]d/list", snapshot: true%[4]s}
    ttl: 1h
`, n, document, settings(c.one), settings(c.list))
}

// TestOrigins sends each shape to a node, and checks what a client gets. The settings stand in
// docs/formats.md: the test compares them, and updates them if UPDATE=1 is set.
func TestOrigins(t *testing.T) {
	var all []shape
	for _, g := range shapes() {
		all = append(all, g.shapes...)
	}
	file := "kinds:"
	for i := range all {
		file += all[i].kinds(i)
	}
	kindsFile := filepath.Join(t.TempDir(), "kinds.yaml")
	if err := os.WriteFile(kindsFile, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newStack(t, redistest.Start(t), patient, withoutRereads, func(c *config.Config) {
		c.Kinds.File = config.File(kindsFile)
	})
	s.origin.replace(func(w http.ResponseWriter, r *http.Request) {
		var n int
		if _, err := fmt.Sscanf(r.URL.Path, "/%d/", &n); err != nil {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		all[n].ServeHTTP(w, r)
	})
	s.until("the node is ready", s.ready)
	for i := range all {
		if got := s.entry(fmt.Sprintf("one-%d", i), cmp.Or(all[i].key, "op")); got != all[i].wantOne {
			t.Errorf("%s (%s), item: got %s, want %s", all[i].name, all[i].one, got, all[i].wantOne)
		}
	}
	var outcomes map[string]string
	s.until("each list was read", func() bool {
		outcomes = s.listOutcomes()
		return len(outcomes) == len(all)
	})
	for i := range all {
		kind, c := fmt.Sprintf("list-%d", i), &all[i]
		if got := s.listResult(kind, c, outcomes[kind]); got != c.wantList {
			// The metric counts the first page before the list has ended.
			s.until(fmt.Sprintf("%s (%s), list: %s becomes %s", c.name, c.list, got, c.wantList),
				func() bool { return s.listResult(kind, c, s.listOutcomes()[kind]) == c.wantList })
		}
	}
	if !t.Failed() {
		compareOrigins(t, originsTable())
	}
}

// listResult returns what a client gets of a list whose requests had the given outcome.
func (s *stack) listResult(kind string, c *shape, outcome string) string {
	got := outcome
	if got == ok {
		got = s.entry(kind, cmp.Or(c.key, "op"))
	}
	if got == ok && c.next != "" {
		got = s.entry(kind, "op2")
	}
	if got == ok && s.entry(kind, "missing") != absent {
		got = partial
	}
	return got
}

// entry returns ok if the entry has the expected value, 404, or the reason of an error.
func (s *stack) entry(kind, key string) string {
	a := s.get("/v1/tenants/shop/entries/"+kind+"/"+key, "")
	reason := regexp.MustCompile(`"reason":"(\w+)"`).FindStringSubmatch(a.body)
	switch {
	case a.status == 200 && a.body == `{"cost":2.50}`:
		return ok
	case a.status == 503 && reason != nil:
		return reason[1]
	}
	return fmt.Sprint(a.status)
}

// listOutcomes returns the outcome of each list.
func (s *stack) listOutcomes() map[string]string {
	all := map[string]string{}
	series := regexp.MustCompile(
		`(?m)^tenantry_origin_requests_total{kind="(list-\d+)",outcome="(\w+)"} `)
	for _, m := range series.FindAllStringSubmatch(s.metrics(), -1) {
		if m[2] != "open" && (all[m[1]] == "" || all[m[1]] == ok) { // the first page may be fine
			all[m[1]] = m[2]
		}
	}
	return all
}

// originsTable lists the settings that work, each with its first shape.
func originsTable() string {
	var b strings.Builder
	for _, g := range shapes() {
		var rows []string
		isListed := map[string]bool{"": true}
		for _, c := range g.shapes {
			if c.works() && !isListed[c.settings()] {
				isListed[c.settings()] = true
				rows = append(rows, "- "+c.name+": `"+c.settings()+"`\n")
			}
		}
		if rows != nil {
			fmt.Fprintf(&b, "\n### %s\n\n%s", g.name, strings.Join(rows, ""))
		}
	}
	return b.String() + "\n"
}

// settings joins the settings for the item and for the list.
func (c *shape) settings() string {
	if c.list == "" || c.list == c.one {
		return c.one
	}
	return strings.TrimPrefix(c.one+", "+c.list, ", ")
}

// works reports whether the settings suit the response. Some shapes show wrong settings.
func (c *shape) works() bool {
	if c.wantOne == absent {
		return true
	}
	isWhole := c.wantList == ok || c.wantList == absent
	return c.wantOne == ok && (isWhole || (c.wantList == partial && !c.lacksNext))
}

func compareOrigins(t *testing.T, want string) {
	t.Helper()
	const (
		doc   = "../../../../docs/formats.md"
		begin = "<!-- generated by UPDATE=1 go test -run TestOrigins ./cmd/tenantry/internal/node -->\n"
		end   = "<!-- end of the generated tables -->\n"
	)
	text, err := os.ReadFile(doc)
	before, rest, found := strings.Cut(string(text), begin)
	got, after, ended := strings.Cut(rest, end)
	switch {
	case err != nil || !found || !ended:
		t.Errorf("%s has no tables of responses: %v", doc, err)
	case got == want:
	case os.Getenv("UPDATE") == "":
		t.Errorf("%s is out of date. Run UPDATE=1 go test -run TestOrigins ./cmd/tenantry/internal/node",
			doc)
	default:
		if err := os.WriteFile(doc, []byte(before+begin+want+end+after), 0o600); err != nil {
			t.Error(err)
		}
	}
}
