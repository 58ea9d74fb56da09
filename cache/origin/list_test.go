package origin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cache"
)

// servePages serves the pages in order. All but the last have a Link header, in which %d is the
// number of the next page.
func servePages(link string, pages ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		n, _ := strconv.Atoi(req.URL.Query().Get("page"))
		if n < len(pages)-1 {
			w.Header().Set("Link", fmt.Sprintf(link, n+1))
		}
		writeJSON(w, pages[n])
	}
}

func ignorePage([]cache.Document, time.Duration) error { return nil }

// listRoles returns key=value for each document of each page, up to the first unusable one.
func listRoles(t *testing.T, r *Reader) (pages [][]string, err error) {
	t.Helper()
	_, err = r.List(t.Context(), "123", role, "", func(docs []cache.Document, _ time.Duration) error {
		page := []string{}
		for _, d := range docs {
			if d.Err != nil {
				return d.Err
			}
			page = append(page, d.Key+"="+string(d.Value))
		}
		pages = append(pages, page)
		return nil
	})
	return pages, err
}

func TestList(t *testing.T) {
	for _, link := range []string{
		`<?page=%d>; rel="next"`,
		`</api/tenants/123/roles?page=%d>; rel=next`,
		`<?page=9>; rel="prev", <roles?page=%d#x>; title="a, b"; rel="last next"`,
	} {
		r := serve(t, Config{}, servePages(link,
			` [ {"id":"a","v":3.10} , {"id":"b","v":{"x":[1,"],[",2]}}]`, `[]`,
			`[{"id":"c","v":"\u0000"}]`))
		got, err := listRoles(t, r)
		want := [][]string{{"a=3.10", `b={"x":[1,"],[",2]}`}, {}, {`c="\u0000"`}}
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: %v %s", link, err, diff)
		}
	}
}

func TestListFaults(t *testing.T) {
	const next = `<?page=%d>; rel="next"`
	filled := func(key string) string {
		return `[{"id":"` + key + `","v":"` + strings.Repeat("x", 900) + `"}]`
	}
	nested := func(n int) string {
		return `[{"id":"a","v":` + strings.Repeat("[", n) + strings.Repeat("]", n) + `}]`
	}
	empty := []string{"[]", "[]"}
	tests := map[string]struct {
		link  string
		pages []string
		want  string
		index string // part of the error
	}{
		"not an array":   {pages: []string{`{"id":"a"}`}, want: reasonMalformed},
		"null":           {pages: []string{`null`}, want: reasonMalformed},
		"truncated JSON": {pages: []string{`[{"id":"a"}`}, want: reasonMalformed},
		"element is not an object": {
			pages: []string{`[{"id":"a"},null]`}, want: reasonMalformed, index: "index 1",
		},
		"element is a list": {
			pages: []string{`[[{"id":"a"}]]`}, want: reasonMalformed, index: "index 0",
		},
		"key is a number": {
			pages: []string{`[{"id":"a"},{"id":"b"},{"id":3}]`}, want: reasonMalformed,
			index: "index 2",
		},
		"no key": {pages: []string{`[{}]`}, want: reasonMalformed, index: "index 0"},
		"control character in key": {
			pages: []string{`[{"id":"a\u0000"}]`}, want: reasonMalformed, index: "index 0",
		},
		"key too long": {
			pages: []string{`[{"id":"` + strings.Repeat("k", 513) + `"}]`}, want: reasonMalformed,
			index: "index 0",
		},
		"duplicate key": {
			pages: []string{`[{"id":"a"},{"id":"a"}]`}, want: reasonMalformed, index: "index 1",
		},
		"duplicate key on another page": {
			link: next, pages: []string{`[{"id":"a"},{"id":"b"}]`, `[{"id":"b"}]`},
			want: reasonMalformed, index: "index 2",
		},
		"depth 64": {pages: []string{nested(63)}, want: "ok"},
		"depth 65": {pages: []string{nested(64)}, want: reasonMalformed},
		"page too large": {
			pages: []string{`["` + strings.Repeat("x", 1200) + `"]`}, want: reasonOversized,
		},
		"list too large": {
			link: next, pages: []string{filled("a"), filled("b"), filled("c")}, want: reasonOversized,
		},
		"too many pages": {
			link: next, pages: []string{"[]", "[]", "[]", "[]", "[]", "[]"}, want: reasonOversized,
		},
		"link to the same page": {
			link: `<roles>; rel=next; n=%d`, pages: empty, want: reasonMalformed,
		},
		"links in a circle": {
			link: `<?page=1>; rel=next; n=%d`, pages: []string{"[]", "[]", "[]"}, want: reasonMalformed,
		},
		"link to another path": {
			link: `<../users?page=%d>; rel=next`, pages: empty, want: reasonRedirect,
		},
		"link to another tenant": {
			link: `</api/tenants/124/roles?page=%d>; rel=next`, pages: empty, want: reasonRedirect,
		},
		"link to another host": {
			link: `<http://127.0.0.2:1/api/tenants/123/roles?page=%d>; rel=next`, pages: empty,
			want: reasonRedirect,
		},
		"link to a file": {
			link: `<file:///api/tenants/123/roles?page=%d>; rel=next`, pages: empty, want: reasonRedirect,
		},
		"invalid URL": {
			link: `<http://[::1?%d>; rel=next`, pages: empty, want: reasonMalformed,
		},
		"invalid Link header": {link: `?page=%d; rel=next`, pages: empty, want: reasonMalformed},
		"two next pages": {
			link: `<?page=%d>; rel=next, <?page=7>; rel=next`, pages: empty, want: reasonMalformed,
		},
		"link of another resource": {
			link: `<?page=%d>; rel=next; anchor="/x"`, pages: []string{"[]", "invalid"}, want: "ok",
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			r := serve(t, Config{MaxBytes: 1000, MaxListBytes: 2000, MaxPages: 4},
				servePages(tt.link, tt.pages...))
			_, err := listRoles(t, r)
			if outcome(err) != tt.want || err != nil && !strings.Contains(err.Error(), tt.index) {
				t.Errorf("got %v, want %s %s", err, tt.want, tt.index)
			}
		})
	}
}

func TestListStatus(t *testing.T) {
	// notFoundAfter answers 404 after n pages.
	notFoundAfter := func(n int) http.HandlerFunc {
		requests := 0
		return func(w http.ResponseWriter, _ *http.Request) {
			requests++
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Link", fmt.Sprintf(`<?page=%d>; rel="next"`, requests))
			if requests > n {
				w.WriteHeader(http.StatusNotFound)
				fmt.Fprint(w, "{}")
				return
			}
			fmt.Fprint(w, "[]")
		}
	}
	notModified := func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotModified)
	}
	for name, tt := range map[string]struct {
		handler http.HandlerFunc
		want    string
	}{
		"404 for the list":          {notFoundAfter(0), "absent"},
		"404 for a later page":      {notFoundAfter(2), reasonStatus},
		"304 without If-None-Match": {notModified, reasonStatus},
	} {
		r := serve(t, Config{}, tt.handler)
		if _, err := listRoles(t, r); outcome(err) != tt.want {
			t.Errorf("%s: got %v, want %s", name, err, tt.want)
		}
		if all := r.cfg.Faults.Of("123"); (len(all) > 0) != (tt.want == reasonStatus) {
			t.Errorf("%s: faults %+v", name, all)
		}
	}
}

func TestListStopsWhenReceiverFails(t *testing.T) {
	requests := 0
	r := serve(t, Config{}, func(w http.ResponseWriter, _ *http.Request) {
		requests++
		w.Header().Set("Link", fmt.Sprintf(`<?page=%d>; rel="next"`, requests))
		writeJSON(w, "[]")
	})
	errStop := errors.New("stop")
	_, err := r.List(t.Context(), "123", role, "",
		func([]cache.Document, time.Duration) error { return errStop })
	if !errors.Is(err, errStop) || requests != 1 {
		t.Errorf("%v after %d requests", err, requests)
	}
}

func TestListTimeouts(t *testing.T) {
	hangOnSecondPage := func(w http.ResponseWriter, req *http.Request) {
		if req.URL.RawQuery == "" {
			w.Header().Set("Link", `<?page=1>; rel="next"`)
			writeJSON(w, "[]")
			return
		}
		<-req.Context().Done()
	}
	for want, cfg := range map[time.Duration]Config{
		9 * time.Second: {Timeout: 3 * time.Second}, // three tries
		3 * time.Second: {ListTimeout: 3 * time.Second, Timeout: time.Minute},
	} {
		inBubble(t, cfg, hangOnSecondPage, func(t *testing.T, r *Reader, _ *memoryNetwork) {
			started := time.Now()
			_, err := listRoles(t, r)
			took := time.Since(started)
			if outcome(err) != reasonTimeout || took < want || took > want*7/6 {
				t.Errorf("%v after %v", err, time.Since(started))
			}
		})
	}
}

func TestListLoadsUnderRateLimit(t *testing.T) {
	var second int64
	var requests, served int
	inBubble(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
		if now := time.Now().Unix(); now != second {
			second, requests = now, 0
		}
		if requests++; requests > 5 {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		served++
		page := len(req.URL.RawQuery) + 1
		if page < 12 {
			w.Header().Set("Link", "<?"+strings.Repeat("p", page)+">; rel=next")
		}
		writeJSON(w, fmt.Sprintf(`[{"id":"%d"}]`, page))
	}, func(t *testing.T, r *Reader, _ *memoryNetwork) {
		if docs, err := listRoles(t, r); err != nil || len(docs) != 12 || served != 12 {
			t.Errorf("%d documents from %d pages: %v", len(docs), served, err)
		}
	})
}

// The ETag of a list with one page covers the whole list. A list with several pages gets no ETag.
func TestListETag(t *testing.T) {
	var sent []string // If-None-Match of each request
	r := serve(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
		sent = append(sent, req.Header.Get("If-None-Match"))
		w.Header().Set("ETag", `"v1"`)
		switch {
		case req.Header.Get("If-None-Match") == `"v1"`:
			w.WriteHeader(http.StatusNotModified)
		case req.Header.Get("X-Tenant-Id") == "paged" && req.URL.RawQuery == "":
			w.Header().Set("Link", `<?page=2>; rel="next"`)
			writeJSON(w, `[]`)
		default:
			writeJSON(w, `[]`)
		}
	})
	for _, tt := range []struct {
		tenant, etag, want string
		err                error
		sent               []string
	}{
		{"123", "", `"v1"`, nil, []string{""}},
		{"123", `"v0"`, `"v1"`, nil, []string{`"v0"`}},
		{"123", `"v1"`, "", cache.ErrNotModified, []string{`"v1"`}},
		{"123", "invalid\r\nX: y", `"v1"`, nil, []string{""}},
		{"paged", `"v0"`, "", nil, []string{`"v0"`, ""}},
	} {
		sent = nil
		list, err := r.List(t.Context(), tt.tenant, role, tt.etag, ignorePage)
		if list.ETag != tt.want || !errors.Is(err, tt.err) || !slices.Equal(sent, tt.sent) {
			t.Errorf("%s with %q: %q, %v, sent %q", tt.tenant, tt.etag, list.ETag, err, sent)
		}
	}
}

func TestNextLink(t *testing.T) {
	for header, want := range map[string]string{
		"": "", " , ,": "", `<a>`: "", `<a>;`: "", `<a>;;rel=next`: "a", `<a>; rel=next`: "a",
		`<a>; REL="NEXT"`: "a", `<a> ; rel = "prev next"`: "a", `<a>; rel=prev; rel=next`: "",
		`<a,b;c>; x="d>, <e>; rel=next"; rel=next`: "a,b;c",
		`<a>; title="\"; rel=x"; rel=next`:         "a",
		`<a>; rel=prev, <b>; rel=next`:             "b",
		`<a>; rel=next,<a>;rel=next`:               "a",
		`<a>; flag; rel=next`:                      "a",
		`<a>; rel=next; anchor="#x"`:               "",
		`<a>; rel=nextish`:                         "",
		`<a>; relnext`:                             "",
	} {
		if got, err := nextLink([]string{header}); err != nil || got != want {
			t.Errorf("%q: got %q, %v, want %q", header, got, err, want)
		}
	}
	for _, header := range []string{
		"a", "<a", `<a> rel=next`, `<a>; rel="next`, `<a>; rel="next\`, `<>; rel=next`,
		`<a>; rel=next, <b>; rel=next`, `<a>; x"y"`,
	} {
		if got, err := nextLink([]string{header}); err == nil {
			t.Errorf("%q: got %q without an error", header, got)
		}
	}
	long := "<a>" + strings.Repeat(";", 60<<10) + "rel=next"
	started := time.Now()
	got, err := nextLink([]string{long})
	if err != nil || got != "a" || time.Since(started) > time.Second {
		t.Errorf("long header: %q, %v after %v", got, err, time.Since(started))
	}
}

func FuzzNextLink(f *testing.F) {
	for _, seed := range []string{
		`<a>; rel=next`, `<a>; rel="prev next"; title="x\"y", <b>;rel=x`, `<a`, `,,;`, `<a>;=;rel=`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, header string) {
		next, err := nextLink([]string{header})
		if err != nil && next != "" || !strings.Contains(header, next) {
			t.Errorf("%q: %q, %v", header, next, err)
		}
		if err != nil || next == "" || strings.Contains(next, ">") {
			return
		}
		again, err := nextLink([]string{header, "<" + next + ">; rel=next"})
		if err != nil || again != next {
			t.Errorf("%q: %q, %v when repeated", header, again, err)
		}
	})
}

func FuzzElements(f *testing.F) {
	for _, seed := range []string{
		`[]`, ` [ ] `, `[1, "a,]\"[" ,{"b":[{}]},[[]],null]`, `{"a":[1,2]}`, `[1`, `]`, `,`, `"`, `[,]`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got := []string{}
		for element := range elements(text) {
			if got = append(got, string(element)); len(got) > len(text) {
				t.Fatal("more elements than bytes")
			}
		}
		if checkJSON(text, maxDepth) != nil || !startsWith(text, '[') {
			return // such text is never split; it must only not loop forever
		}
		var raw []json.RawMessage
		if err := json.Unmarshal(text, &raw); err != nil {
			t.Fatal(err)
		}
		want := []string{}
		for _, element := range raw {
			want = append(want, string(element))
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
	})
}
