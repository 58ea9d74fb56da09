package gateway

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
)

func FuzzOriginalURL(f *testing.F) {
	for _, seed := range []string{
		"https://T.example.com.:443/a?b", "http://t.example.com?/a", "http://u@t.example.com/",
		"http://t.example.com:1.u.example.com/", "http://a.b.example.com/", "/a?http://t.example.com/",
	} {
		f.Add(seed)
	}
	s := Settings{
		Routes:     mustRoutes(f, []Route{{Pattern: "/", Operation: "a"}}),
		TenantFrom: TenantSource{Host: "{tenant}.example.com"},
	}
	plain := regexp.MustCompile(`^https?://([\w-]+)\.example\.com\.?(:\d*)?(/|$)`)
	f.Fuzz(func(t *testing.T, url string) {
		e := s.Explain(http.MethodGet, url, nil, strings.ToLower)
		m := plain.FindStringSubmatch(strings.ToLower(url))
		if e.Refusal == "" && (m == nil || m[1] != e.Tenant) {
			t.Errorf("%q passes for the tenant %q", url, e.Tenant)
		}
	})
}
