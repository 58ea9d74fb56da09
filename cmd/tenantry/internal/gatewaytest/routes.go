package gatewaytest

import (
	"fmt"
	"strings"
)

// LargeAPI returns 300 routes in the shapes of large public APIs, and a request for each.
func LargeAPI() (routes string, requests []string) {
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
