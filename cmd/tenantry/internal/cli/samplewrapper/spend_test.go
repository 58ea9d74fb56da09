package samplewrapper_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/cli/samplewrapper"
)

func TestSpend(t *testing.T) {
	b := new(bus)
	w := samplewrapper.New(samplewrapper.Config{Publisher: b})
	const path, lead = tenant123 + "users/user-1/spend", `{"operation":"crm.leads.create"}`
	const empty = `{"userId":"user-1","availableCredits":0,"version":41}`
	expect(t, call(w, "POST", path, lead), 200,
		`{"userId":"user-1","availableCredits":97.5,"version":2}`)
	for range 38 {
		expect(t, call(w, "POST", path, lead), 200, "")
	}
	expect(t, call(w, "POST", path, lead), 200, empty)
	expect(t, call(w, "POST", path, lead), 402, "")
	expect(t, call(w, "POST", path, `{"operation":7}`), 400, "")
	expect(t, call(w, "POST", tenant123+"users/nobody/spend", lead), 404, "")

	if list := call(w, "GET", tenant123+"credit-balances", ""); !strings.Contains(list.Body.String(),
		empty) {
		t.Errorf("the list is %s", list.Body)
	}
	sent := b.events()
	channel, e := event(t, sent[len(sent)-1])
	if len(sent) != 40 || channel != "123:credit-balances" || e["version"] != 41.0 ||
		e["data"].(map[string]any)["availableCredits"] != 0.0 {
		t.Errorf("the last of %d events is %v on %s", len(sent), e, channel)
	}
}

func TestManyUsers(t *testing.T) {
	w := samplewrapper.New(samplewrapper.Config{Users: 1000})
	expect(t, call(w, "GET", tenant123+"user-status/user-1000", ""), 200, "")
	expect(t, call(w, "GET", tenant123+"users/user-1000/credits", ""), 200, "")
	expect(t, call(w, "GET", tenant123+"roles/role-1000", ""), 404, "")
}
