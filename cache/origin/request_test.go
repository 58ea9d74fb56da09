package origin

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

func TestTenantAndKeyAreSentUnchanged(t *testing.T) {
	lines := make(chan string, 1)
	base := serveRaw(t, func(c net.Conn, requestLine string) {
		lines <- requestLine
		io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}")
	})
	r := newReader(t, Config{URL: base + "/base/"})
	for key, want := range map[string]string{
		"a/b": "a%2Fb", "../x": "..%2Fx", "/": "%2F", "%2e%2e": "%252e%252e", "%2F": "%252F",
		"%": "%25", "%zz": "%25zz", "a?b": "a%3Fb", "a#b": "a%23b", "a;b": "a%3Bb", "ü": "%C3%BC",
		"a b": "a%20b", " ": "%20", "+": "+", "a&b=c": "a&b=c", "a:b@c": "a:b@c", "a,b": "a%2Cb",
		`a\b`: "a%5Cb", "...": "...", "a..": "a..", "\u2028": "%E2%80%A8",
		"../../../etc/passwd":    "..%2F..%2F..%2Fetc%2Fpasswd",
		"http://evil/":           "http:%2F%2Fevil%2F",
		"{tenant}":               "%7Btenant%7D",
		"{key}":                  "%7Bkey%7D",
		"a[0]'(!)*":              "a%5B0%5D%27%28%21%29%2A",
		strings.Repeat("k", 512): strings.Repeat("k", 512),
	} {
		if _, err := r.Get(t.Context(), "t.-_1", role, key, ""); err != nil {
			t.Errorf("%q: %v", key, err)
			continue
		}
		if got := <-lines; got != "GET /base/api/tenants/t.-_1/roles/"+want+" HTTP/1.1\r\n" {
			t.Errorf("%q: got %q", key, got)
		}
	}
}

func TestInvalidNamesAreNotSent(t *testing.T) {
	var requests atomic.Int64
	r := serve(t, Config{}, func(http.ResponseWriter, *http.Request) { requests.Add(1) })
	for _, key := range []string{
		"", ".", "..", "a\x00", "a\nb", "\x7f", "\u0085", "\xff", strings.Repeat("k", 513),
	} {
		_, err := r.Get(t.Context(), "123", role, key, "")
		if !errors.Is(err, errName) || outcome(err) != reasonMalformed {
			t.Errorf("key %q: %v", key, err)
		}
	}
	for _, tenant := range []string{
		"", ".", "..", "a/b", "a b", "ü", "a\r\nX: y", strings.Repeat("t", 65),
	} {
		if _, err := r.Get(t.Context(), tenant, role, "x", ""); !errors.Is(err, errName) {
			t.Errorf("tenant %q: %v", tenant, err)
		}
		if _, err := r.List(t.Context(), tenant, role, "", nil); !errors.Is(err, errName) {
			t.Errorf("list, tenant %q: %v", tenant, err)
		}
	}
	if _, err := r.List(t.Context(), "123", credits, "", nil); !errors.Is(err, ErrNotServed) {
		t.Errorf("list of a kind without a list path: %v", err)
	}
	if n := requests.Load(); n != 0 {
		t.Errorf("the origin got %d requests", n)
	}
}

func TestHostileOrigins(t *testing.T) {
	t.Parallel()
	const (
		noLength = ok200 + "\r\n"
		chunked  = ok200 + "Transfer-Encoding: chunked\r\n\r\n"
		notFound = "HTTP/1.1 404 No\r\nContent-Type: application/json\r\n\r\n"
		upgrade  = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n"
	)
	length := func(n string) string { return ok200 + "Content-Length: " + n + "\r\n\r\n" }
	tests := map[string]struct {
		respond func(net.Conn)
		want    string
	}{
		"no response": {sendAndHang(""), reasonTimeout},
		"head stops":  {sendAndHang("HTTP/1.1 200 OK\r\nX: "), reasonTimeout},
		"no body":     {sendAndHang(length("10")), reasonTimeout},
		"body stops":  {sendAndHang(length("10") + "{"), reasonTimeout},
		"slow head":   {sendSlowly("HTTP/1.1 200 OK\r\nX:"), reasonTimeout},
		"slow body":   {sendSlowly(noLength + "{"), reasonTimeout},
		"slow 404":    {sendSlowly(notFound), reasonTimeout},
		"slow 500":    {sendSlowly("HTTP/1.1 500 No\r\n\r\n"), reasonStatus},
		"small 500 stops": {
			sendAndHang("HTTP/1.1 500 No\r\nContent-Length: 10\r\n\r\n{"), reasonStatus,
		},

		"closes at once":                {send(""), reasonConnect},
		"closes in the head":            {send("HTTP/1.1 200 OK\r\n"), reasonConnect},
		"closes in the body":            {send(length("10") + "{}"), reasonConnect},
		"closes in a chunk":             {send(chunked + "9\r\n{}"), reasonConnect},
		"closes before the last chunk":  {send(chunked + "2\r\n{}\r\n"), reasonConnect},
		"closes without Content-Length": {send(noLength + `{"id":`), reasonMalformed},
		"101 and closes":                {send(upgrade), reasonStatus},
		"101 and stays":                 {sendAndHang(upgrade), reasonStatus},

		"endless head":  {sendEndless("HTTP/1.1 200 OK\r\nX: "), reasonConnect},
		"endless body":  {sendEndless(noLength + `{"v":"`), reasonOversized},
		"endless chunk": {sendEndless(chunked + "fffffff\r\n"), reasonOversized},
		"endless 404":   {sendEndless(notFound + `"`), reasonStatus},
		"endless 1xx": {
			sendEndless(strings.Repeat("HTTP/1.1 103 Hint\r\nX: y\r\n\r\n", 100)), reasonConnect,
		},

		"not HTTP":          {send("hello\r\n\r\n"), reasonConnect},
		"two lengths":       {send(length("2\r\nContent-Length: 3") + "{} "), reasonConnect},
		"negative length":   {send(length("-2") + "{}"), reasonConnect},
		"huge length":       {sendAndHang(length("99999999999") + "{"), reasonOversized},
		"data after body":   {send(length("2") + "{}garbage"), "ok"},
		"second response":   {send(length("2") + "{}" + length("9") + `{"id":"y"`), "ok"},
		"no Content-Length": {send(noLength + "{}"), "ok"},
		"HTTP/1.0":          {send("HTTP/1.0 200 OK\r\n\r\n{}"), "ok"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			base := serveRaw(t, func(c net.Conn, _ string) { tt.respond(c) })
			timeout := timeoutFor(tt.want, 400*time.Millisecond)
			r := newReader(t, Config{URL: base, Timeout: timeout, MaxBytes: 1 << 20})
			started := time.Now()
			_, err := r.Get(t.Context(), "123", role, "x", "")
			if outcome(err) != tt.want {
				t.Errorf("got %v, want %s", err, tt.want)
			}
			checkDuration(t, started, tt.want, timeout)
			r.Close()
		})
	}
}

func TestUnreachableOrigins(t *testing.T) {
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closed.Close()
	untrusted := httptest.NewUnstartedServer(http.NotFoundHandler())
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	const unknownHost = "http://no-such-host.invalid"
	for _, base := range []string{
		"http://" + closed.Addr().String(), unknownHost, untrusted.URL,
		strings.Replace(plain.URL, "http:", "https:", 1),
	} {
		r := newReader(t, Config{URL: base, Timeout: 5 * time.Second})
		_, err := r.Get(t.Context(), "123", role, "x", "")
		dnsTimeout := base == unknownHost && outcome(err) == reasonTimeout
		if outcome(err) != reasonConnect && !dnsTimeout {
			t.Errorf("%s: got %v", base, err)
		}
	}
	r := newReader(t, Config{URL: untrusted.URL})
	_, err = r.Get(t.Context(), "123", role, "x", "")
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok {
		t.Errorf("untrusted certificate: error does not wrap its cause: %v", err)
	}
}

// In real time, the body of an error may arrive after peekTimeout, which costs its connection.
func TestConnectionsAreReused(t *testing.T) {
	inBubble(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
		switch {
		case strings.HasSuffix(req.URL.Path, "/error"):
			w.WriteHeader(http.StatusInternalServerError)
			io.WriteString(w, "sorry")
		case strings.HasSuffix(req.URL.Path, "/absent"):
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusNotFound)
			io.WriteString(w, "{}")
		default:
			writeJSON(w, "{}")
		}
	}, func(t *testing.T, r *Reader, network *memoryNetwork) {
		for range 5 {
			for _, key := range []string{"present", "error", "absent"} {
				_, _ = r.Get(t.Context(), "123", role, key, "")
			}
		}
		if n := network.dials.Load(); n != 1 {
			t.Errorf("%d connections for sequential reads, want 1", n)
		}
	})
}

func TestRedirects(t *testing.T) {
	var otherRequests atomic.Int64
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		otherRequests.Add(1)
		writeJSON(w, "{}")
	}))
	defer other.Close()
	tests := map[string]struct {
		kind    *cache.Kind // role if nil
		key, to string      // key is x if empty
		want    string
	}{
		"same item, new API version": {to: "/v2/tenants/123/roles/x", want: "ok"},
		"relative, same item":        {to: "../../../../v2/tenants/../123/roles/x?y=1#frag", want: "ok"},
		"absolute, same item":        {to: "http://{host}/v2/123/roles/x", want: "ok"},
		"escaped key":                {key: "a/b", to: "/v2/123/roles/a%2Fb", want: "ok"},
		"relative, other tenant":     {to: "../../124/roles/x?y=1#frag", want: reasonRedirect},
		"cleaned path":               {key: "../x", to: "/api/tenants/123/x", want: reasonRedirect},
		"unescaped key":              {key: "a/b", to: "/v2/123/roles/a/b", want: reasonRedirect},
		"cleaned path with the same end": {
			kind: credits, key: "../x", to: "/api/tenants/123/x/credits", want: reasonRedirect,
		},
		"other key":        {to: "/v2/123/roles/y", want: reasonRedirect},
		"other tenant":     {to: "/v2/124/roles/x", want: reasonRedirect},
		"longer tenant":    {to: "/v2/9123/roles/x", want: reasonRedirect},
		"additional slash": {to: "/v2/123/roles/x/", want: "ok"},
		"two slashes":      {to: "/v2/123/roles/x//", want: reasonRedirect},
		"other escapes":    {key: "a,ü", to: "/v2/123/roles/a,%c3%bc", want: "ok"},
		"other host":       {to: other.URL + "/api/tenants/123/roles/x", want: reasonRedirect},
		"other host, no scheme": {
			to:   "//" + strings.TrimPrefix(other.URL, "http://") + "/api/tenants/123/roles/x",
			want: reasonRedirect,
		},
		"https without TLS": {to: "https://{host}/api/tenants/123/roles/x", want: reasonConnect},
		"file":              {to: "file:///api/tenants/123/roles/x", want: reasonRedirect},
		"with a user":       {to: "http://u:p@{host}/v2/123/roles/x", want: reasonRedirect},
		"loop":              {to: "/api/tenants/123/roles/x", want: reasonRedirect},
		"invalid URL":       {to: "http://[::1", want: reasonRedirect},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			requests := 0
			r := serve(t, Config{Header: bearer("s3cret")}, func(w http.ResponseWriter, req *http.Request) {
				requests++
				if !strings.HasPrefix(req.URL.Path, "/api/") {
					writeJSON(w, "{}")
					return
				}
				w.Header().Set("Location", strings.Replace(tt.to, "{host}", req.Host, 1))
				w.WriteHeader(http.StatusFound)
			})
			kind, key := role, "x"
			if tt.kind != nil {
				kind = tt.kind
			}
			if tt.key != "" {
				key = tt.key
			}
			if _, err := r.Get(t.Context(), "123", kind, key, ""); outcome(err) != tt.want {
				t.Errorf("got %v, want %s", err, tt.want)
			}
			limit := 2
			if name == "loop" {
				limit = maxRedirects + 1
			}
			if requests > limit {
				t.Errorf("%d requests, want at most %d", requests, limit)
			}
		})
	}
	if n := otherRequests.Load(); n != 0 {
		t.Errorf("the other host got %d requests", n)
	}
}

// TestRedirectToTLS follows a redirect from http to https. A redirect back to http stays on https.
func TestRedirectToTLS(t *testing.T) {
	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if !strings.HasSuffix(req.URL.Path, "/") {
			http.Redirect(w, req, "http://"+req.Host+req.URL.Path+"/", http.StatusMovedPermanently)
			return
		}
		writeJSON(w, `{"id":"x"}`)
	}))
	defer secure.Close()
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		http.Redirect(w, req, secure.URL+req.URL.Path, http.StatusMovedPermanently)
	}))
	defer plain.Close()
	settings := secure.Client().Transport.(*http.Transport).TLSClientConfig
	r := newReader(t, Config{URL: plain.URL, TLS: settings})
	if doc, err := r.Get(t.Context(), "123", role, "x", ""); err != nil || doc.Key != "x" {
		t.Errorf("%+v, %v", doc, err)
	}
	r.Close()
}

// The caller also uses its TLS settings for HTTP/2, which the reader does not speak.
func TestSharedTLSSettings(t *testing.T) {
	secure := httptest.NewUnstartedServer(http.HandlerFunc(
		func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, `{"id":"x"}`) }))
	secure.EnableHTTP2 = true
	secure.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	secure.StartTLS()
	defer secure.Close()
	res, err := secure.Client().Get(secure.URL)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()

	settings := secure.Client().Transport.(*http.Transport).TLSClientConfig
	r := newReader(t, Config{URL: secure.URL, TLS: settings})
	defer r.Close()
	if doc, err := r.Get(t.Context(), "123", role, "x", ""); err != nil || doc.Key != "x" {
		t.Errorf("%+v, %v", doc, err)
	}
}

// TestPathTemplates sends a tenant and a key in templates of several forms.
func TestPathTemplates(t *testing.T) {
	base := &url.URL{Scheme: "http", Host: "h", Path: "/base"}
	for template, want := range map[string]string{
		"/{tenant}/{key}/":            "/base/t-1/a%2Fb%20%C3%BC/",
		"/{tenant}/{key}.json":        "/base/t-1/a%2Fb%20%C3%BC.json",
		"/x/{tenant}:{key}":           "/base/x/t-1:a%2Fb%20%C3%BC",
		"/größe/{key}":                "/base/gr%C3%B6%C3%9Fe/a%2Fb%20%C3%BC",
		"/gr%C3%B6%C3%9Fe/{key}":      "/base/gr%C3%B6%C3%9Fe/a%2Fb%20%C3%BC",
		"/x?t={tenant}&id={key}&f=ö":  "/base/x?t=t-1&id=a%2Fb%20%C3%BC&f=%C3%B6",
		"/x/{tenant}?id=eq.{key}&s=*": "/base/x/t-1?id=eq.a%2Fb%20%C3%BC&s=*",
	} {
		parsed, err := parseTemplate(template, true)
		if err != nil {
			t.Errorf("%s: %v", template, err)
			continue
		}
		to, err := parsed.expand(base, "t-1", "a/b ü")
		if err != nil || to.url.RequestURI() != want || !to.isItem(to.url) {
			t.Errorf("%s: got %s, %v, want %s", template, to.url.RequestURI(), err, want)
		}
	}
	for _, template := range []string{
		"", "x/{key}", "//{key}", "/{key}/{key}", "/{key}?id={key}", "/x", "/{user}/{key}", "/{key",
		"/{key}}",
		"/{tenant}{key}", "/{tenant}-{key}", "/{key}.{tenant}", "/{tenant}_x/{tenant}/{key}", "/a//{key}",
		"/./{key}", "/../{key}", "/%2e%2e/{key}", "/.{key}", "/{key}.", "/a%2Fb/{key}", "/a b/{key}",
		"/{key};v=1", `/a\b/{key}`, "/%zz/{key}", "/{key}#x", "/{key}?a b", "/{key}?a#b", "/x?{key}=1",
		"/{key}?a=%zz",
	} {
		if err := CheckPath(template, true); err == nil {
			t.Errorf("%q was accepted", template)
		}
	}
}

// Every valid key becomes exactly one path segment, from which it can be restored.
func FuzzExpand(f *testing.F) {
	for _, seed := range []string{"x", "../x", "a/b", "%2e%2e", "a?b#c;d", "ü +"} {
		f.Add(seed)
	}
	tmpl, err := parseTemplate("/api/{tenant}/{key}/credits?id={key}", true)
	if err == nil {
		f.Fatal("{key} twice")
	}
	tmpl, err = parseTemplate("/api/{tenant}/{key}/credits", true)
	if err != nil {
		f.Fatal(err)
	}
	base := &url.URL{Scheme: "http", Host: "h"}
	f.Fuzz(func(t *testing.T, key string) {
		if checkKey(key) != nil {
			return
		}
		to, err := tmpl.expand(base, "t", key)
		if err != nil {
			t.Fatalf("%q: %v", key, err)
		}
		segments := strings.Split(to.url.RequestURI(), "/")
		if len(segments) != 5 || strings.ContainsAny(segments[3], "?#;\\ ") {
			t.Fatalf("%q: %q", key, segments)
		}
		restored, err := url.PathUnescape(segments[3])
		if err != nil || restored != key || !to.isItem(to.url) {
			t.Fatalf("%q: restored %q, %v", key, restored, err)
		}
	})
}
