package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenantry/tenantry/cache"
)

func TestGet(t *testing.T) {
	var got *http.Request
	r := serve(t, Config{Header: bearer("s3cret")}, func(w http.ResponseWriter, req *http.Request) {
		got = req
		if req.Header.Get("If-None-Match") != "" {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		w.Header().Set("ETag", `W/"ab"`)
		writeJSON(w, ` {"id":"x","v":3.10,"version":18446744073709551615} `)
	})
	doc, err := r.Get(t.Context(), "123", role, "x", "")
	want := cache.Document{
		Key: "x", Value: []byte("3.10"), Version: 1<<64 - 1, Versioned: true, ETag: `W/"ab"`,
	}
	if diff := cmp.Diff(want, doc); err != nil || diff != "" {
		t.Fatalf("%v, diff %s", err, diff)
	}
	if got.RequestURI != "/api/tenants/123/roles/x" {
		t.Errorf("requested %s", got.RequestURI)
	}
	for name, value := range map[string]string{
		"Accept": "application/json", "Accept-Encoding": "identity", "Authorization": "Bearer s3cret",
		"If-None-Match": "", "X-Tenant-Id": "123",
	} {
		if got.Header.Get(name) != value {
			t.Errorf("%s: got %q, want %q", name, got.Header.Get(name), value)
		}
	}
	_, err = r.Get(t.Context(), "123", role, "x", `W/"ab"`)
	if !errors.Is(err, cache.ErrNotModified) {
		t.Errorf("conditional read: %v", err)
	}
	if got.Header.Get("If-None-Match") != `W/"ab"` {
		t.Errorf("headers %v", got.Header)
	}
	_, err = r.Get(t.Context(), "123", credits, "x", "")
	if err != nil || got.RequestURI != "/api/tenants/123/users/x/credits?full=1" {
		t.Errorf("%v, requested %s", err, got.RequestURI)
	}
}

func TestTenantExists(t *testing.T) {
	r := serve(t, Config{TenantPath: "/tenants/{tenant}", Retries: -1},
		func(w http.ResponseWriter, req *http.Request) {
			switch req.RequestURI {
			case "/tenants/known":
				writeJSON(w, `{"name":"known"}`)
			case "/tenants/unknown":
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(http.StatusNotFound)
				_, _ = io.WriteString(w, "{}")
			default:
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
	for tenant, want := range map[string]string{
		"known": "true <nil>", "unknown": "false <nil>", "failing": "false origin status: status 500",
	} {
		exists, err := r.TenantExists(t.Context(), tenant)
		if got := fmt.Sprint(exists, " ", err); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s, want %s", tenant, got, want)
		}
	}
}

func TestOnlyOnDemandValuesMayBeAnyJSON(t *testing.T) {
	for _, body := range []string{`null`, `[]`, `"x"`, `1`} {
		r := serve(t, Config{}, func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, body) })
		if _, err := r.Get(t.Context(), "123", role, "x", ""); outcome(err) != reasonMalformed {
			t.Errorf("%s: %v", body, err)
		}
		doc, err := r.Get(t.Context(), "123", history, "x", "")
		if err != nil || string(doc.Value) != body {
			t.Errorf("%s: %s, %v", body, doc.Value, err)
		}
	}
}

func TestResponses(t *testing.T) {
	const valid = `{"id":"x"}`
	nested := func(n int) string {
		return `{"id":"x","v":` + strings.Repeat("[", n) + strings.Repeat("]", n) + "}"
	}
	contentType := func(value string) http.Header { return http.Header{"Content-Type": {value}} }
	retryAfter := func(value string) http.Header { return http.Header{"Retry-After": {value}} }
	tests := []struct {
		name       string
		status     int
		header     http.Header
		body       string
		want       string
		retryAfter time.Duration
	}{
		{name: "depth 64", body: nested(63), want: "ok"},
		{name: "depth 65", body: nested(64), want: reasonMalformed},
		{name: "depth 3,000", body: nested(3000), want: reasonMalformed},
		{name: "brackets in a string", body: `{"id":"x","v":"` + strings.Repeat(`[\"`, 100) + `"}`,
			want: "ok"},
		{name: "no key", body: `{}`, want: "ok"},
		{name: "another key", body: `{"id":"y"}`, want: reasonMismatch},
		{name: "mapping fails", body: `{"id":1}`, want: reasonMalformed},
		{name: "204", status: 204, want: reasonStatus},
		{name: "206", status: 206, body: valid, want: reasonStatus},
		{name: "empty body", want: reasonMalformed},
		{name: "truncated JSON", body: `{"id":"x"`, want: reasonMalformed},
		{name: "two JSON values", body: valid + valid, want: reasonMalformed},
		{name: "HTML", body: "<html>", want: reasonMalformed},
		{name: "not UTF-8", body: "{\"id\":\"x\",\"v\":\"\xff\"}", want: reasonMalformed},
		{name: "raw NUL", body: "{\"id\":\"x\",\"v\":\"\x00\"}", want: reasonMalformed},
		{name: "unrequested gzip", header: http.Header{"Content-Encoding": {"gzip"}}, body: valid,
			want: reasonMalformed},
		{name: "Content-Length too large", header: http.Header{"Content-Length": {"8192"}},
			body: strings.Repeat("x", 8192), want: reasonOversized},
		{name: "304 without If-None-Match", status: 304, want: reasonStatus},
		{name: "404 with JSON", status: 404, header: contentType("application/json; charset=utf-8"),
			body: `{"error":"no"}`, want: "absent"},
		{name: "404 with problem+json", status: 404, header: contentType("application/problem+json"),
			body: `{}`, want: "absent"},
		{name: "404 with HTML", status: 404, header: contentType("text/html"), body: `<html>`,
			want: reasonStatus},
		{name: "404 with HTML declared as JSON", status: 404, header: contentType("application/json"),
			body: `<html>`, want: reasonStatus},
		{name: "404 with JSON declared as text", status: 404, header: contentType("text/plain"),
			body: `{}`, want: "absent"},
		{name: "404 with JSON declared as nonsense", status: 404, header: contentType("json"),
			body: `{}`, want: "absent"},
		{name: "404 with JSON declared as HTML", status: 404, header: contentType("text/HTML"),
			body: `{}`, want: reasonStatus},
		{name: "404 with a text declared as text", status: 404, header: contentType("text/plain"),
			body: `"no"`, want: reasonStatus},
		{name: "404 without a body", status: 404, header: contentType("application/json"),
			want: reasonStatus},
		{name: "410", status: 410, header: contentType("application/json"), body: `{}`, want: "absent"},
		{name: "404 with undeclared JSON", status: 404, header: contentType(""), body: `{}`,
			want: "absent"},
		{name: "404 with an undeclared number", status: 404, header: contentType(""), body: `404`,
			want: reasonStatus},
		{name: "401", status: 401, body: `{}`, want: reasonStatus},
		{name: "403", status: 403, body: `{}`, want: reasonStatus},
		{name: "500", status: 500, body: valid, want: reasonStatus},
		{name: "500 with ignored Retry-After", status: 500, header: retryAfter("7"), want: reasonStatus},
		{name: "429", status: 429, header: retryAfter("7"), want: reasonThrottled,
			retryAfter: 7 * time.Second},
		{name: "503 with a date", status: 503, header: http.Header{
			"Date": {"Sun, 06 Nov 1994 08:49:37 GMT"}, "Retry-After": {"Sun, 06 Nov 1994 08:49:40 GMT"},
		}, want: reasonStatus, retryAfter: 3 * time.Second},
		{name: "503 with a huge Retry-After", status: 503, header: retryAfter("99999999999999999999999"),
			want: reasonStatus, retryAfter: time.Hour},
		{name: "503 with an invalid Retry-After", status: 503, header: retryAfter("-1"),
			want: reasonStatus},
		{name: "302 without Location", status: 302, want: reasonRedirect},
		{name: "300", status: 300, want: reasonStatus},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := serve(t, Config{MaxBytes: 8000}, func(w http.ResponseWriter, _ *http.Request) {
				maps.Copy(w.Header(), tt.header)
				if tt.status != 0 {
					w.WriteHeader(tt.status)
				}
				fmt.Fprint(w, tt.body)
			})
			_, err := r.Get(t.Context(), "123", role, "x", "")
			if outcome(err) != tt.want {
				t.Fatalf("got %v, want %s", err, tt.want)
			}
			f, ok := errors.AsType[*cache.FaultError](err)
			if ok && f.RetryAfter != tt.retryAfter {
				t.Errorf("retry after %v, want %v", f.RetryAfter, tt.retryAfter)
			}
		})
	}
}

func TestInvalidETagsAreDropped(t *testing.T) {
	for tag, want := range map[string]string{
		`"a"`: `"a"`, `W/"a"`: `W/"a"`, `""`: "", `W/""`: "", `a`: "", `"a`: "", `w/"a"`: "", `"a"b"`: "",
		`"a b"`:                              "",
		`"` + strings.Repeat("a", 254) + `"`: `"` + strings.Repeat("a", 254) + `"`,
		`"` + strings.Repeat("a", 255) + `"`: "",
	} {
		r := serve(t, Config{}, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("ETag", tag)
			writeJSON(w, `{}`)
		})
		if doc, err := r.Get(t.Context(), "123", role, "x", ""); err != nil || doc.ETag != want {
			t.Errorf("%s: got %s, %v", tag, doc.ETag, err)
		}
	}
}

// TestLastModified revalidates an item without an ETag. A date that is younger than 2 s may hide
// another change.
func TestLastModified(t *testing.T) {
	const modified = "Sun, 06 Nov 1994 08:49:37 GMT"
	for name, tt := range map[string]struct{ date, modified, etag, want string }{
		"later":       {date: "Sun, 06 Nov 1994 08:49:39 GMT", want: modified},
		"next second": {date: "Sun, 06 Nov 1994 08:49:38 GMT"},
		"same second": {date: modified},
		"invalid":     {date: "today"},
		"1970":        {date: modified, modified: "Thu, 01 Jan 1970 00:00:00 GMT"},
		"year 1":      {date: modified, modified: "Mon, 01 Jan 0001 00:00:00 GMT"},
		"an empty ETag": {
			date: "Sun, 06 Nov 1994 08:49:39 GMT", etag: `""`, want: modified,
		},
		"with an ETag": {
			date: "Sun, 06 Nov 1994 08:49:39 GMT", etag: `"a"`, want: `"a"`,
		},
	} {
		var got *http.Request
		r := serve(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
			got = req
			w.Header().Set("Date", tt.date)
			w.Header().Set("Last-Modified", modified)
			if tt.modified != "" {
				w.Header().Set("Last-Modified", tt.modified)
			}
			if tt.etag != "" {
				w.Header().Set("ETag", tt.etag)
			}
			if req.Header.Get("If-Modified-Since") != "" || req.Header.Get("If-None-Match") != "" {
				w.WriteHeader(http.StatusNotModified)
				return
			}
			writeJSON(w, `{"id":"x"}`)
		})
		doc, err := r.Get(t.Context(), "123", role, "x", "")
		if err != nil || doc.ETag != tt.want {
			t.Errorf("%s: validator %q, %v; want %q", name, doc.ETag, err, tt.want)
		}
		_, err = r.Get(t.Context(), "123", role, "x", doc.ETag)
		sent := got.Header.Get("If-None-Match") + got.Header.Get("If-Modified-Since")
		if sent != tt.want || errors.Is(err, cache.ErrNotModified) != (tt.want != "") {
			t.Errorf("%s: sent %q, %v", name, sent, err)
		}
		if list, err := r.List(t.Context(), "123", credits, "", nil); err == nil || list.ETag != "" {
			t.Errorf("%s: list with %q, %v", name, list.ETag, err)
		}
	}
}

func TestFaultsSayWhatToSet(t *testing.T) {
	const advice = "; if this means that the item does not exist, set origin.absent: "
	for _, tt := range []struct {
		status int
		body   string
		absent Absence
		want   string
	}{
		{404, "", Absence{}, "status 404 without JSON; " + routeAdvice},
		{204, "", Absence{}, "status 204" + advice + "{status: [204, 404, 410]}"},
		{410, "", Absence{Status: []int{404}}, "status 410" + advice + "{status: [404, 410]}"},
		{400, "{}", Absence{}, "status 400" + advice + "{status: [400, 404, 410]}"},
		{200, "", Absence{}, "document is empty or null" + advice + "{status: [200, 404, 410]}"},
		{200, "null", Absence{}, "document is empty or null" + advice + "{status: [200, 404, 410]}"},
	} {
		r := serve(t, Config{Absent: tt.absent}, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(tt.status)
			_, _ = io.WriteString(w, tt.body)
		})
		_, err := r.Get(t.Context(), "123", role, "x", "")
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%d: got %v, want %s", tt.status, err, tt.want)
		}
	}
}

func TestValueDoesNotRetainBody(t *testing.T) {
	r := serve(t, Config{}, func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, `{"v":1,"padding":"`+strings.Repeat("x", 100_000)+`"}`)
	})
	doc, err := r.Get(t.Context(), "123", role, "x", "")
	if err != nil || cap(doc.Value) > 64 {
		t.Errorf("%v, capacity %d", err, cap(doc.Value))
	}
}

func TestCallersContextEndsRead(t *testing.T) {
	hang := func(_ http.ResponseWriter, req *http.Request) { <-req.Context().Done() }
	inBubble(t, Config{}, hang, func(t *testing.T, r *Reader, _ *memoryNetwork) {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		for _, state := range []string{"during the read", "before the read"} {
			_, err := r.Get(ctx, "123", role, "x", "")
			if outcome(err) != reasonCanceled || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v", state, err)
			}
		}
	})
}

func TestMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	server := httptest.NewServer(http.HandlerFunc(
		func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, `{"id":"x"}`) }))
	defer server.Close()
	kinds := []Kind{{Name: "role", ItemPath: "/{key}", Document: testMapping{}}}
	r, err := New(NodeDefaults(Config{URL: server.URL}), kinds, slog.New(slog.DiscardHandler), reg)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for _, key := range []string{"x", "y", ".."} {
		_, _ = r.Get(t.Context(), "123", role, key, "")
	}
	got := map[string]float64{}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := []string{f.GetName()}
			for _, l := range m.GetLabel() {
				name = append(name, l.GetValue())
			}
			count := m.GetCounter().GetValue() + m.GetGauge().GetValue() +
				float64(m.GetHistogram().GetSampleCount())
			got[strings.Join(name, " ")] = count
		}
	}
	want := map[string]float64{
		"tenantry_origin_requests_total role ok": 1, "tenantry_origin_requests_total role mismatch": 1,
		"tenantry_origin_seconds": 2, "tenantry_origin_limit": 64,
		"tenantry_origin_waiting list": 0, "tenantry_origin_waiting item": 0,
		"tenantry_origin_waiting background": 0, "tenantry_origin_waiting audit": 0,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	cfg := NodeDefaults(Config{URL: server.URL})
	if _, err := New(cfg, nil, slog.New(slog.DiscardHandler), reg); err == nil {
		t.Error("a second reader with the same registry was accepted")
	}
}

func TestConfigErrors(t *testing.T) {
	_, err := New(NodeDefaults(Config{URL: "ftp://x", Timeout: -1, Concurrency: -1}),
		[]Kind{
			{Name: "a", ItemPath: "/x", Document: testMapping{}},
			{Name: "b", ItemPath: "/x/{key}/{key}", ListPath: "/x/{key}", Document: testMapping{}},
			{Name: "c", ItemPath: "x/{key}", Document: testMapping{}},
			{Name: "d", ItemPath: "/x/../{key}", Document: testMapping{}},
			{Name: "e", ItemPath: "/x/{tenant}-{key}", Document: testMapping{}},
			{Name: "f", ItemPath: "/x/{user}/{key}", Document: testMapping{}},
			{Name: "g", ItemPath: "/x/{key}?{tenant}=a", Document: testMapping{}},
			{Name: "h", ItemPath: "/x /{key}", Document: testMapping{}},
			{Name: "i", ItemPath: "/x/{key}"},
		}, slog.New(slog.DiscardHandler), nil)
	for _, part := range []string{
		"ftp://x", "timeout", "concurrency", "of a list", "kind a", "kind b", "kind c",
		"kind d", "kind e", "kind f", "kind g", "kind h", "kind i",
	} {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("error does not mention %q: %v", part, err)
		}
	}
	for _, url := range []string{
		"", "http://", "http://user:pass@host", "http://h?x", "http://h#x", "://pass",
	} {
		_, err := New(NodeDefaults(Config{URL: url}), nil, slog.New(slog.DiscardHandler), nil)
		if err == nil || strings.Contains(err.Error(), "pass") {
			t.Errorf("%q: %v", url, err)
		}
	}
}

// TestReplacedKinds replaces the kinds while a read is in flight. Reads of the old kind keep their
// path until the kinds are replaced again.
func TestReplacedKinds(t *testing.T) {
	arrived, answer := make(chan struct{}), make(chan struct{})
	r := serve(t, Config{Timeout: time.Minute}, func(w http.ResponseWriter, req *http.Request) {
		if strings.HasSuffix(req.URL.Path, "/slow") {
			close(arrived)
			<-answer
		}
		writeJSON(w, fmt.Sprintf(`{"v":%q}`, req.URL.Path))
	})
	get := func(k *cache.Kind, key string) string {
		doc, err := r.Get(t.Context(), "123", k, key, "")
		if err != nil {
			return err.Error()
		}
		return string(doc.Value)
	}
	slow := make(chan string)
	go func() { slow <- get(role, "slow") }()
	<-arrived
	next := Kind{Name: "role", Definition: 2, ItemPath: "/v2/{tenant}/{key}", Document: testMapping{}}
	replace := func() {
		apply, err := r.PrepareKinds([]Kind{next})
		if err != nil {
			t.Fatal(err)
		}
		apply()
	}
	replace()
	close(answer)
	changed := &cache.Kind{Name: "role", Definition: 2}
	got := []string{<-slow, get(role, "a"), get(changed, "a")}
	replace()
	got = append(got, get(changed, "a"), get(role, "a"))
	want := []string{
		`"/api/tenants/123/roles/slow"`, `"/api/tenants/123/roles/a"`, `"/v2/123/a"`, `"/v2/123/a"`,
		"origin malformed: " + ErrNotServed.Error(),
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("answers (-want +got):\n%s", diff)
	}
	next.ItemPath = "/{nobody}"
	if _, err := r.PrepareKinds([]Kind{next}); err == nil {
		t.Error("an invalid path was accepted")
	}
}
