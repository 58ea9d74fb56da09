package measure

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

// largeAPI returns 300 routes in the shapes of large public APIs, and a request for each.
func largeAPI() (routes string, requests []string) {
	shapes := []string{
		"GET ", "POST ", "GET .csv", "GET /search", "POST :batchGet",
		"GET /{id}", "PATCH /{id}", "DELETE /{id}", "GET /{id}.json", "GET /{id}.tar.gz",
		"POST /{id}:cancel", "GET /{id}/alerts", "GET /sizes/{size}", "GET /{id}/comments",
		"GET /comments/{comment-id}", "PUT /{id}/comments/{comment-id}/reactions", "GET /{id}/events/{$}",
		"GET /{id}/contents/{path...}", "GET /{id}/branches/{branch}", "GET /{id}/Usage/Daily.json",
	}
	values := strings.NewReplacer("{tenant}", "123", "{id}", "8f14e45f", "{size}", "xl",
		"{comment-id}", "7", "{$}", "", "{path...}", "docs/a%20b.md", "{branch}", "fix%2Flogin")
	var table strings.Builder
	for resource := range strings.FieldsSeq("apps builds calls databases deployments domains hooks " +
		"invoices issues messages orders pipelines projects releases repos") {
		for i, shape := range shapes {
			route := strings.Replace(shape, " ", " /api/v2/orgs/{tenant}/"+resource, 1)
			needs := []string{"create", "create", "read, skip_credits: true"}[i%3]
			if strings.Contains(route, "{branch}") {
				needs += ", encoded_slashes: branch"
			}
			fmt.Fprintf(&table, "    - {route: %q, operation: crm.leads.%s}\n", route, needs)
			requests = append(requests, values.Replace(route))
		}
	}
	return table.String(), requests
}

func checkLargeAPI(t *testing.T) {
	routes, requests := largeAPI()
	g := startGuardedApp(t, "nginx", "routes:\n", "routes:\n"+routes)
	proxy, user := g.startProxy(g.node.url), g.login("123", "user-1")
	for _, line := range requests {
		if got := g.send(proxy, line, user); got[0] != '2' {
			t.Errorf("%s: %s", line, got)
		}
	}
	g.expect(proxy, "403 path_refused", "GET /api/v2/orgs/123/apps/sizes/alerts", user)
}

// BenchmarkGateway compares requests through nginx with those whose auth_request goes to a handler
// that does nothing.
func BenchmarkGateway(b *testing.B) {
	routes, requests := largeAPI()
	g := startGuardedApp(b, "nginx", "routes:\n", "routes:\n"+routes)
	_, token, _ := strings.Cut(g.login("123", "user-1"), ": ")
	client := newCaller(b, "").client
	through := func(gateway *process) side {
		url := "http://" + g.startProxy(gateway.url)
		var next atomic.Int64
		return side{call: func(int) error {
			method, path, _ := strings.Cut(requests[int(next.Add(1))%len(requests)], " ")
			req, _ := http.NewRequestWithContext(b.Context(), method, url+path, nil)
			req.Header.Set("Authorization", token)
			res, err := client.Do(req)
			if err != nil {
				return err
			}
			defer res.Body.Close()
			if _, err = io.Copy(io.Discard, res.Body); res.StatusCode != http.StatusOK {
				return fmt.Errorf("status %s", res.Status)
			}
			return err
		}}
	}
	d := duel{
		callers: 8, calls: 1000, keys: 1,
		ours: through(g.node), yardstick: through(startYardstick(b, "nothing")),
	}
	d.run(b)
	d.report(b, "µs/request", func(r round) float64 {
		return r.wall.Seconds() * 1e6 * float64(d.callers) / float64(r.calls)
	})
}
