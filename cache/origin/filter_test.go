package origin

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cache"
)

// serveKind returns a reader with one kind in place of role, and the requests so far.
func serveKind(t *testing.T, k Kind, h http.HandlerFunc) (*Reader, *[]string) {
	t.Helper()
	var requests []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		requests = append(requests, req.URL.RequestURI())
		h(w, req)
	}))
	t.Cleanup(server.Close)
	k.Name, k.Document = role.Name, testMapping{}
	r, err := New(NodeDefaults(Config{URL: server.URL, Timeout: patientTimeout}), []Kind{k},
		slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r, &requests
}

// linkOnce serves empty pages. The first one has a link to the next.
func linkOnce(link string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if link != "" {
			w.Header().Set("Link", "<"+link+">; rel=next")
		}
		link = ""
		writeJSON(w, "[]")
	}
}

func TestNextPageKeepsFilters(t *testing.T) {
	const refused = ""
	for _, c := range []struct{ name, query, link, want string }{
		{"no tenant", "org={tenant}", "?page=2", "?page=2&org=123"},
		{"a path for the page", "org={tenant}", "/m/page/2", "/page/2?org=123"},
		{"an empty tenant", "org={tenant}", "?org=&page=2", "?page=2&org=123"},
		{"a tenant within text", "q=org%20eq%20{tenant}", "?c=x", "?c=x&q=org%20eq%20123"},
		{"no other filter", "org={tenant}&is=active", "?org=123&c=x", "?org=123&c=x&is=active"},
		{"no filter, and no tenant in the query", "is=active", "?page=2", "?page=2&is=active"},
		{"a filter without a value", "active", "?page=2", "?page=2&active"},
		{"one of two values", "is=a&is=b", "?is=b&page=2", "?page=2&is=a&is=b"},
		{"a list as PHP writes it", "is[]=a&is[]=b", "?is[0]=a&is[1]=b&c=x", "?c=x&is[]=a&is[]=b"},
		{"True for true", "active=true", "?active=True&page=2", "?page=2&active=true"},
		{"the tenant twice", "org={tenant}", "?org=123&org=123&page=2", "?page=2&org=123"},
		{"no page size", "per_page=5", "?page=2", "?page=2&per_page=5"},
		{"a smaller page size", "limit=500", "?limit=50&offset=50", "?limit=50&offset=50"},
		{"another page number", "page[number]=1", "?page%5Bnumber%5D=2", "?page%5Bnumber%5D=2"},
		{"a cursor in place of the offset", "offset=0", "?cursor=x", "?cursor=x"},
		{"a signed link", "a=x%20y&org={tenant}", "?org=123&a=x+y&sig=%7e", "?org=123&a=x+y&sig=%7e"},

		{"another tenant", "org={tenant}", "?org=124&page=2", refused},
		{"another tenant after the own", "org={tenant}", "?org=123&page=2&org=124", refused},
		{"another tenant under another spelling", "org_id={tenant}", "?OrgId=124", refused},
		{"another tenant in a list", "org={tenant}", "?org=123&org%5B%5D=124", refused},
		{"another tenant in a parameter called page", "page={tenant}", "?page=124", refused},
		{"another value", "is=active", "?is=all&page=2", refused},
		{"another number", "account=1", "?account=2&page=2", refused},
		{"another date", "since=2027-01-01", "?since=2020-01-01", refused},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, requests := serveKind(t, Kind{ListPath: "/m?" + c.query}, linkOnce(c.link))
			_, err := listRoles(t, r)
			want, wantOutcome := []string{"/m" + c.want}, "ok"
			if c.want == refused {
				want, wantOutcome = []string{}, reasonRedirect
			}
			if diff := cmp.Diff(want, (*requests)[1:]); diff != "" || outcome(err) != wantOutcome {
				t.Errorf("%v\n%s", err, diff)
			}
		})
	}
}

func TestRedirectKeepsFilters(t *testing.T) {
	k := Kind{ItemPath: "/old/{tenant}/m/{key}?is=active", ListPath: "/old/{tenant}/m?is=active"}
	for query, want := range map[string]string{
		"": "ok", "?is=active": "ok", "?is=all": reasonRedirect,
	} {
		r, requests := serveKind(t, k, func(w http.ResponseWriter, req *http.Request) {
			switch rest, isOld := strings.CutPrefix(req.URL.Path, "/old"); {
			case isOld:
				http.Redirect(w, req, rest+query, http.StatusFound)
			case strings.HasSuffix(rest, "/m"):
				writeJSON(w, "[]")
			default:
				writeJSON(w, "{}")
			}
		})
		_, listErr := listRoles(t, r)
		_, itemErr := r.Get(t.Context(), "123", role, "ann", "")
		lacksFilter := func(uri string) bool { return !strings.HasSuffix(uri, "?is=active") }
		if outcome(listErr) != want || outcome(itemErr) != want ||
			slices.ContainsFunc(*requests, lacksFilter) {
			t.Errorf("redirect to %q: %v, %v after %q", query, listErr, itemErr, *requests)
		}
	}
}

func TestCallerCannotRepeatTenant(t *testing.T) {
	r, requests := serveKind(t, Kind{ItemPath: "/h?org={tenant}&id={key}&limit=10"}, linkOnce(""))
	for query, isRefused := range map[string]bool{
		"org=124": true, "a=1&ORG=124": true, "org%5B%5D=124": true, "a=1;org=124": true, "id=2": true,
		"limit=5&organic=1": false,
	} {
		*requests = nil
		resp, err := r.Passthrough(t.Context(), "123", role, []string{"1"}, query)
		if err == nil {
			resp.Body.Close()
		}
		if errors.Is(err, errName) != isRefused || (len(*requests) == 0) != isRefused {
			t.Errorf("%s: %v after %q", query, err, *requests)
		}
	}
}

func TestKeyStaysWithinApostrophes(t *testing.T) {
	for _, c := range []struct{ path, key, want string }{
		{"/Users('{key}')", "o'brien", "/Users('o''brien')"},
		{"/Users('{key}')", "o''brien", "/Users('o''''brien')"},
		{"/Orgs('{tenant}')/Users/{key}", "o'brien", "/Orgs('123')/Users/o'brien"},
		{"/Users?f=id%20eq%20%27{key}%27", "x' or id eq 'ann", "/Users?f=id eq 'x'' or id eq ''ann'"},
		{"/Users('{key}')", `corp\ann`, `/Users('corp\ann')`},
		{"/Users('{key}')", `x\' or 1`, ""},
	} {
		r, requests := serveKind(t, Kind{ItemPath: c.path}, func(w http.ResponseWriter, _ *http.Request) {
			writeJSON(w, "{}")
		})
		_, err := r.Get(t.Context(), "123", role, c.key, "")
		got, _ := url.PathUnescape(strings.Join(*requests, " "))
		if got != c.want || errors.Is(err, errName) != (c.want == "") {
			t.Errorf("%s with %s: sent %s, want %s (%v)", c.path, c.key, got, c.want, err)
		}
	}
}

// An item has grown by a second page, and the validator of its first page is still the same.
func TestValidatorCoversOnlyFirstPageOfItem(t *testing.T) {
	k := Kind{ItemPath: "/r/{key}", Check: func(r Reply) error {
		return fmt.Errorf("has a next page: %v", r.HasNext)
	}}
	r, _ := serveKind(t, k, func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Link", "<?page=2>; rel=next")
		if req.Header.Get("If-None-Match") != "" {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		writeJSON(w, "{}")
	})
	_, err := r.Get(t.Context(), "123", role, "a", `"v1"`)
	if errors.Is(err, cache.ErrNotModified) || !strings.Contains(fmt.Sprint(err), "next page: true") {
		t.Errorf("got %v", err)
	}
}

// checkFiltered checks that a server reads exactly the list's filters in the query of a link, or
// that the link is refused.
func checkFiltered(link string) error {
	filters := filtersOf("org={tenant}&is=a&is=b&page=1", "acme")
	query, err := withFilters(link, filters)
	if err != nil {
		return nil //nolint:nilerr // a refusal is safe
	}
	got, _ := url.ParseQuery(query)
	if !slices.Equal(got["org"], []string{"acme"}) || !slices.Equal(got["is"], []string{"a", "b"}) {
		return fmt.Errorf("%q became %q", link, query)
	}
	if again, err := withFilters(query, filters); err != nil || again != query {
		return fmt.Errorf("%q became %q, and then %q (%w)", link, query, again, err)
	}
	return nil
}

func TestEachLinkKeepsFilters(t *testing.T) {
	pair := rapid.StringMatching(`(org|ORG|%6Frg|org\[\]|is|page|c)(=(acme|ACME|evil|a|b|2|%zz|))?`)
	rapid.Check(t, func(t *rapid.T) {
		link := strings.Join(rapid.SliceOfN(pair, 0, 5).Draw(t, "pairs"), "&")
		if err := checkFiltered(link); err != nil {
			t.Fatal(err)
		}
	})
}

func FuzzFilters(f *testing.F) {
	for _, seed := range []string{"", "page=2", "org=acme&is=a&is=b", "&=&%zz;org", "is[0]=b&org="} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, link string) {
		if strings.Contains(link, ";") {
			return // url.ParseQuery drops such a pair, unlike most servers
		}
		if err := checkFiltered(link); err != nil {
			t.Error(err)
		}
	})
}
