package origin

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

func TestResponds(t *testing.T) {
	t.Parallel()
	var status atomic.Int64
	var asked atomic.Value
	r := serve(t, Config{Header: bearer("secret")}, func(w http.ResponseWriter, req *http.Request) {
		asked.Store(req.Method + " " + req.URL.Path + " " + req.Header.Get("Authorization"))
		w.WriteHeader(int(status.Load()))
	})
	for code, want := range map[int64]bool{
		200: true, 401: true, 404: true, 405: true, 500: true, 502: false, 503: false, 504: false,
	} {
		status.Store(code)
		if got := r.Responds(t.Context()); got != want || asked.Load() != "HEAD / " {
			t.Errorf("status %d: got %t after %q", code, got, asked.Load())
		}
	}

	status.Store(http.StatusForbidden)
	_, _ = r.Get(t.Context(), "a", role, "k", "")
	const read = " /api/tenants/a/roles/k Bearer secret"
	if !r.Responds(t.Context()) || asked.Load() != "GET"+read {
		t.Errorf("just after a response, the last request is %q", asked.Load())
	}
	r.cfg.Timeout = time.Nanosecond // that response is old now
	if !r.Responds(t.Context()) || asked.Load() != "HEAD"+read {
		t.Errorf("later, the last request is %q", asked.Load())
	}
}

func TestRefusalFollowsTheBreakerOfARoute(t *testing.T) {
	t.Parallel()
	r := serve(t, Config{Retries: -1}, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusInternalServerError)
	})
	for range 5 {
		if err := r.Refusal("a", role); err != nil {
			t.Fatalf("a closed breaker refuses: %v", err)
		}
		_, _ = r.Get(t.Context(), "a", role, "k", "")
	}
	if err := r.Refusal("a", role); outcome(err) != reasonOpen {
		t.Errorf("got %v, want the reason open", err)
	}
	if r.Refusal("b", role) != nil || r.Refusal("a", credits) != nil || r.Degraded() != nil {
		t.Error("one route counts for the whole origin")
	}
}
