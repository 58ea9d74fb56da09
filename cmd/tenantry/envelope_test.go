package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// fileForList returns a configuration with the kind thing, whose origin answers with a fixed list.
func fileForList(t *testing.T, settings, list string) string {
	t.Helper()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/things" {
			fmt.Fprint(w, list)
			return
		}
		fmt.Fprint(w, `{"id":"a"}`)
	}))
	t.Cleanup(service.Close)
	kinds := file(t, "kinds.yaml", `kinds: [{name: thing, class: critical, ttl: 1m,
  topics: [{name: things}], event: {key: event.id}, document: {key: doc.id},
  origin: {list: /things, `+settings+`}}]`)
	return file(t, "tenantry.yaml", fmt.Sprintf("origin: {url: %q}\nkinds: {file: %q}\n",
		service.URL, kinds))
}

const pageWithCursor = `{"data":[{"id":"a"}],"continuation_token":"b"}`

func TestKindsTryNotesEnvelopes(t *testing.T) {
	t.Parallel()
	const onlyList = "items: body.data"
	const withItems = onlyList + `, one: "/things/{key}"`
	for _, test := range []struct{ name, settings, list, note string }{
		{"a route for items", withItems, pageWithCursor, "each missing key costs a request"},
		{"an empty first page", withItems, `{"data":[],"from":"b"}`, "each missing key costs a request"},
		{"only a list", onlyList, pageWithCursor, "missing keys count as absent"},
		{"declared as whole", onlyList + ", next: 'null'", pageWithCursor, ""},
		{"a total", onlyList, `{"data":[{"id":"a"}],"total":1}`, ""},
		{"no more pages", onlyList, `{"data":[{"id":"a"}],"has_more":false}`, ""},
		{"no envelope", "", `[{"id":"a"}]`, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			config := fileForList(t, test.settings, test.list)
			got := patient.tenantry("", "kinds", "try", "--config", config, "--tenant", "t")
			hasAdvice := strings.Contains(got.out, "origin.next to 'null'")
			if got.status != 0 || !strings.Contains(got.out, test.note) || hasAdvice != (test.note != "") {
				t.Errorf("want the note %q, got status %d\n%s%s", test.note, got.status, got.out, got.errs)
			}
		})
	}
}

func TestEnvelopeWithoutItemRouteWarnsOnce(t *testing.T) {
	t.Parallel()
	d := startDev(t, fileForList(t, "items: body.data", pageWithCursor))
	for _, tenant := range []string{"1", "2", "3"} {
		namedHost("localhost").expect(t, d.server+"/v1/tenants/"+tenant+"/entries/thing/b",
			http.StatusNotFound, "")
	}
	d.awaitOutput(t, "origin.next to 'null'")
	if log := d.errs.String(); strings.Count(log, "list may lack items") != 1 {
		t.Errorf("want one warning:\n%s", log)
	}
}
