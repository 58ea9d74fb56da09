package origin

import (
	"net/http"
	"testing"
)

func TestHasRoom(t *testing.T) {
	r := serve(t, Config{Concurrency: 12}, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusInternalServerError)
	})
	for reads := 0; r.HasRoom("failing", role); reads++ {
		if reads == routeFailures-1 {
			t.Fatal("optional reads would open the breaker")
		}
		_, _ = r.Get(t.Context(), "failing", role, "a", "")
	}
	for slots := range 8 {
		own, other := r.HasRoom("busy", role), r.HasRoom("other", role)
		if own != (slots < 4) || other != (slots < 6) {
			t.Errorf("with %d slots taken: room for the tenant %v, for others %v", slots, own, other)
		}
		_ = r.readQueue.acquire(t.Context(), "busy", 8)
	}
}
