package origin

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
)

func TestAgeOfEachStatus(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusNotModified, http.StatusNotFound} {
		r := serve(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
			if got := req.Header.Get("Cache-Control"); got != "max-age=0" {
				t.Errorf("Cache-Control is %q", got)
			}
			w.Header().Set("Age", "7")
			w.WriteHeader(status)
			if strings.HasSuffix(req.URL.Path, "/roles") {
				fmt.Fprint(w, `[]`)
			} else {
				fmt.Fprint(w, `{}`)
			}
		})
		doc, _ := r.Get(t.Context(), "t", role, "k", `"1"`)
		list, _ := r.List(t.Context(), "t", role, `"1"`,
			func(_ []cache.Document, age time.Duration) error {
				if age != 8*time.Second {
					t.Errorf("the page is %v old", age)
				}
				return nil
			})
		if doc.Age != 8*time.Second || list.Age != 8*time.Second {
			t.Errorf("status %d: the item is %v old, the list %v", status, doc.Age, list.Age)
		}
	}
}

func FuzzResponseAge(f *testing.F) {
	known := map[string]time.Duration{
		"": 0, "0": 0, "-1": 0, "soon": 0, "1": 2 * time.Second, "3, 59": time.Minute,
		"99999999999999999999999": maxAge,
	}
	for text := range known {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := responseAge(http.Header{"Age": {text}})
		if want, ok := known[text]; got < 0 || got > maxAge || ok && got != want {
			t.Errorf("Age: %s gives %v", text, got)
		}
	})
}

// The first page and its ETag stay the same. A 304 need not have a Link header.
func TestListGainsPageWhileEventIsLost(t *testing.T) {
	for _, linkIn304 := range []bool{true, false} {
		var grown atomic.Bool
		r := serve(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
			same := req.Header.Get("If-None-Match") == `"1"`
			switch {
			case strings.HasSuffix(req.URL.Path, "/c"):
				writeJSON(w, `{"id":"c"}`)
				return
			case req.URL.RawQuery != "":
				writeJSON(w, `[{"id":"c"}]`)
				return
			case grown.Load() && (linkIn304 || !same):
				w.Header().Set("Link", `<?page=2>; rel="next"`)
			}
			if w.Header().Set("ETag", `"1"`); same {
				w.WriteHeader(http.StatusNotModified)
				return
			}
			writeJSON(w, `[{"id":"a"},{"id":"b"}]`)
		})
		k := &cache.Kind{Name: "role", Listed: true, Snapshot: true, TTL: time.Hour}
		c := cachetest.New(cache.Config{
			Kinds: []*cache.Kind{k}, Origin: r, Bound: 1, ProofTTL: time.Hour,
		})
		bus := c.NewBusState()
		bus.Prove(time.Now())
		tenant := c.NewTenant("t", bus)
		for range 2 {
			tenant.BeginGeneration()
			tenant.Want(k)
			if err := tenant.Refresh(t.Context(), k, context.Context.Err); err != nil {
				t.Fatal(err)
			}
			grown.Store(true)
		}
		if a, err := tenant.Read(t.Context(), k, "c", cache.ReadOptions{}); err != nil || a.Absent {
			t.Errorf("Link in 304 %v: got %+v, %v", linkIn304, a, err)
		}
		if err := tenant.Refresh(t.Context(), k, context.Context.Err); err != nil {
			t.Fatal(err)
		}
		if keys, _, _ := tenant.Keys(k, 0, 10); len(keys) != 3 {
			t.Errorf("Link in 304 %v: the complete list is %v", linkIn304, keys)
		}
	}
}
