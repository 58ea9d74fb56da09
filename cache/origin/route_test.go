package origin

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
)

func TestMissingListRoute(t *testing.T) {
	for _, status := range []int{400, 404, 405, 410, 422, 501} {
		_, err := listRoles(t, serve(t, Config{}, func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "<pre>Cannot GET</pre>", status)
		}))
		if text := fmt.Sprint(err); !strings.Contains(text, "GET /api/tenants/123/roles") ||
			!strings.Contains(text, "kinds.overrides.role to {enabled: false}") ||
			strings.Contains(text, "absent") {
			t.Errorf("status %d: %v", status, err)
		}
	}
}

func TestListTooLong(t *testing.T) {
	inBubble(t, Config{}, func(w http.ResponseWriter, req *http.Request) {
		select {
		case <-time.After(1300 * time.Millisecond):
		case <-req.Context().Done():
		}
		n, _ := strconv.Atoi(req.URL.Query().Get("page"))
		w.Header().Set("Link", fmt.Sprintf("<?page=%d>; rel=next", n+1))
		writeJSON(w, "[]")
	}, func(t *testing.T, r *Reader, _ *memoryNetwork) {
		if _, err := listRoles(t, r); !errors.Is(err, cache.ErrListTooLong) {
			t.Error(err)
		}
	})
}
