package rpc_test

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cache"
)

// TestQueryCases has the cases that the Express endpoint of the TypeScript client also passes.
func TestQueryCases(t *testing.T) {
	var file struct {
		Cases []struct {
			Route, Query, User, Quantity string
			MaxAgeMs                     *int64
			Refused                      bool
		}
	}
	text, err := os.ReadFile("internal/rest/testdata/queries.json")
	if err = errors.Join(err, json.Unmarshal(text, &file)); err != nil || len(file.Cases) == 0 {
		t.Fatal(err)
	}
	h := serve(t, nil)
	h.node.Set("t", "credit-config", "op", cache.Answer{Value: []byte(`{"cost":1}`)})
	paths := map[string]string{"credits": "/api/credits/check/op", "user": "/api/users/u"}
	for _, c := range file.Cases {
		res, body := h.get(t, paths[c.Route]+"?"+c.Query, "X-Tenant-Id", "t")
		reads := append(h.node.CachedReads(), h.node.Reads()...)
		if (res.StatusCode == http.StatusBadRequest) != c.Refused || (len(reads) == 0) != c.Refused {
			t.Errorf("%s?%s: got %d %s after %d reads", c.Route, c.Query, res.StatusCode, body, len(reads))
		}
		if c.Quantity != "" && !strings.Contains(body, `"creditCost":`+c.Quantity+",") {
			t.Errorf("%s?%s: got %s", c.Route, c.Query, body)
		}
		user := ""
		for _, r := range reads {
			if r.Kind == "credit-balance" {
				user = r.Key
			}
			o, want := r.Options, c.MaxAgeMs
			if o.HasMaxAge != (want != nil) || (o.HasMaxAge && o.MaxAge.Milliseconds() != *want) {
				t.Errorf("%s?%s: read with %+v", c.Route, c.Query, o)
			}
		}
		if user != c.User {
			t.Errorf("%s?%s: asked for the user %q, want %q", c.Route, c.Query, user, c.User)
		}
	}
}

func TestUnknownFieldsOfJSON(t *testing.T) {
	h := serve(t, nil)
	const credits, get, batch = "EntitlementService/CheckCredits", "CacheService/Get",
		"CacheService/BatchGet"
	for _, test := range []struct{ method, members, meant string }{
		{credits, `"operation":"op","uid":"u"`, "userId"},
		{credits, `"operation":"op","userID":"u","userId":""`, "userId"},
		{credits, `"operation":"op","user":{"id":"u"}`, "userId"},
		{credits, `"operation":"op","user_id":"u","uid":"u","lang":"de"`, ""},
		{credits, `"operation":"op","lang":"de"`, ""},
		{credits, `"operation":"op","qty":"3"`, "quantity"},
		{credits, `"operation":"op","quanity":3`, "quantity"},
		{credits, `"operation":"op","quantity":"3","qty":"3"`, ""},
		{get, `"kind":"user","key":"u","maxage":"0s"`, "maxAge"},
		{get, `"kind":"user","key":"u","afterToken":"AAAA"`, "after"},
		{get, `"kind":"user","key":"u","curremt":true`, "current"},
		{get, `"kind":"user","key":"u","currentPage":2,"currency":"EUR"`, ""},
		{get, `"kind":"user","key":"u","id":"u"`, ""},
		{batch, `"items":[{"kind":"user","key":"u"},{"kind":"user","key":"v","minVersoin":5}]`,
			"minVersion"},
		{batch, `"items":null,"lang":"de"`, ""},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
			h.url+"/tenantry.v1."+test.method, strings.NewReader(`{"tenant":"t",`+test.members+`}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		res, err := h1(t).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		refused := res.StatusCode == http.StatusBadRequest &&
			strings.Contains(string(body), "may mean "+test.meant)
		if refused != (test.meant != "") {
			t.Errorf("%s: got %d %s", test.members, res.StatusCode, body)
		}
	}
}
