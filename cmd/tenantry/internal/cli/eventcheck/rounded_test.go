package eventcheck

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber"
)

func TestRoundedIDsAreNamed(t *testing.T) {
	cfg := config.Default()
	set, err := cfg.Kinds.Set()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name    string
		users   []string
		role    string
		verdict string
	}{
		{"Lua", []string{`6.5324704036867e+17`}, `1`, "refused"},
		{"JavaScript", []string{`7`, `8`, `653247040368672800`}, `1`, "refused"},
		{"JavaScript, then a string", []string{`"653247040368672800"`}, `1`, "improvable"},
		{"a role", []string{`7`}, `653247040368672800`, "improvable"},
		{"exact IDs", []string{`653247040368672799`, `653247040368672800`}, `1`, "good"},
	} {
		stats := newStats(set, cfg.Kinds.Envelope)
		for i, user := range c.users {
			stats.add(subscriber.Message{Tenant: "a", Topic: "users", Payload: fmt.Sprintf(
				`{"version":1,"source":"s","sequence":%d,"data":{"userId":%s,"status":"x","roles":[%s]}}`,
				i+1, user, c.role)}, time.Now())
		}
		topic := stats.report().Topics[0]
		isNamed := slices.ContainsFunc(topic.Examples, func(e Example) bool {
			return strings.Contains(e.Detail, "rounded")
		})
		if topic.Verdict != c.verdict || isNamed != (c.verdict != "good") {
			t.Errorf("%s: got %+v", c.name, topic)
		}
	}
}
