package main

import (
	"context"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// serveChanges adds the route to the admin port by which the console changes a cost at the sample
// origin. The header tells the console to show its button. Only the demo has either.
func (d *demo) serveChanges(next http.Handler) http.Handler {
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
		status, err := changeCost(r.Context(), &http.Client{Timeout: 2 * time.Second},
			d.wrapper.Addr().String(), r.URL.Query().Get("tenant"), cost, "?unversioned")
		if err != nil {
			status = http.StatusBadGateway
		}
		w.WriteHeader(status)
	})
}

// changeCost changes the cost of crm.leads.create at the sample origin, which publishes an event.
func changeCost(ctx context.Context, c *http.Client, origin, tenant, cost,
	query string) (status int, err error) {
	return changeSample(ctx, c, http.MethodPut, origin,
		tenant+"/credit-configs/crm.leads.create"+query, `{"creditCost":`+cost+`}`)
}

// changeSample sends a change to the sample origin. The path begins with the tenant.
func changeSample(ctx context.Context, c *http.Client, method, origin, path,
	body string) (status int, err error) {
	req, err := http.NewRequestWithContext(ctx, method, //nolint:gosec // in the demo
		"http://"+origin+"/api/tenants/"+path, strings.NewReader(body))
	if err != nil {
		return 0, err
	}
	res, err := c.Do(req) //nolint:gosec // the address is that of the sample origin
	if err != nil {
		return 0, err
	}
	return res.StatusCode, res.Body.Close()
}
