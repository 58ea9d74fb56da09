package rest

import (
	"os"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/rpc/internal/request"
)

// TestReferenceHasRoutes checks that docs/api.md lists each route.
func TestReferenceHasRoutes(t *testing.T) {
	page, err := os.ReadFile("../../../docs/api.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range New(request.NewMiddleware(nil, "", nil, nil), nil, nil, nil, "").routes {
		path := r.verbs[0] + " /" + strings.Join(r.pattern, "/")
		if !strings.Contains(string(page), path) {
			t.Errorf("docs/api.md has no %q", path)
		}
	}
}
