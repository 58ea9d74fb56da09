package demo

import (
	"math/rand/v2"
	"net/http"
	"strconv"
)

// serveChanges adds the route to the admin port by which the console changes a cost at the sample
// origin. The header tells the console to show its button. Only the demo has either.
func (c *Cluster) serveChanges(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Tenantry-Demo", "true")
		if r.URL.Path != "/demo/cost" {
			next.ServeHTTP(w, r)
			return
		}
		// A page of another site cannot send this type without asking first.
		if r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json" {
			http.Error(w, "send a POST with JSON", http.StatusBadRequest)
			return
		}
		cost := strconv.Itoa(1+rand.IntN(99)) + "." + strconv.Itoa(1+rand.IntN(9))
		// The event has no version, so the cost is provisional until a node has read the origin.
		status, err := c.sample().ChangeCost(r.Context(), r.URL.Query().Get("tenant"), cost,
			"?unversioned")
		if err != nil {
			status = http.StatusBadGateway
		}
		w.WriteHeader(status)
	})
}
