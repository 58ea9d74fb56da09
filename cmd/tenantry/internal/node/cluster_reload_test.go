package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

// suspendBehindLag publishes the suspension of u0, which the origin shows only after a lag.
func (h *hotCluster) suspendBehindLag(lag time.Duration) {
	const event = `{"version":2,"data":{"userId":"u0","status":"suspended","roles":["r0"]}}`
	h.bus.publish(h.tenant, "users", event)
	time.AfterFunc(lag, func() { h.service.changeSilently(h.tenant, 0) })
}

// reloadKinds gives all nodes the preset with these overrides, at the same time.
func (h *hotCluster) reloadKinds(overrides string) {
	h.Helper()
	file := "kinds: {preset: crm-live, overrides: {" + overrides + "}}\n"
	parsed, err := config.Options{}.Parse("c.yaml", []byte(file), nil)
	if err != nil {
		h.Fatal(err)
	}
	for _, n := range h.serving() {
		h.reload(n, func(cfg *config.Config) { cfg.Kinds = parsed.Kinds })
	}
}

// A user is suspended around a reload, and the origin lags. The event has a version, so no node
// needs the bound to deny.
func TestReloadLosesNoSuspension(t *testing.T) {
	t.Parallel()
	reloads := map[string]string{
		"another kind":   "config: {ttl: 10m}",
		"the TTL":        "user-status: {ttl: 10m}",
		"the value":      `user-status: {document: {value: {more: "1"}}, event: {value: {more: "1"}}}`,
		"one topic less": "hierarchy: {enabled: false}",
		"one topic more": "user-status: {topics: [{name: users}, {name: people}]}",
	}
	for name, overrides := range reloads {
		for _, before := range []time.Duration{time.Second, 0} {
			t.Run(fmt.Sprint(name, ", ", before, " after the event"), func(t *testing.T) {
				withHotCluster(t, unaudited, 10, func(h *hotCluster) {
					h.heatUser(0)
					connects := h.owner.metric("tenantry_bus_connects_total")
					h.suspendBehindLag(1800 * time.Millisecond)
					time.Sleep(before)
					h.reloadKinds(overrides)
					for began := time.Now(); time.Since(began) < 12*time.Second; {
						time.Sleep(250 * time.Millisecond)
						for _, n := range h.serving() {
							if r := h.at(n).authorize(0, 1, ""); r.isYes() {
								h.Fatalf("%s after %v: %s", n.name, time.Since(began), r.body)
							}
						}
					}
					h.wantSuspendedEverywhere()
					r := h.authorize(1, 1, "")
					if !r.isYes() || r.header.Get("Tenantry-Freshness") != "fresh" {
						h.Errorf("another user gets %s", r.body)
					}
					if got := h.owner.metric("tenantry_bus_connects_total"); got != connects {
						h.Errorf("%d new connections", got-connects)
					}
				})
			})
		}
	}
}
