package origin

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

// dropItemRoute makes role a kind with only a list.
func dropItemRoute(t *testing.T, r *Reader) {
	t.Helper()
	apply, err := r.PrepareKinds([]Kind{
		{Name: "role", ListPath: "/api/tenants/{tenant}/roles", Document: testMapping{}},
	})
	if err != nil {
		t.Fatal(err)
	}
	apply()
}

func TestKindWithOnlyAList(t *testing.T) {
	withCache(t, newService(9), func(c *cached) {
		dropItemRoute(c.T, c.reader)
		c.role.ListOnly = true
		acme := c.warm("acme")
		c.want(acme, c.role, "other", "no fresh")
		announce := func(key, document string) {
			c.change(func() { c.documents[key] = document })
			acme.Apply(cache.Change{Kind: c.role, Key: key, Effect: cache.Invalidate})
		}
		announce(roleKey(1), `{"id":"r0001","version":"x"}`)
		c.want(acme, c.role, roleKey(1), reasonMalformed)
		c.change(func() { delete(c.documents, roleKey(1)) })
		c.want(acme, c.role, roleKey(1), "no fresh")
		announce("a", `{"id":"a"}`)
		announce("b", `{"id":"b"}`)
		c.want(acme, c.role, "a", "yes fresh")
		c.wantRequests("acme/roles", "acme/roles", "acme/roles", "acme/roles")

		time.Sleep(time.Minute)
		c.change(func() { c.requests = nil }) // the rechecks of those events
		c.load(acme)                          // it has ten items now
		c.want(acme, c.role, "b", "yes fresh")
		c.want(acme, c.role, "other", cache.ReasonListIncomplete)
		c.wantRequests("acme/roles")
		_, err := c.cache.ReadThrough(c.Context(), "cold", c.role, "other", cache.ReadOptions{})
		if outcome(err) != cache.ReasonListIncomplete {
			c.Errorf("without memory: %v", err)
		}
	})
}

// A read never gets a list that began before it, and all that wait share the next one.
func TestSearchesShareTheNextList(t *testing.T) {
	var lists atomic.Int64
	inBubble(t, Config{}, func(w http.ResponseWriter, _ *http.Request) {
		body := `[{"id":"a"}]`
		if lists.Add(1) > 1 {
			body = `[{"id":"a"},{"id":"new"}]`
		}
		time.Sleep(time.Second)
		writeJSON(w, body)
	}, func(t *testing.T, r *Reader, _ *memoryNetwork) {
		dropItemRoute(t, r)
		var reads sync.WaitGroup
		get := func(timeout time.Duration, key, want string) {
			reads.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				if _, err := r.Get(ctx, "acme", role, key, ""); outcome(err) != want {
					t.Errorf("%s: got %v, want %s", key, err, want)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		get(time.Minute, "a", "ok")
		get(time.Millisecond, "a", reasonCanceled) // the only reader of the next list leaves
		get(time.Second, "a", reasonCanceled)
		for range 20 {
			get(time.Minute, "new", "ok")
			get(time.Minute, "other", "absent")
		}
		get(time.Minute, "..", reasonMalformed)
		reads.Wait()
		time.Sleep(time.Second)
		if n := lists.Load(); n != 2 || len(r.searches.next) > 0 {
			t.Errorf("%d lists, %d in flight", n, len(r.searches.next))
		}
	})
}

func TestTenantInHeaders(t *testing.T) {
	shared := http.Header{"X-Org": {"org-{tenant}"}, "X-Text": {`{"key":1}`}}
	r := serve(t, Config{Header: func() http.Header { return shared }},
		func(w http.ResponseWriter, req *http.Request) {
			writeJSON(w, `{"v":["`+req.Header.Get("X-Org")+`",`+req.Header.Get("X-Text")+`]}`)
		})
	for _, tenant := range []string{"a", "b"} {
		doc, err := r.Get(t.Context(), tenant, role, "k", "")
		if want := `["org-` + tenant + `",{"key":1}]`; string(doc.Value) != want {
			t.Errorf("got %s, %v, want %s", doc.Value, err, want)
		}
	}
}
