package main

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/proto/gen/tenantry/v1/tenantryv1connect"
)

const fileWithPublicRoute = `
gateway:
  proxy: envoy
  user_header: X-User
  membership: data
  tenant_from: {wildcard: org}
  routes: [{route: "GET /about", public: true}]
`

// namedHost is an HTTP client that sends this text in the header Host.
type namedHost string

func (name namedHost) Do(req *http.Request) (*http.Response, error) {
	req.Host = string(name)
	req.Close = true
	return new(http.Transport).RoundTrip(req)
}

func (name namedHost) expect(t *testing.T, url string, status int, text string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := name.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	if res.StatusCode != status || !strings.Contains(string(body), text) {
		t.Errorf("%s as %s: got %d %.200s, want %d %s", url, name, res.StatusCode, body, status, text)
	}
}

func TestDevRefusesForeignNames(t *testing.T) {
	t.Parallel()
	d := startDev(t, file(t, "tenantry.yaml", fileWithPublicRoute))
	for _, name := range []namedHost{
		"localhost", "LocalHost:7070", "localhost.", "127.0.0.1", "127.0.0.2:80", "[::1]", "[::1]:7070",
	} {
		name.expect(t, d.server+"/readyz", http.StatusOK, "")
		name.expect(t, d.admin+"/readyz", http.StatusOK, "")
	}
	for _, name := range []namedHost{
		"app.example", "app.example:7070", "localhost.example", "127.0.0.1.example", "0.0.0.0:7070",
	} {
		for _, url := range []string{
			d.server + "/v1/tenants/1/entries/role/editor", d.server + "/v1/gateways",
			d.server + "/v1/tenants/1/access/v1/evaluation",
			d.server + tenantryv1connect.SessionServiceSessionProcedure,
			d.admin + "/readyz", d.admin + "/metrics",
		} {
			name.expect(t, url, http.StatusForbidden, "--insecure")
		}
		name.expect(t, d.server+"/v1/gateway/about", http.StatusOK, "")
	}
	for protocol, option := range map[string]connect.ClientOption{
		"Connect": connect.WithProtoJSON(), "gRPC": connect.WithGRPC(), "gRPC-Web": connect.WithGRPCWeb(),
	} {
		cluster := tenantryv1connect.NewClusterServiceClient(namedHost("app.example"), d.server, option)
		_, err := cluster.ListMembers(t.Context(), &tenantryv1.ListMembersRequest{})
		if connect.CodeOf(err) != connect.CodePermissionDenied {
			t.Errorf("%s: %v", protocol, err)
		}
	}
}

func TestInsecureDevAcceptsForeignNames(t *testing.T) {
	t.Parallel()
	d := startDev(t, file(t, "tenantry.yaml", "{}"), "--insecure")
	namedHost("app.example").expect(t, d.server+"/readyz", http.StatusOK, "")
	namedHost("app.example").expect(t, d.admin+"/readyz", http.StatusOK, "")
}
