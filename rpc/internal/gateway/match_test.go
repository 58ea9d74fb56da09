package gateway

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestOverlaps(t *testing.T) {
	expectRoutes(t, mustRoutes(t, []Route{
		{Pattern: "/apps/{id}/alerts", Operation: "alerts"},
		{Pattern: "/apps/{app-id}/logs", Operation: "logs"},
		{Pattern: "/apps/sizes/{size}", Public: true},
		{Pattern: "/apps/sizes/logs", Operation: "named"},
		{Pattern: "GET /{page}", Operation: "page"},
		{Pattern: "/health", Operation: "health"},
		{Pattern: "OPTIONS /{rest...}", Public: true},
	}), map[string]any{
		"GET /apps/7/alerts": "alerts", "GET /apps/sizes/xl": "", "GET /apps/sizes/logs": "named",
		"GET /health": "health", "OPTIONS /a": "",

		"GET /apps/sizes/alerts": twoRoutes, "OPTIONS /apps/7/logs": twoRoutes,
		"GET /apps/sizes/%61lerts": twoRoutes, "GET /apps/sizes/ALERTS": otherRoute,
		"GET /apps/sizes/alerts.json": otherRoute, "GET /apps/SIZES/alerts": otherRoute,
	})
}

func TestSuffixes(t *testing.T) {
	expectRoutes(t, mustRoutes(t, []Route{
		{Pattern: "/r/{id}", Operation: "read"},
		{Pattern: "/r/{id}.pdf", Operation: "pdf"},
		{Pattern: "/r/{id}.gz", Operation: "gz"},
		{Pattern: "/r/{id}.tar", Operation: "tar"},
		{Pattern: "/r/{id}.tar.gz", Operation: "tgz"},
		{Pattern: "/r/{id}:run", Operation: "run"},
		{Pattern: "/r/{id}.git/refs", Operation: "refs"},
		{Pattern: "/r/all.pdf", Operation: "all"},
		{Pattern: "/r/export", Operation: "export"},
	}), map[string]any{
		"GET /r/7": "read", "GET /r/7.pdf": "pdf", "GET /r/a%20b.v2.pdf": "pdf", "GET /r/.pdf": "read",
		"GET /r/7.gz": "gz", "GET /r/7.tar.gz": "tgz", "GET /r/7:run": "run", "GET /r/all.pdf": "all",
		"GET /r/7.git/refs": "refs", "GET /r/7/refs": noRoute, "GET /r/7%2Epdf": encodedSyntax,

		"GET /r/7.PDF": otherRoute, "GET /r/7.pdf.json": otherRoute, "GET /r/7.%70df": otherRoute,
		"GET /r/7%3Arun": otherRoute, "GET /r/export.pdf": otherRoute, "GET /r/ALL.pdf": otherRoute,
		"GET /r/7%3F.pdf": otherRoute, "GET /r/7.pdf%3F": otherRoute, "GET /r/7.pdf.gz": otherRoute,
	})
}

func TestLiteralPathsAreNotAmbiguous(t *testing.T) {
	expectRoutes(t, mustRoutes(t, []Route{
		{Pattern: "/leads", Operation: "list"},
		{Pattern: "/leads.csv", Operation: "csv"},
		{Pattern: "/leads/{$}", Operation: "slash"},
		{Pattern: "/Leads", Operation: "capital"},
		{Pattern: "/leads/{id}/notes", Operation: "notes"},
		{Pattern: "/leads/{id}/notes.csv", Operation: "export"},
		{Pattern: "/leads/all/notes", Operation: "all"},
		{Pattern: "/{rest...}", Public: true},
	}), map[string]any{
		"GET /leads": "list", "GET /leads.csv": "csv", "GET /leads/": "slash", "GET /Leads": "capital",
		"GET /leads/7/notes.csv": "export",

		"GET /LEADS": otherRoute, "GET /leads.CSV": otherRoute, "GET /leads.xml": otherRoute,
		"GET /leads/all/notes.csv": otherRoute, "GET /leads/7/notes.xml": otherRoute,
	})
}

func TestEncodedSlashes(t *testing.T) {
	expectRoutes(t, mustRoutes(t, []Route{
		{Pattern: "/p/{id}", Operation: "read", EncodedSlashes: "id"},
		{Pattern: "/p/{id}/keys", Operation: "keys"},
		{Pattern: "/p/{id}/tags/{tag}", Operation: "tag", EncodedSlashes: "id"},
		{Pattern: "/p/{id}/files/{path...}", Operation: "file", EncodedSlashes: "id path"},
		{Pattern: "/{rest...}", Operation: "other"},
	}), map[string]any{
		"GET /p/a%2Fb": "read", "GET /p/a%2fb%2Fc/tags/1": "tag", "GET /p/a%2Fb/files/c/d%2Fe": "file",

		"GET /p/a%2Fb/keys": encodedSyntax, "GET /p/a/tags/b%2Fc": encodedSyntax,
		"GET /p%2Fa": encodedSyntax, "GET /p/a%5Cb": encodedSyntax, "GET /p/a%2F%2e%2e": encodedSyntax,
		"GET /p/a%2F..%2Fb": badSegment, "GET /p/a%2F%2Fb": badSegment, "GET /p/%2Fa": badSegment,
		"GET /p/a%252Fb": badEncoding, "GET /p/a%1Fb": badCharacter,
		"GET /p/a%2Fkeys": otherRoute, "GET /p/a%2FKeys.json": otherRoute,
		"GET /p/a%2Fkeys%3F": otherRoute,
	})
}

func TestTenantInWildcard(t *testing.T) {
	expectRoutes(t, mustRoutes(t, []Route{
		{Pattern: "/orgs/{tenant}/leads", Operation: "read"},
		{Pattern: "/orgs/{tenant}.json", Operation: "read"},
		{Pattern: "/orgs/{tenant}", Operation: "read"},
		{Pattern: "/{tenant}/{rest...}", Operation: "read"},
	}), map[string]any{
		"GET /orgs/t/leads": "read t", "GET /orgs/%74/leads": "read t", "GET /orgs/t.json": "read t",
		"GET /t/a": "read t", "GET /orgs/a.example/leads": "read a.example",

		"GET /ORGS/t/leads": otherRoute, "GET /orgs/t.JSON": otherRoute,
	})
}

// muxRoute is the handler of a route in a ServeMux.
type muxRoute struct {
	http.Handler

	pattern string
}

// drawTable returns routes that a ServeMux accepts.
func drawTable(pick func(...string) string) (list []Route, _ *http.ServeMux) {
	mux := http.NewServeMux()
	for range 12 {
		var segments []string
		for i := 0; i < 3 && pick("", "more", "more") != ""; i++ {
			segments = append(segments, pick("a", "b", "%C3%A4", fmt.Sprintf("{w%d}", i)))
		}
		segments = append(segments, pick("a", "b", "a.x", "A", "{id}", "{id}", "", "{$}", "{rest...}"))
		pattern := pick("", "GET ", "GET ", "HEAD ", "POST ") + "/" + strings.Join(segments, "/")
		func() {
			defer func() { _ = recover() }() // it conflicts with an earlier one
			mux.Handle(pattern, muxRoute{pattern: pattern})
			list = append(list, Route{Pattern: pattern, Operation: "a"})
		}()
	}
	return list, mux
}

// TestSelectsAsServeMux gives all routes one operation, so that no path is ambiguous.
func TestSelectsAsServeMux(t *testing.T) {
	selected := 0
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 1))
		pick := func(all ...string) string { return all[random.IntN(len(all))] }
		list, mux := drawTable(pick)
		routes := mustRoutes(t, list)
		for range 100 {
			var segments []string
			for range random.IntN(4) {
				segments = append(segments, pick("a", "b", "c", "%C3%A4"))
			}
			target := "/" + strings.Join(append(segments, pick("a", "b", "c", "a.x", "A", "")), "/")
			method := pick("GET", "HEAD", "POST", "PUT")

			u, _ := url.Parse(target)
			handler, _ := mux.Handler(&http.Request{Method: method, URL: u})
			want := string(noRoute)
			if r, ok := handler.(muxRoute); ok {
				want = r.pattern
				selected++
			}
			m := routes.find(method, target, "")
			got := string(m.refused)
			if got == "" {
				got = m.route.Pattern
			}
			if got != want {
				t.Fatalf("seed %d: %s %s: got %s, want %s, of %v", seed, method, target, got, want, list)
			}
		}
	}
	if selected < 10_000 {
		t.Errorf("only %d requests had a route", selected)
	}
}
