package main

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

func TestAuditCommand(t *testing.T) {
	t.Parallel()
	s := newStack(t,
		"TENANTRY_REDIS_NAMESPACE=elsewhere", // no event arrives
		"TENANTRY_ORIGIN_MAX_LAG=0s",
		"TENANTRY_TELEMETRY_AUDIT_PER_SECOND=0",
		// An audit waits for the bound. Frequent beats make the most of the short proofs.
		"TENANTRY_COHERENCE_BOUND=4s",
		"TENANTRY_COHERENCE_PROOF_TTL=3s",
		"TENANTRY_REDIS_HEARTBEAT=100ms")
	cfg, err := config.Load(s.config, nil)
	if err != nil {
		t.Fatal(err)
	}
	run := func(line string) result {
		return tenantry("", append(strings.Fields(line), "--server", s.server, "--timeout", "1m")...)
	}
	changeCost := func(cost string) {
		req, _ := http.NewRequest(http.MethodPut,
			string(cfg.Origin.URL)+"/api/tenants/123/credit-configs/crm.leads.create",
			strings.NewReader(`{"creditCost":`+cost+`}`))
		res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
	}
	const get = "get 123 credit-config crm.leads.create"

	run("audit").expect(t, 0, "off: telemetry.audit_per_second is 0", "")
	run("audit --full").expect(t, 2, "", "--full needs --tenant")
	run("audit --tenant a/b").expect(t, 2, "", "tenant: ")
	run("audit --tenant 123 --full").expect(t, 0, "agreed with the origin: 100 %", "compared ")
	changeCost("7.25")
	run("audit --tenant 123 --full").expect(t, 1, "changed at the origin without an event", "")
	run(get).expect(t, 0, "7.25", "")
	run("audit --tenant other").expect(t, 0, "No results yet", "")

	r := run("audit -o json")
	r.expect(t, 1, `"origin_version"`, "")
	var report struct {
		Total struct{ Samples, Agreed, Disagreed, Nines, Bound95 float64 }
	}
	err = json.Unmarshal([]byte(r.out), &report)
	if c := report.Total; err != nil || c.Disagreed != 1 || c.Samples != c.Agreed+1 ||
		c.Nines <= 0 || c.Bound95 >= c.Agreed/c.Samples {
		t.Errorf("%v: %s", err, r.out)
	}

	changeCost("8.75")
	run("invalidate 123 credit-config").expect(t, 0, "invalidated on node-1", "")
	run(get).expect(t, 0, "8.75", "")
	run("invalidate 123 credit-config --all").expect(t, 0, "invalidated on node-1", "")
	run("invalidate 123 nonsense").expect(t, 2, "", "unknown kind")
	run("invalidate 123 history").expect(t, 2, "", "never cached")
}
