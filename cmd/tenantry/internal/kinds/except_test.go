package kinds_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

// presetWith returns a preset with the text of kinds.overrides.
func presetWith(t *testing.T, name, text string) *kinds.Set {
	t.Helper()
	layer, err := overrides(text)
	if err != nil {
		t.Fatal(err)
	}
	set, err := kinds.Preset(name, kinds.Options{}, layer)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// wantValue checks that some members give one value as a document and as the data of an event. An
// empty want stands for an invalid document, whose event invalidates.
func wantValue(t *testing.T, set *kinds.Set, kind, members, want string) {
	t.Helper()
	sent := `{"roleId":"k","accountId":"k",` + members + "}"
	value, err := set.Kind(kind).Value("t", "k", []byte(sent))
	if string(value) != want || (err == nil) != (want != "") {
		t.Errorf("%s, document %s: got %s, %v", kind, sent, value, err)
	}
	changes, err := set.Changes(&subscriber.Event{Tenant: "t", Topic: kind + "s", Data: []byte(sent)})
	if err != nil || len(changes) != 1 || string(changes[0].Value) != want {
		t.Errorf("%s, event %s: got %s", kind, sent, changesText(changes, err))
	}
}

func TestEachRoleKeepsItsExceptions(t *testing.T) {
	const (
		all       = `"permissions":["*"]`
		excepting = all + `,"except":["a.b"]`
	)
	both := func(value string) string {
		return fmt.Sprintf("role: {document: {value: %s}, event: {value: %s}}",
			strings.ReplaceAll(value, "SENT", "doc"), strings.ReplaceAll(value, "SENT", "event.data"))
	}
	for _, test := range []struct{ name, preset, overrides, sent, want string }{
		{"crm", "crm", "{}", excepting, excepting},
		{"crm-events", "crm-events", "{}", excepting, excepting},
		{"crm-live", "crm-live", "{}", all + `,"except": [ "a.b" ]`, excepting},
		{"saas", "saas", "{}", excepting, excepting},
		{"no field", "crm", "{}", all, all},
		{"an empty list", "crm", "{}", all + `,"except":[ ]`, all},
		{"null", "crm", "{}", all + `,"except":null`, all},
		{"a wrong type", "crm", "{}", all + `,"except":"a.b"`, all + `,"except":"a.b"`},
		{"own fields", "crm", both("{permissions: SENT.permissions}"), excepting, excepting},
		{"one expression", "crm", both(`"{'permissions': SENT.permissions}"`), excepting, excepting},
		{
			"the override for 0.8.0", "crm",
			both("{except: 'has(SENT.except) && SENT.except != null ? SENT.except : []'}"),
			excepting, excepting,
		},
		{"another meaning", "crm", both("{except: '[]'}"), excepting, all + `,"except":[]`},
		{
			"an expression that applies them", "crm",
			both("{permissions: 'SENT.permissions.filter(p, !(p in SENT.except))'}"), excepting, all,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			wantValue(t, presetWith(t, test.preset, test.overrides), "role", test.sent, "{"+test.want+"}")
		})
	}
}

func TestNullPermissionsAreNone(t *testing.T) {
	crm, saas := presetWith(t, "crm", "{}"), presetWith(t, "saas", "{}")
	for sent, want := range map[string]string{"null": "[]", "[null]": "[]", `[null,"a"]`: `["a"]`} {
		sent, want = `"permissions":`+sent, `{"permissions":`+want
		wantValue(t, crm, "role", sent, want+"}")
		wantValue(t, saas, "role", sent, want+`,"except":[]}`)
		wantValue(t, saas, "plan", sent, want+`,"except":[]}`)
	}
	for _, sent := range []string{`"grants":null`, `"permissions":[1]`, `"permissions":""`} {
		wantValue(t, crm, "role", sent, "")
		wantValue(t, saas, "plan", sent, "")
	}
}

func TestSpellingsOfUnlimited(t *testing.T) {
	set := presetWith(t, "saas", "{}")
	for _, yes := range []string{"true", "1", "1.0", `"1"`, `"true"`, `"t"`, `"YES"`} {
		wantValue(t, set, "credit-balance", `"unlimited":`+yes,
			`{"availableCredits":null,"unlimited":true}`)
	}
	for _, no := range []string{"false", "0", `"0"`, `"False"`, `"f"`, "null"} {
		wantValue(t, set, "credit-balance", `"availableCredits":5,"unlimited":`+no,
			`{"availableCredits":5,"unlimited":false}`)
	}
	for _, unclear := range []string{"2", "-1", `""`, `"maybe"`, "[]", "{}"} {
		wantValue(t, set, "credit-balance", `"availableCredits":5,"unlimited":`+unclear, "")
	}
}
