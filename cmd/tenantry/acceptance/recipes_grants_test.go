package acceptance

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/gatewaytest"
)

// A manager is removed, and invites in the very next request.
func TestRecipeSeatsDenyARemovedManager(t *testing.T) {
	keys, sign := gatewaytest.NewIssuer(t)
	gateway := strings.Replace("gateway:\n"+nodetest.ManualBlock(t, "gateway.md", "gateway:"),
		"https://login.example.com/.well-known/jwks.json", keys, 1)
	r := startEditedRecipe(t, strings.NewReplacer("\nkinds:", "\n"+gateway+"kinds:"), "seats.sql")

	library := nearClient(t, r.process, "1", "ann")
	asAnn := func(*http.Request) (tenant, user string) { return "1", "ann" }
	mayInvite := library.WithCurrent().Require("members.invite", asAnn)
	route := mayInvite(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	askLibrary := func() int {
		response := httptest.NewRecorder()
		route.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/", nil))
		return response.Code
	}

	login := sign(map[string]any{
		"iss": "https://login.example.com/", "aud": "web", "org": 1, "sub": "ann",
	})
	proxy := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	askGateway := func() int {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
			r.process.URL+"/v1/gateway", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+login)
		req.Header.Set("X-Original-Method", http.MethodPost)
		req.Header.Set("X-Original-Uri", "/orgs/1/invitations")
		res, err := proxy.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		return res.StatusCode
	}

	for name, invite := range map[string]func() int{"library": askLibrary, "gateway": askGateway} {
		for range 20 {
			if got := invite(); got != http.StatusOK {
				t.Fatalf("%s: the manager gets %d", name, got)
			}
			nodetest.Until(t, "the library has a yes to keep", func() bool {
				isAllowed, err := library.Allowed(t.Context(), "1", "members.invite", "ann")
				return err == nil && isAllowed
			})
			r.MustExec("delete from members where user_id = 'ann'")
			if got := invite(); got != http.StatusForbidden {
				t.Errorf("%s: the removed manager gets %d", name, got)
			}
			r.MustExec("insert into members values (1, 1, 'ann', 'owner')")
		}
	}
}
