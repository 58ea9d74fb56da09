package origin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/cachetest"
)

// service is an origin whose tenants all have the same roles, and credits under the same keys.
type service struct {
	mu        sync.Mutex
	documents map[string]string
	limit     int                                  // of a list; 0: none
	header    func(h http.Header, sent, total int) // of a list; may be nil
	status    func(tenant string, isList bool) int // replaces the answer unless it is 0; may be nil
	requests  []string
	log       strings.Builder // of the cache
}

func newService(roles int) *service {
	s := &service{documents: map[string]string{}}
	for i := range roles {
		s.documents[roleKey(i)] = fmt.Sprintf(`{"id":%q,"v":1}`, roleKey(i))
	}
	return s
}

func roleKey(i int) string { return fmt.Sprintf("r%04d", i) }

func (s *service) change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

func (s *service) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(line)
}

func (s *service) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	path := strings.Split(strings.TrimPrefix(req.URL.Path, "/api/tenants/"), "/")
	s.requests = append(s.requests, strings.Join(path, "/"))
	isList, status := len(path) == 2, 0
	if s.status != nil {
		status = s.status(path[0], isList)
	}
	switch {
	case status == 0 && isList:
		s.serveList(w)
	case status == 0 && s.documents[path[2]] != "":
		writeJSON(w, s.documents[path[2]])
	default:
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(cmp.Or(status, http.StatusNotFound))
		fmt.Fprint(w, `{"message":"no"}`)
	}
}

func (s *service) serveList(w http.ResponseWriter) {
	keys := slices.Sorted(maps.Keys(s.documents))
	var documents []string
	for _, key := range keys[:min(len(keys), cmp.Or(s.limit, len(keys)))] {
		documents = append(documents, s.documents[key])
	}
	if s.header != nil {
		s.header(w.Header(), len(documents), len(keys))
	}
	writeJSON(w, "["+strings.Join(documents, ",")+"]")
}

func unknownTotal(h http.Header, sent, _ int) {
	h.Set("Content-Range", fmt.Sprintf("0-%d/*", sent-1))
}

func knownTotal(h http.Header, _, total int) { h.Set("X-Total-Count", strconv.Itoa(total)) }

// cached is a cache before a service.
type cached struct {
	*testing.T
	*service
	reader        *Reader
	cache         *cache.Cache
	bus           *cache.BusState
	role, credits *cache.Kind
}

func withCache(t *testing.T, s *service, test func(c *cached)) {
	t.Helper()
	inBubble(t, Config{}, s.ServeHTTP, func(t *testing.T, r *Reader, _ *memoryNetwork) {
		c := &cached{T: t, service: s, reader: r, role: new(*role), credits: new(*credits)}
		c.role.TTL, c.credits.TTL = time.Hour, 5*time.Second
		for _, k := range []*cache.Kind{c.role, c.credits} {
			k.NegativeTTL, k.MaxStale, k.ConfirmAfter = 30*time.Second, 5*time.Minute, time.Second
		}
		c.cache = cachetest.New(cache.Config{
			Kinds: []*cache.Kind{c.role, c.credits}, Origin: r, MaxOutage: time.Hour,
			MaxLag:   10 * time.Second,
			ProofTTL: 24 * time.Hour, Logger: slog.New(slog.NewTextHandler(s, nil)),
		})
		c.bus = c.cache.NewBusState()
		c.bus.Prove(time.Now())
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = c.cache.Run(ctx) })
		defer running.Wait()
		defer cancel()
		test(c)
	})
}

// warm activates a tenant and reads its list.
func (c *cached) warm(name string) *cache.Tenant {
	c.Helper()
	t := c.cache.NewTenant(name, c.bus)
	t.BeginGeneration()
	time.Sleep(10 * time.Second) // the list needs no second read
	c.load(t)
	return t
}

// refresh makes the list due, and reads it as the loader of a node does.
func (c *cached) refresh(t *cache.Tenant) error {
	t.Want(c.role)
	t.DoubtKinds([]*cache.Kind{c.role})
	return t.Refresh(c.Context(), c.role, c.cache.Pace)
}

func (c *cached) load(t *cache.Tenant) {
	c.Helper()
	time.Sleep(time.Millisecond)
	if err := c.refresh(t); err != nil {
		c.Fatal(err)
	}
}

// read returns the state of the answer after "yes" or "no", or the reason of the fault.
func (c *cached) read(t *cache.Tenant, k *cache.Kind, key string) string {
	a, err := t.Read(c.Context(), k, key, cache.ReadOptions{Decision: true})
	switch {
	case err != nil:
		return outcome(err)
	case a.Absent:
		return "no " + a.State.String()
	}
	return "yes " + a.State.String()
}

func (c *cached) want(t *cache.Tenant, k *cache.Kind, key, want string) {
	c.Helper()
	if got := c.read(t, k, key); got != want {
		c.Errorf("%s %s of %s: got %q, want %q", k.Name, key, t.Name(), got, want)
	}
}

// wantRequests compares the requests since the last call.
func (c *cached) wantRequests(want ...string) {
	c.Helper()
	c.change(func() {
		if !slices.Equal(c.requests, want) {
			c.Errorf("requests: got %q, want %q", c.requests, want)
		}
		c.requests = nil
	})
}

func (c *cached) logs(text string) (found bool) {
	c.change(func() { found = strings.Contains(c.log.String(), text) })
	return found
}

// keys returns the existing roles, or nil without a whole list.
func (c *cached) keys(t *cache.Tenant) []string {
	c.Helper()
	keys, _, _ := t.Keys(c.role, 0, 10_000)
	keys, err := t.Existing(c.role, keys)
	if err != nil {
		c.Error(err)
	}
	return slices.Sorted(slices.Values(keys))
}

func TestCutListProvesNoAbsence(t *testing.T) {
	for cause, test := range map[string]struct {
		limit  int
		header func(http.Header, int, int)
	}{
		"usual limit":      {1000, nil},
		"has no total":     {7, unknownTotal},
		"before the total": {7, knownTotal},
	} {
		s := newService(test.limit + 2)
		s.limit, s.header = test.limit, test.header
		withCache(t, s, func(c *cached) {
			acme, behind := c.warm("acme"), roleKey(test.limit)
			c.want(acme, c.role, roleKey(0), "yes fresh")
			c.want(acme, c.role, "other", "no fresh")
			c.want(acme, c.role, behind, "yes fresh")
			c.want(acme, c.role, roleKey(test.limit+1), "yes fresh")
			if !c.logs(cause) {
				c.Errorf("the log lacks %q: %s", cause, &s.log)
			}
			c.load(acme)
			if _, ok := acme.Peek(c.role, behind); !ok || c.keys(acme) != nil {
				c.Errorf("%s: the next list counts as whole", cause)
			}
		})
	}
}

func TestWholeListProvesAbsences(t *testing.T) {
	for roles, header := range map[int]func(http.Header, int, int){
		0: unknownTotal, 7: nil, 20: knownTotal,
		30: func(h http.Header, _, _ int) { h.Set("Link", `<?page=1>; rel="last"`) },
	} {
		s := newService(roles)
		s.header = header
		withCache(t, s, func(c *cached) {
			c.want(c.warm("acme"), c.role, "other", "no fresh")
			c.wantRequests("acme/roles")
		})
	}
}

// A list with a usual length is often whole. It must not keep a deleted item, or lose its listing.
func TestListThatOnlySeemsCut(t *testing.T) {
	withCache(t, newService(21), func(c *cached) {
		acme := c.warm("acme")
		c.change(func() { delete(c.documents, roleKey(0)) })
		c.load(acme)
		c.want(acme, c.role, roleKey(0), "no fresh")
		c.wantRequests("acme/roles", "acme/roles", "acme/roles/r0000")
		if n := len(c.keys(acme)); n != 20 || c.logs("WARN") {
			c.Errorf("%d keys; log: %s", n, &c.log)
		}

		c.change(func() { c.documents["new"] = `{"id":"new"}` }) // its event is late
		c.want(acme, c.role, "new", "yes fresh")
		c.keys(acme)
		time.Sleep(time.Second)
		if n := len(c.keys(acme)); n != 21 {
			c.Errorf("%d keys after the next list", n)
		}
	})
}

func TestImportKeepsTheGap(t *testing.T) {
	s := newService(12)
	s.limit = 10
	withCache(t, s, func(c *cached) {
		from, to, kinds := c.warm("acme"), c.cache.NewTenant("acme", c.bus), []*cache.Kind{c.role}
		to.BeginGeneration()
		err := to.Import(c.Context(), kinds,
			func(keep func(*cache.Kind, []cache.ExportedEntry) error) (cache.ExportResult, error) {
				return from.Export(kinds, from.Generation(), 1<<20, keep)
			})
		if n := len(c.keys(to)); err != nil || n != 10 {
			c.Errorf("%d keys: %v", n, err)
		}
		c.want(to, c.role, roleKey(11), "yes fresh")
	})
}

func TestTotalFallsBetweenTwoPages(t *testing.T) {
	r := serve(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
		if req.URL.RawQuery != "" { // a is deleted, so c has moved to the first page
			w.Header().Set("X-Total-Count", "3")
			writeJSON(w, `[{"id":"d"}]`)
			return
		}
		w.Header().Set("X-Total-Count", "4")
		w.Header().Set("X-Next-Page", "2")
		writeJSON(w, `[{"id":"a"},{"id":"b"}]`)
	})
	result, err := r.List(t.Context(), "t", &cache.Kind{Name: "role", Snapshot: true}, "",
		func([]cache.Document, time.Duration) error { return nil })
	if err != nil || result.Gap != cache.GapMovedRows {
		t.Errorf("%v, %v", result.Gap, err)
	}
}

func TestLimitInTheQuery(t *testing.T) {
	for query, want := range map[string]bool{
		"limit=7": true, "a=b&per_page=7": true, "page%5Bsize%5D=7": true, "limit=8": false, "v=7": false,
	} {
		if got := (template{query: query}).asksFor(7); got != want {
			t.Errorf("%s: got %v", query, got)
		}
	}
}

func TestUnusableDocumentCostsOnlyItsItem(t *testing.T) {
	withCache(t, newService(2), func(c *cached) {
		acme := c.warm("acme")
		c.change(func() { c.documents["bad"] = `{"id":"bad","version":"x"}` })
		c.load(acme)
		c.want(acme, c.role, roleKey(1), "yes fresh")
		c.want(acme, c.role, "other", "no fresh")
		c.want(acme, c.role, "bad", reasonMalformed)
		c.wantRequests("acme/roles", "acme/roles", "acme/roles/bad")
		if keys := c.keys(acme); len(keys) != 3 || !c.logs(`key \"bad\"`) {
			c.Errorf("keys %q; log: %s", keys, &c.log)
		}

		c.change(func() { c.documents["keyless"] = `{"v":1}` })
		c.load(acme)
		c.want(acme, c.role, "keyless", "yes fresh")
	})
}

// Whatever the limit, the headers, and the documents are, no existing item is absent, and no
// deleted one outlives a list that may be whole.
func TestNoExistingItemIsAbsent(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := newService(rapid.IntRange(1, 32).Draw(rt, "roles"))
		s.limit = rapid.SampledFrom([]int{0, 10, 25}).Draw(rt, "limit")
		headers := []func(http.Header, int, int){nil, unknownTotal, knownTotal}
		s.header = headers[rapid.IntRange(0, 2).Draw(rt, "header")]
		forms := rapid.SampledFrom([]string{"", `{"id":"KEY"}`, `{"id":"KEY","version":"x"}`, `{"v":1}`})
		batches := rapid.SliceOfN(rapid.MapOf(rapid.IntRange(1, 32), forms), 1, 4).Draw(rt, "changes")
		var wrong []string
		withCache(t, s, func(c *cached) {
			acme := c.warm("acme")
			for _, changes := range batches {
				c.change(func() {
					for i, form := range changes {
						s.documents[roleKey(i)] = strings.Replace(form, "KEY", roleKey(i), 1)
					}
					maps.DeleteFunc(s.documents, func(_, document string) bool { return document == "" })
				})
				time.Sleep(5 * time.Second)
				acme.Doubt()
				c.load(acme)
				for i := range 33 {
					got, exists := c.read(acme, c.role, roleKey(i)), s.documents[roleKey(i)] != ""
					if (exists && got == "no fresh") || (!exists && got != "no fresh") {
						wrong = append(wrong, roleKey(i)+": "+got)
					}
				}
			}
		})
		if len(wrong) > 0 {
			rt.Fatal(wrong)
		}
	})
}

func TestKeysAfterEventsWithOnlyAKey(t *testing.T) {
	withCache(t, newService(40), func(c *cached) {
		acme := c.warm("acme")
		announce := func(keys ...string) {
			for _, key := range keys {
				acme.Apply(cache.Change{Kind: c.role, Key: key, Effect: cache.Invalidate})
			}
		}
		wantKeys := func() {
			c.Helper()
			if got := c.keys(acme); !slices.Equal(got, slices.Sorted(maps.Keys(c.documents))) {
				c.Errorf("got %q", got)
			}
		}
		c.change(func() { delete(c.documents, roleKey(0)) })
		announce(roleKey(0), roleKey(1), "never")
		wantKeys()
		c.change(func() { c.documents["never"] = `{"id":"never"}` })
		announce("never")
		wantKeys()

		time.Sleep(5 * time.Second)
		c.change(func() { c.requests = nil })
		announce(c.keys(acme)...)
		wantKeys()
		c.wantRequests("acme/roles")

		c.change(func() { c.status = func(string, bool) int { return http.StatusInternalServerError } })
		announce(roleKey(1))
		if _, err := acme.Existing(c.role, []string{roleKey(1)}); outcome(err) != reasonStatus {
			c.Errorf("without the origin: %v", err)
		}
	})
}

// withWarmTenants runs a test with three tenants whose credits have just expired.
func withWarmTenants(t *testing.T, test func(c *cached, a, b *cache.Tenant)) {
	t.Helper()
	withCache(t, newService(3), func(c *cached) {
		tenants := []*cache.Tenant{c.warm("a"), c.warm("b"), c.warm("c")}
		for _, t := range tenants {
			c.want(t, c.credits, roleKey(0), "yes fresh")
		}
		time.Sleep(6 * time.Second)
		c.change(func() { c.requests = nil })
		test(c, tenants[0], tenants[1])
	})
}

func (c *cached) answerAll(status int) {
	c.change(func() { c.status = func(string, bool) int { return status } })
}

func TestGatewayLosesItsRoutes(t *testing.T) {
	withWarmTenants(t, func(c *cached, a, b *cache.Tenant) {
		c.answerAll(http.StatusNotFound)
		for range 8 {
			c.want(a, c.credits, roleKey(0), "yes stale")
			c.want(b, c.credits, roleKey(0), "yes stale")
			c.want(b, c.credits, roleKey(1), reasonStatus)
			c.want(a, c.role, roleKey(0), "yes fresh")
			time.Sleep(time.Second)
		}
		cold := c.cache.NewTenant("cold", c.bus)
		_, through := c.cache.ReadThrough(c.Context(), "inactive", c.role, "k", cache.ReadOptions{})
		for _, err := range []error{
			c.refresh(a), c.refresh(cold), through,
		} {
			if outcome(err) != reasonStatus {
				c.Errorf("got %v", err)
			}
		}
		if !c.logs("status 404") {
			c.Errorf("log: %s", &c.log)
		}

		c.answerAll(0)
		time.Sleep(2 * time.Second)
		c.want(a, c.credits, roleKey(0), "yes fresh")
		c.want(b, c.credits, roleKey(1), "yes fresh")
		c.want(b, c.credits, "other", "no fresh")
	})
}

func TestRoutesReturnBetweenTheItemAndTheList(t *testing.T) {
	withWarmTenants(t, func(c *cached, a, b *cache.Tenant) {
		c.answerAll(http.StatusNotFound)
		c.want(a, c.credits, roleKey(0), "yes stale")
		time.Sleep(2 * time.Second)
		c.change(func() {
			c.status = func(string, bool) int {
				c.status = nil
				return http.StatusNotFound
			}
		})
		c.want(b, c.credits, roleKey(0), "yes fresh")
	})
}

func TestBelievable404(t *testing.T) {
	withWarmTenants(t, func(c *cached, a, b *cache.Tenant) {
		c.want(a, c.credits, "other", "no fresh")
		c.change(func() { delete(c.documents, roleKey(0)) })
		b.Apply(cache.Change{Kind: c.credits, Key: roleKey(0), Effect: cache.Invalidate})
		c.want(b, c.credits, roleKey(0), "no fresh")
		c.wantRequests("a/users/other/credits", "b/users/r0000/credits")

		c.want(a, c.credits, roleKey(0), "no fresh")
		c.wantRequests("a/users/r0000/credits", "a/roles")
	})
	withWarmTenants(t, func(c *cached, a, _ *cache.Tenant) {
		c.change(func() {
			c.status = func(tenant string, _ bool) int { return map[string]int{"a": 404}[tenant] }
		})
		c.want(a, c.credits, roleKey(0), "no fresh")
		if err := c.refresh(a); !errors.Is(err, cache.ErrAbsent) || c.logs("WARN") {
			c.Errorf("one deleted tenant: %v; log: %s", err, &c.log)
		}
	})
}

func TestPurgeLeavesNoYes(t *testing.T) {
	withWarmTenants(t, func(c *cached, a, b *cache.Tenant) {
		time.Sleep(10 * time.Minute)
		c.answerAll(http.StatusNotFound)
		_, err := a.Read(c.Context(), c.role, roleKey(0), cache.ReadOptions{HasMaxAge: true})
		if outcome(err) != reasonStatus {
			c.Errorf("got %v", err)
		}
		c.want(a, c.role, roleKey(0), reasonStatus) // although its TTL has not ended
		time.Sleep(time.Hour)
		c.want(b, c.role, roleKey(0), reasonStatus)
		c.answerAll(http.StatusInternalServerError)
		c.want(b, c.role, roleKey(0), reasonStatus)
		c.want(b, c.role, roleKey(1), "yes provisional")
	})
}

func FuzzExtent(f *testing.F) {
	f.Add("0-9/*", "10", `<a>; rel="last"`, 10)
	f.Add("items 0-9/11", "", "", 10)
	f.Fuzz(func(t *testing.T, contentRange, total, link string, count int) {
		e, k := extent{count: count}, new(kind)
		e.addPage(k, response{header: http.Header{
			"Content-Range": {contentRange}, "X-Total-Count": {total}, "Link": {link},
		}})
		var n int
		isLarger := json.Unmarshal([]byte(total), &n) == nil && total == strconv.Itoa(n) && n > count
		if gap := e.gap(k, true); isLarger && gap != cache.GapLargerTotal {
			t.Errorf("%d of %d documents: %v", count, n, gap)
		}
	})
}
