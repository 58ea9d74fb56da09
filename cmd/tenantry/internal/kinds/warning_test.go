package kinds_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

func TestWarningsInDocumentsAndEvents(t *testing.T) {
	set, err := kinds.Preset(kinds.SaaS, kinds.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var got []kinds.Warning
	set.OnWarning(func(w kinds.Warning) { got = append(got, w) })
	for _, document := range []string{
		`{"roleId":"plain","permissions":["crm.lead-lists.read","*",""],"except":["-a","a.*.b"]}`,
		`{"roleId":"sales","permissions":["crm.*","-crm.leads.delete","!b","*:*","a.*.b"]}`,
		`{"roleId":"escaped","permissions":["a.\u002a","a.\u002a.b"]}`,
	} {
		if _, _, _, _, err := set.Kind("role").Map([]byte(document)); err != nil {
			t.Fatal(err)
		}
	}
	data := []byte(`{"permissions":["**","!a"]}`)
	event := &subscriber.Event{Tenant: "t", Topic: "plans", Data: data}
	if _, err := set.Changes(event); err != nil {
		t.Fatal(err)
	}
	want := []kinds.Warning{
		{"", "role", "sales", "-crm.leads.delete", kinds.Negation},
		{"", "role", "sales", "*:*", kinds.InnerStar},
		{"", "role", "escaped", "a.*.b", kinds.InnerStar},
		{"t", "plan", "t", "**", kinds.InnerStar},
		{"t", "plan", "t", "!a", kinds.Negation},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
