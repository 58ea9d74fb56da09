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
		{"nothing but the list", onlyList, `{"success":true,"data":[{"id":"a"}],"errors":[]}`, ""},
		{"nothing but an empty list", onlyList, `{"data":[]}`, ""},
		{"a nested list", "items: body.data.things", `{"data":{"things":[{"id":"a"}]}}`, ""},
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

// A price on the second page must not pass for an operation without a price.
func TestEnvelopeWithoutItemRouteProvesNoAbsence(t *testing.T) {
	t.Parallel()
	for _, page := range []string{
		pageWithCursor, `{"data":[],"from":"b"}`, `{"data":[{"id":"a"}],"meta":{"resume":7}}`,
	} {
		config := fileForList(t, "items: body.data", page)
		patient.tenantry("", "kinds", "try", "--config", config, "--tenant", "t").
			expect(t, 1, "origin.next to 'null'", "")
		d := startDev(t, config)
		namedHost("localhost").expect(t, d.server+"/v1/tenants/1/entries/thing/b",
			http.StatusServiceUnavailable, "list_incomplete")
	}
}
