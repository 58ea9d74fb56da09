package gateway

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"
)

func application() []Route {
	return []Route{
		{Pattern: "POST /leads", Operation: "create"},
		{Pattern: "GET /leads", Operation: "list"},
		{Pattern: "GET /leads/{$}", Operation: "list"},
		{Pattern: "GET /leads/{id}", Operation: "read"},
		{Pattern: "GET /leads/exportAll", Operation: "export"},
		{Pattern: "GET /files/secret", Operation: "secret"},
		{Pattern: "GET /files/keys/{$}", Operation: "keys"},
		{Pattern: "GET /files/admin/", Operation: "admin"},
		{Pattern: "GET /files/{rest...}", Public: true},
		{Pattern: "/", Operation: "other"},
	}
}

func mustRoutes(tb testing.TB, list []Route) *Routes {
	tb.Helper()
	routes, err := NewRoutes(list)
	if err != nil {
		tb.Fatal(err)
	}
	return routes
}

func TestFind(t *testing.T) {
	routes := mustRoutes(t, append(application(), Route{Pattern: "GET /robots.txt", Public: true}))
	expectRoutes(t, routes, map[string]any{
		"POST /leads": "create", "GET /leads": "list", "GET /leads/": "list", "HEAD /leads/7": "read",
		"GET /leads/7.json": "read", "GET /leads/7?next=../%2f": "read", "GET /leads/a%20b": "read",
		"GET /leads/100%25": "read", "GET /leads/%C3%A4": "read", "GET /leads/%37": "read",
		"GET /files/a/b.css": "", "GET /files/": "", "GET /files/.well-known": "", "GET /robots.txt": "",
		"DELETE /leads/7": "other", "GET /": "other", "GET /files/a?method=x&payment_method=y": "",

		"GET /files": noRoute, "GET /files/admin": noRoute,

		"GET /files/../leads": badSegment, "GET /files/./a": badSegment, "GET /files/..": badSegment,
		"GET //leads": badSegment, "GET /files//secret": badSegment, "GET /files/..%20/a": badSegment,
		"GET /files/%2e%2e/leads": encodedSyntax, "GET /files/.%2E": encodedSyntax,
		"GET /files/a%2Fb": encodedSyntax, "GET /files/a%5cb": encodedSyntax,
		"GET /files/%252e%252e/leads": badEncoding, "GET /files/%25%32%66": badEncoding,
		"GET /files/%2573ecret": badEncoding, "GET /files/%": badEncoding,
		"GET /files/%c0%af": badEncoding, "GET /files/%u002e": badEncoding,
		"GET /files/secret;x=1": badCharacter, "GET /files/..%3B/leads": badCharacter,
		`GET /files/..\leads`: badCharacter, "GET /files/secret#": badCharacter,
		"GET /files/secret%00": badCharacter, "GET /files/secret%0a": badCharacter,
		"GET http://app/files/a": notAPath, "OPTIONS *": notAPath,
		"GET /files/" + strings.Repeat("a", maxPathBytes): notAPath,

		"GET /files/SECRET": otherRoute, "GET /files/%C5%BFecret": otherRoute,
		"GET /files/secret/": otherRoute, "GET /files/secret.json": otherRoute,
		"GET /files/Secret.tar.gz/": otherRoute, "GET /files/secret.": otherRoute,
		"GET /files/secret%20": otherRoute, "GET /files/secret%3Fx": otherRoute,
		"GET /files/KEYS": otherRoute, "GET /files/ADMIN": otherRoute, "GET /files/Admin/x": otherRoute,
		"GET /files/admin.json": otherRoute, "GET /leads/exportall": otherRoute,
		"GET /%66iles/a": otherRoute, "GET /files/%73ecret": otherRoute,
		"GET /LEADS/7": otherRoute, "POST /leads/": otherRoute, "POST /leads.json": otherRoute,

		"get /files/a": badMethod, "POST /leads?_method=DELETE": otherMethod,
		"POST /leads?a=1;%5FMETHOD=PUT": otherMethod, "POST /leads?.method=PUT": otherMethod,
		"POST /leads?_method[]=PUT": otherMethod,
	})
}

// expectRoutes compares the refusal of each request, or its operation and its tenant.
func expectRoutes(t *testing.T, routes *Routes, cases map[string]any) {
	t.Helper()
	for line, want := range cases {
		method, target, _ := strings.Cut(line, " ")
		m := routes.find(method, target, "tenant")
		var got any = m.refused
		if m.refused == "" {
			got = strings.TrimSpace(m.route.Operation + " " + m.tenant)
		}
		if got != want {
			t.Errorf("%.60s: got %q, want %q", line, got, want)
		}
	}
}

func TestInvalidRoutes(t *testing.T) {
	first := Route{Pattern: "GET /leads/{id}/notes", Operation: "a"}
	with := func(pattern string) Route { return Route{Pattern: pattern, Operation: "b"} }
	for route, want := range map[Route]string{
		{}:                               "has no route",
		{Pattern: "/a"}:                  "has no operation",
		{Pattern: "/a", Operation: "\n"}: "invalid operation",
		{Pattern: "/a", Public: true, Operation: "a"}:    "is public",
		{Pattern: "/a", Public: true, SkipCredits: true}: "is public",
		{Pattern: "/a", Public: true, Current: true}:     "is public",
		with("get /a"):               "a method in capitals",
		with("GET example.com/a"):    "without a host",
		with(" "):                    "a method in capitals",
		with("GET /leads/:id"):       "another router",
		with("GET /leads/*"):         "another router",
		with("GET /leads?all=1"):     "has a query",
		with("GET /leads/{id"):       "invalid route",
		with("GET /a/../b"):          "invalid route",
		with("GET /a;b"):             "would refuse each request",
		with("GET /leads/{x}/notes"): `conflicts with "GET /leads/{id}/notes"`,
		with("GET /{a}/{a}"):         "two wildcards have the name",
		with("GET /{a}.{b}"):         "is not a wildcard",
		with("GET /v{a}"):            "is not a wildcard",
		with("GET /{$}/a"):           "is not a wildcard",
		with("GET /{a...}.pdf"):      "remove all that follows",
		with("GET /{a...}/b"):        "remove all that follows",
		with("GET /{a}%"):            "invalid encoding",
		with("GET /{a}%2Fb"):         "would refuse each request",
		{Pattern: "/{a}", Public: true, EncodedSlashes: "b"}: `has no wildcard "b"`,
	} {
		_, err := NewRoutes([]Route{first, route})
		e, ok := errors.AsType[*RouteError](err)
		if !ok || e.Index != 1 || !strings.Contains(e.Error(), want) ||
			strings.Contains(e.Error(), ".go:") {
			t.Errorf("%+v: got %v, want %s", route, err, want)
		}
	}
}

// router returns the route that an application selects for a path, or nil. It takes the first one
// that matches, and shares no code with the gateway.
func router(list []Route) func(path string) *Route {
	toRegexp := strings.NewReplacer("{$}", "", "{rest...}", ".*", "{id}", "[^/]+", ".", `\.`)
	expressions := make([]*regexp.Regexp, len(list))
	for i, r := range list {
		pattern := strings.TrimPrefix(r.Pattern, "GET ")
		if strings.HasSuffix(pattern, "/") {
			pattern += "{rest...}"
		}
		expressions[i] = regexp.MustCompile("^" + toRegexp.Replace(pattern) + "$")
	}
	return func(path string) *Route {
		if path == "/files" { // the application redirects to its public files
			return nil
		}
		for i, e := range expressions {
			if e.MatchString(path) {
				return &list[i]
			}
		}
		return nil
	}
}

// withNewerPatterns adds suffixes, an overlap, and encoded slashes. Of two routes that overlap, the
// guarded one comes first.
func withNewerPatterns() []Route {
	return append([]Route{
		{Pattern: "GET /files/{id}.pdf", Operation: "report"},
		{Pattern: "GET /files/{id}:run", Operation: "run"},
		{Pattern: "GET /files/{id}/keys", Operation: "keys"},
		{Pattern: "GET /files/a/{id}/secret", Operation: "secret"},
		{Pattern: "GET /files/a/{id}", Public: true, EncodedSlashes: "id"},
	}, application()...)
}

// otherForms returns the paths that servers and frameworks make of a target.
func otherForms(target string) []string {
	p, _, _ := strings.Cut(target, "?")
	forms := []string{p}
	for range 2 {
		if p, _ = url.PathUnescape(p); p != "" {
			forms = append(forms, p)
		}
	}
	for _, change := range []func(string) string{
		func(p string) string { p, _, _ = strings.Cut(p, "#"); return p },
		func(p string) string { p, _, _ = strings.Cut(p, ";"); return p },
		func(p string) string { return strings.ReplaceAll(p, `\`, "/") },
		path.Clean, strings.ToLower,
		func(p string) string { return strings.TrimSuffix(p, path.Ext(p)) },
	} {
		for _, form := range forms {
			if changed := change(form); changed != form {
				forms = append(forms, changed)
			}
		}
	}
	return forms
}

// checkPublic fails if a target reaches a public route, and another form of it a guarded one. It
// reports whether the target is public.
func checkPublic(t *testing.T, routes *Routes, selects func(string) *Route, target string) bool {
	t.Helper()
	m := routes.find(http.MethodGet, target, "")
	if m.refused != "" || !m.route.Public {
		return false
	}
	for _, form := range otherForms(target) {
		if r := selects(form); r != nil && !r.Public {
			t.Errorf("%q is public, but %q selects %s", target, form, r.Pattern)
		}
	}
	return true
}

func FuzzPublicPath(f *testing.F) {
	for _, seed := range []string{
		"/files/a.css", "/files/../leads", "/files/%2e%2e/leads", "/files/secret.json", "/files/SECRET/",
		"/files/a;/../secret", `/files\..\leads`, "/files/%2573ecret", "/files/7.PDF", "/files/7%3Arun",
		"/files/a/keys", "/files/a/b%2Fc", "/files/a/b%2Fsecret", "/files/a/..%2Fsecret",
	} {
		f.Add(seed)
	}
	routes, selects := mustRoutes(f, withNewerPatterns()), router(withNewerPatterns())
	f.Fuzz(func(t *testing.T, target string) { checkPublic(t, routes, selects, target) })
}

func TestRandomPathsStayPublic(t *testing.T) {
	routes, selects := mustRoutes(t, withNewerPatterns()), router(withNewerPatterns())
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{
		"/", "/", "/", "a", "secret", "SECRET", "%73ecret", "admin", "keys", "leads", ".", "..", ".json",
		"%2e", "%2f", "%25", "2e", `\`, ";", "#", "?", "%3F", "%20", "a/", "a/b%2F", ".pdf", ".PDF",
		":run", "%3Arun",
	}
	public := 0
	for range 3000 {
		var target strings.Builder
		target.WriteString("/files/")
		for range random.IntN(5) {
			target.WriteString(parts[random.IntN(len(parts))])
		}
		if checkPublic(t, routes, selects, target.String()) {
			public++
		}
	}
	if public < 300 {
		t.Errorf("only %d paths were public", public)
	}
}

func FuzzRoutes(f *testing.F) {
	f.Add("GET /a/{id}", "/A/{rest...}")
	f.Add("/{id}.pdf/a", "/b.pdf/{id}:run")
	f.Add("/a%2fb/{$}", "POST\t/")
	f.Fuzz(func(t *testing.T, a, b string) {
		routes, err := NewRoutes([]Route{{Pattern: a, Operation: "a"}, {Pattern: b, Public: true}})
		if err != nil {
			return
		}
		if m := routes.findPattern(http.MethodGet, b, "id"); m.route == nil && m.refused == "" {
			t.Error("neither a route nor a refusal")
		}
	})
}

func FuzzParseBatch(f *testing.F) {
	f.Add(`{"subject":{"type":"user","id":"a"},"action":{"name":"b"},"options":{},
		"evaluations":[{"resource":{"type":"route","id":"/"}}]}`)
	f.Add(`{"options":{"evaluations_semantic":{}},"evaluations":[null]}`)
	f.Fuzz(func(t *testing.T, body string) {
		b, err := parseBatch([]byte(body), true)
		if err == nil && (len(b.items) == 0 || len(b.items) > 200) {
			t.Errorf("%d items", len(b.items))
		}
	})
}

func TestNoSpellingEvadesACurrentRoute(t *testing.T) {
	routes, err := NewRoutes([]Route{
		{Pattern: "/a/{rest...}", Operation: "a"}, {Pattern: "/a/close", Operation: "a", Current: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]refusal{
		"/a/close": "", "/a/open": "", "/a/CLOSE": otherRoute, "/a/close/": otherRoute,
	} {
		if got := routes.find("POST", path, "").refused; got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}
