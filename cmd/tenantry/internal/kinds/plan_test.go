package kinds_test

import (
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

func TestPlanKeepsItsExceptions(t *testing.T) {
	set, err := kinds.Preset(kinds.SaaS, kinds.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for sent, want := range map[string]string{
		`{"permissions":["*"],"except":["a"]}`: `{"permissions":["*"],"except":["a"]}`,
		`{"permissions":["*"],"except":null}`:  `{"permissions":["*"],"except":[]}`,
		`{"permissions":["*"]}`:                `{"permissions":["*"],"except":[]}`,
	} {
		_, value, _, _, err := set.Kind("plan").Map([]byte(sent))
		if err != nil || string(value) != want {
			t.Errorf("document %s: got %s, %v", sent, value, err)
		}
		changes, err := set.Changes(&subscriber.Event{Tenant: "t", Topic: "plans", Data: []byte(sent)})
		if err != nil || len(changes) != 1 || string(changes[0].Value) != want {
			t.Errorf("event %s: got %+v, %v", sent, changes, err)
		}
	}
}
