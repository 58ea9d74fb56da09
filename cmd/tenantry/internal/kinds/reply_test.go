package kinds_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/cache/origin/origintest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// service reads one kind of the tenant acme from a server, as a node does.
type service struct {
	t      *testing.T
	kind   *cache.Kind
	reader *origin.Reader
}

// kindWith returns a kind whose value is the field v of a document, with more keys of its origin.
func kindWith(t testing.TB, name, settings string) *kinds.Set {
	t.Helper()
	return parse(t, fmt.Sprintf(`kinds: [{name: %s, class: reference, ttl: 1m,
  topics: [{name: t}], event: {key: event.data.id},
  document: {key: doc.id, value: {v: "has(doc.v) ? doc.v : 0"}},
  origin: {one: "/one/{key}", list: "/list?org={tenant}", %s}}]`, name, settings))
}

func newService(t *testing.T, set *kinds.Set, h http.HandlerFunc) *service {
	t.Helper()
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	cfg := origin.Config{URL: server.URL, Timeout: time.Minute, NoBreakers: true}
	reader, err := origin.New(origintest.WithDefaults(cfg),
		set.Origin(), slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(reader.Close)
	return &service{t, set.Cache()[0], reader}
}

// answering sends the same body to each request. The header is a line such as "X-Total: 2", or "".
func answering(header, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if name, value, ok := strings.Cut(header, ": "); ok {
			w.Header().Set(name, value)
		}
		_, _ = io.WriteString(w, body)
	}
}

// item returns the value of the item a, "absent", or the error.
func (s *service) item() string {
	doc, err := s.reader.Get(s.t.Context(), "acme", s.kind, "a", "")
	switch {
	case errors.Is(err, cache.ErrAbsent):
		return "absent"
	case err != nil:
		return err.Error()
	}
	return string(doc.Value)
}

// list returns the keys of the list, such as "[a b]", or the error.
func (s *service) list() string {
	var keys []string
	add := func(docs []cache.Document, _ time.Duration) error {
		for _, doc := range docs {
			if doc.Err != nil {
				return doc.Err
			}
			keys = append(keys, doc.Key)
		}
		return nil
	}
	_, err := s.reader.List(s.t.Context(), "acme", s.kind, "", add)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(keys)
}

const reportsError = "reports an error"

func TestErrorProvesNoAbsence(t *testing.T) {
	set := kindWith(t, "credit-config", `absent: {status: [200, 404]}, document: body.data.price,
  items: 'body.data.price == null ? [] : body.data.price', next: 'null'`)
	for fields, isError := range map[string]bool{
		`"errors":[{"message":"timeout"}]`: true, `"errors":{"db":["down"]}`: true,
		`"error":"timeout"`: true, `"error":{"code":404}`: true, `"error":true`: true,
		`"success":false`: true, `"ok":false`: true, `"ok":0`: true, `"IsSuccess":false`: true,
		`"status":"error"`: true, `"status":"fail"`: true, `"error_message":"down"`: true,
		`"errcode":40001`: true, `"code":500`: true, `"code":-1`: true, `"statusCode":"503"`: true,
		`"meta":{"code":500}`: true, `"timed_out":true`: true,

		`"errors":[ ]`: false, `"errors":null`: false, `"errors":{}`: false, `"error":null`: false,
		`"error":""`: false, `"error":false`: false, `"error":{"code":0,"message":""}`: false,
		`"success":true`: false, `"ok":true`: false, `"status":"ok"`: false, `"errcode":0`: false,
		`"code":200,"message":"OK"`: false, `"code":404,"message":"no such price"`: false,
	} {
		s := newService(t, set, answering("", `{"data":{"price":null},`+fields+`}`))
		wantItem, wantList := "absent", "[]"
		if isError {
			wantItem, wantList = reportsError, reportsError
		}
		item, list := s.item(), s.list()
		if !strings.Contains(item, wantItem) || !strings.Contains(list, wantList) {
			t.Errorf("%s:\nitem: %s\nlist: %s", fields, item, list)
		}
	}
}

func TestErrorsBesideData(t *testing.T) {
	const (
		envelope = "document: body.data, absent: {status: [200]}"
		notFound = envelope + `, error: "has(body.errors) && body.errors.exists(e, e.code != 'NONE')"`
		value    = `{"v":1}`
	)
	for _, c := range []struct{ name, kind, settings, body, want string }{
		{"no data", "job", envelope, `{"data":null,"errors":[{}]}`, reportsError},
		{"partial data", "job", envelope, `{"data":{"id":"a","v":null},"errors":[{}]}`, reportsError},
		{"zero values", "job", envelope, `{"data":{"id":"","v":0},"code":7}`, reportsError},
		{"a code with a message", "job", envelope, `{"data":{"v":1},"code":500,"msg":""}`, reportsError},
		{"an inner envelope", "job", "document: body.r.data, absent: {status: [200]}",
			`{"r":{"data":null,"error":"down"}}`, reportsError},
		{"only an error", "job", "", `{"error":"down"}`, reportsError},
		{"only a code and a message", "job", "", `{"code":500,"message":"down"}`, reportsError},
		{"a price with an error", "credit-config", "", `{"id":"a","error":"down"}`, reportsError},

		{"a job that has failed", "job", "", `{"id":"a","v":1,"error":"disk full"}`, value},
		{"that job in an envelope", "job", envelope, `{"data":{"v":1,"success":false}}`, value},
		{"an unusual code for success", "job", envelope, `{"data":{"v":1},"code":20000}`, value},
		{"a role with a code", "role", "", `{"id":"a","v":1,"code":500,"status":"failed"}`, value},

		{"not found", "role", notFound, `{"data":null,"errors":[{"code":"NONE"}]}`, "absent"},
		{"found", "role", notFound, `{"data":{"v":1}}`, value},
		{"another error", "role", notFound, `{"data":null,"errors":[{"code":"DB"}]}`, "is true"},
		{"an error without a code", "role", notFound, `{"data":null,"errors":[{}]}`, "no such key"},
		{"a test that is no test", "role", "error: body.v", `{"v":1}`, "neither true nor false"},
		{"no errors at all", "role", "error: 'false'", `{"v":1,"error":"of the role"}`, value},
	} {
		got := newService(t, kindWith(t, c.kind, c.settings), answering("", c.body)).item()
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

const advisesLargerPage = "ask for a larger page"

func TestPartOfItemIsNoItem(t *testing.T) {
	sets := map[string]*kinds.Set{
		"role": kindWith(t, "role", ""), "profile": kindWith(t, "user", ""),
		"whole": kindWith(t, "role", "whole: true"),
	}
	for _, c := range []struct {
		header, fields string
		isPart         bool
	}{
		{"", `"has_more":true`, true},
		{"", `"hasMore":true`, true},
		{"", `"next":"/roles/a?page=2"`, true},
		{"", `"nextPageToken":"x"`, true},
		{"", `"links":{"next":"/2"}`, true},
		{"", `"links":[{"rel":"next","href":"/2"}]`, true},
		{"", `"_links":{"next":{"href":"/2"}}`, true},
		{"", `"v@odata.nextLink":"/2"`, true},
		{"", `"response_metadata":{"next_cursor":"x"}`, true},
		{"", `"meta":{"pagination":{"total_pages":2}}`, true},
		{"", `"meta":{"total":3}`, true},
		{"", `"total_count":3`, true},
		{"", `"v":{"data":[],"has_more":true}`, true},
		{"", `"v":{"edges":[],"pageInfo":{"hasNextPage":true}}`, true},
		{`Link: <?page=2>; rel="next"`, `"x":1`, true},
		{"X-Next-Page: 2", `"x":1`, true},
		{"X-Total-Count: 3", `"x":1`, true},
		{"Content-Range: 0-1/3", `"x":1`, true},

		{"", `"has_more":false,"next":null,"nextPageToken":"","links":{"next":{"href":null}}`, false},
		{"", `"pageInfo":{"hasNextPage":false,"endCursor":"x"},"total":2,"last_page":1`, false},
		{"", `"next":"2027-02-01T00:00:00Z","next_invoice":"in_1"`, false},
		{"", `"members":{"data":[],"has_more":true}`, false}, // the kind does not read them
		{`Link: </roles/a>; rel="self"`, `"x":1`, false},
		{"X-Total-Count: 2", `"x":1`, false},
	} {
		body := `{"id":"a","v":["read","write"],` + c.fields + `}`
		for name, set := range sets {
			want := `{"v":`
			if c.isPart && name == "role" {
				want = advisesLargerPage
			}
			if got := newService(t, set, answering(c.header, body)).item(); !strings.Contains(got, want) {
				t.Errorf("%s, %s %s: got %s, want %s", name, c.header, c.fields, got, want)
			}
		}
	}
}

func TestPartOfEachInput(t *testing.T) {
	for _, name := range kinds.Inputs() {
		set := kindWith(t, name, `document: "{'v': body.data.map(e, e.name)}"`)
		item := newService(t, set, answering("", `{"data":[{"name":"x"}],"has_more":true}`)).item()
		list := newService(t, set, answering("", `[{"id":"a","v":{"has_more":true}}]`)).list()
		if !strings.Contains(item, advisesLargerPage) || !strings.Contains(list, advisesLargerPage) {
			t.Errorf("%s:\nitem: %s\nlist: %s", name, item, list)
		}
	}
	balance := answering("", `{"v":5,"total":100,"grants":[1]}`)
	if got := newService(t, kindWith(t, "credit-balance", ""), balance).item(); got != `{"v":5}` {
		t.Errorf("a balance with its total: got %s", got)
	}
}

// The service has the members ann and bob in acme, and eve elsewhere. Its cursor holds the tenant.
func TestPagesStayWithTenant(t *testing.T) {
	const link, asItIs = "next: body.next", "next: body.next, cursor_has_filters: true"
	for _, c := range []struct{ name, settings, next, want string }{
		{"a link without the tenant", link, "/list?page=2", "[ann bob]"},
		{"a link to another tenant", link, "/list?org=other&page=2", "changes the parameter"},
		{"a parameter", "next: {page: body.next}", "2", "[ann bob]"},
		{"a parameter in place of the tenant", "next: {org: body.next}", "2", "changes the parameter"},
		{"a cursor that takes no filter", link, "/list?cursor=x", "set origin.cursor_has_filters"},
		{"that cursor with its setting", asItIs, "/list?cursor=x", "[ann bob]"},
		{"another tenant with that setting", asItIs, "/list?org=other&page=2", "changes the parameter"},
	} {
		set := kindWith(t, "user-status", "items: body.data, "+c.settings)
		got := newService(t, set, func(w http.ResponseWriter, r *http.Request) {
			switch query := r.URL.Query(); {
			case query.Has("cursor") && query.Has("org"):
				w.WriteHeader(http.StatusBadRequest)
			case r.URL.RawQuery == "org=acme":
				fmt.Fprintf(w, `{"data":[{"id":"ann"}],"next":%q}`, c.next)
			case query.Has("cursor"), query.Get("org") == "acme":
				fmt.Fprint(w, `{"data":[{"id":"bob"}]}`)
			default:
				fmt.Fprint(w, `{"data":[{"id":"eve"}]}`)
			}
		}).list()
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// An error or a next page at the top of a body counts beside any other JSON.
func FuzzReply(f *testing.F) {
	for _, seed := range []string{
		`null`, `[{"rel":1}]`, `{"meta":{"total":"3","code":{}},"v":[[]]}`, `{"next":{},"":0}`,
	} {
		f.Add([]byte(seed))
	}
	check := kindWith(f, "role", "document: body.data.role").Origin()[0].Check
	f.Fuzz(func(t *testing.T, value []byte) {
		if !json.Valid(value) || len(value) > 1000 {
			return
		}
		for _, sign := range []string{`"errors":[1]`, `"has_more":true`} {
			body := fmt.Appendf(nil, `{"meta":%s,"data":%[1]s,%s}`, value, sign)
			if check(origin.Reply{Tenant: "acme", Key: "a", Body: body}) == nil {
				t.Errorf("%s was accepted", body)
			}
		}
	})
}
