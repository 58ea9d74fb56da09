package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
)

const (
	bulkOriginAddr = outsideIP + ":9001"
	bulkBalances   = 4000
	bulkItemTime   = 200 * time.Millisecond
	bulkListTime   = 2500 * time.Millisecond

	bulkBalance = `{"accountId":"%v","availableCredits":99}`
	bulkUser    = `{"userId":%q,"status":%q,"roles":["all"],"account":"0","version":5}`
)

func withBulkOrigin(t *testing.T) Option {
	const text = "{kinds: {preset: saas}, decisions: {plan: true}}"
	file, err := config.Options{}.Parse("c.yaml", []byte(text), nil)
	if err != nil {
		t.Fatal(err)
	}
	return func(cfg *config.Config) {
		cfg.Kinds, cfg.Decisions = file.Kinds, file.Decisions
		cfg.Origin.URL = "http://" + bulkOriginAddr
	}
}

// serveBulk is an origin of the preset saas. The list of big's balances times out, so a node
// confirms them one by one.
func serveBulk(w http.ResponseWriter, r *http.Request) {
	tenant, route, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/api/tenants/"), "/")
	ann, bob := fmt.Sprintf(bulkUser, "ann", "active"), fmt.Sprintf(bulkUser, "bob", "suspended")
	body := map[string]string{
		"plan":            `{"permissions":["crm.leads.*"],"version":5}`,
		"roles":           `[{"roleId":"all","permissions":["crm.*"]}]`,
		"user-status":     "[" + ann + "," + bob + "]",
		"user-status/ann": ann,
		"user-status/bob": bob,
		"configs":         "[]",
		"credit-configs":  "[]",
		"credit-balances": "[" + fmt.Sprintf(bulkBalance, 0) + "]",
	}[route]
	if account, ok := strings.CutPrefix(route, "credit-balances/"); ok {
		body = fmt.Sprintf(bulkBalance, account)
	}
	delay := bulkItemTime
	if tenant == "big" && route == "credit-balances" {
		balances := make([]string, bulkBalances)
		for i := range balances {
			balances[i] = fmt.Sprintf(bulkBalance, i)
		}
		body, delay = "["+strings.Join(balances, ",")+"]", bulkListTime
	}
	select {
	case <-time.After(delay):
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, body)
	case <-r.Context().Done():
	}
}

// The no of a wrong event must be in dispute after its check, well before that would be overdue.
func TestBulkChangeDelaysNoCheckOfAnotherTenant(t *testing.T) {
	const confirmation, rollback = 200 * time.Millisecond, 2150 * time.Millisecond
	suspended := fmt.Sprintf(bulkUser, "ann", "suspended")
	wrongEvents := []struct {
		tenant, topic, event string
		due                  time.Duration
	}{
		{"replayed", "users", `{"data":` + suspended + `}`, confirmation},
		{"undone", "users", `{"version":6,"data":` + suspended + `}`, rollback},
		{"plan", "plans", `{"version":6,"data":{"permissions":[]}}`, rollback},
	}
	inBubble(t, 1, func(c *testCluster) {
		go http.Serve(c.outside.listen(bulkOriginAddr), http.HandlerFunc(serveBulk))
		want := func(allowed bool, tenant string) {
			c.Helper()
			a, err := c.nodes[0].client.Authorize(c.Context(), tenant, "crm.leads.create", "ann")
			if err != nil || a.Allowed != allowed {
				c.Errorf("tenant %s: got %v %v, %v, want %v", tenant, a.Allowed, a.Reasons, err, allowed)
			}
		}
		want(true, "big")
		for range 2 { // the first read of a plan may precede the subscription
			for _, e := range wrongEvents {
				want(true, e.tenant)
			}
			time.Sleep(15 * time.Second)
		}
		for i := range bulkBalances {
			c.bus.publish("big", "credit-balances", fmt.Sprintf(`{"data":`+bulkBalance+`}`, i))
			time.Sleep(time.Second / bulkBalances)
		}
		time.Sleep(bulkListTime)
		for _, e := range wrongEvents {
			c.bus.publish(e.tenant, e.topic, e.event)
			time.Sleep(e.due)
			for _, isDisputed := range []bool{false, true} { // a decision in dispute waits
				start := time.Now()
				want(false, e.tenant)
				if took := time.Since(start); (took >= defaults.Origin.Timeout) != isDisputed {
					c.Errorf("tenant %s: took %v, want a dispute: %t", e.tenant, took, isDisputed)
				}
				time.Sleep(2 * bulkItemTime)
			}
		}
	}, withBulkOrigin(t), WithoutAudits)
}
