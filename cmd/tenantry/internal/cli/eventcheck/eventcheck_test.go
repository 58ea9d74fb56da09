package eventcheck

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/subscriber"
)

// TestSuggest finds the envelope of messages in the shapes that publishers send.
func TestSuggest(t *testing.T) {
	const role = `{"roleId":"r","permissions":["p"]}`
	message := func(tenant, payload string) subscriber.Message {
		return subscriber.Message{
			Channel: "crm:" + tenant + ":roles", Tenant: tenant, Topic: "roles", Payload: payload,
		}
	}
	const renamed = `{?"roleId": D.?role_id, ?"permissions": D.?permissions, ` +
		`?"operationCode": D.?operation_code, ?"changedFields": D.?changed_fields, ` +
		`?"newValue": D.?new_value, ?"userId": D.?user_id, ?"status": D.?status, ?"roles": D.?roles, ` +
		`?"name": D.?name, ?"value": D.?value, ?"entityId": D.?entity_id}`
	cfg := config.Default()
	set, err := cfg.Kinds.Set()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name     string
		payloads []string // of the tenants 123 and 124
		want     string   // the lines of the envelope
		then     int
	}{
		{"nothing to improve", []string{`{"tenantId":"123","version":7,"data":` + role + `}`}, "", 0},
		{"no idea", []string{`{"x":1}`, `[]`}, "", 0},
		{"only a time", []string{`{"time":"2026-12-18T10:04:05Z","data":` + role + `}`}, "", 0},
		{"other names", []string{
			`{"tenant_id":"123","rev":7,"payload":` + role + `}`,
			`{"tenant_id":"124","rev":8,"payload":` + role + `}`,
		}, "tenant: event.tenant_id; version: event.rev; data: event.payload", 2},
		{"snake case", []string{
			`{"tenantId":"123","version":1,"data":{"role_id":"r","permissions":["p"]}}`,
		}, "data: '" + strings.ReplaceAll(renamed, "D.", "event.data.") + "'", 1},
		{"snake case without data", []string{
			`{"tenant_id":123,"version":1,"role_id":7,"permissions":["p"]}`,
		}, "tenant: event.tenant_id; data: '" + strings.ReplaceAll(renamed, "D.", "event.") + "'", 1},
		{"everything at the top", []string{
			`{"org":123,"roleId":"r","permissions":["p"],"revision":"7","deleted":false}`,
		}, "tenant: event.org; version: event.revision; data: event", 1},
		{"another user", []string{
			`{"meta":{"roleId":"admin"},"body":{"roleId":"r","permissions":["p"]}}`,
		}, "data: event.body", 1},
		{"version of the format", []string{
			`{"version":"1.0","data":` + role + `}`, `{"version":"1.0","data":` + role + `}`,
		}, "version: ''", 2},
		{"whole version of the format", []string{
			`{"version":1,"data":{"roleId":"r","permissions":["p"]}}`, "",
			`{"version":1,"data":{"roleId":"r","permissions":["q"]}}`,
		}, "version: ''", 2},
		{"CloudEvents", []string{
			`{"specversion":"1.0","id":"a","source":"/w","type":"role.changed",` +
				`"time":"2026-12-18T10:04:05Z","data":` + role + `}`,
		}, "id: event.id; type: event.type; occurred_at: event.time", 1},
		{"sequence", []string{
			`{"header":{"seq":1,"producer":"w"},"data":` + role + `}`, "",
			`{"header":{"seq":2,"producer":"w"},"data":` + role + `}`,
		}, "source: event.header.producer; sequence: event.header.seq", 2},
		{"Debezium", []string{
			`{"before":null,"after":` + role + `,"source":{"lsn":1},"op":"c","ts_ms":1797588245123}`,
			`{"before":` + role + `,"after":null,"source":{"lsn":2},"op":"d","ts_ms":1797588245124}`,
		}, `occurred_at: event.ts_ms; deleted: 'event.op == "d"'; ` +
			`data: 'event.after != null ? event.after : event.before'; previous: event.before`, 2},
		{"Debezium with snake case", []string{
			`{"before":null,"after":{"role_id":1,"permissions":["p"]},"op":"c"}`,
			`{"before":{"role_id":1,"permissions":["p"]},"after":null,"op":"d"}`,
		}, `deleted: 'event.op == "d"'; data: '` + regexp.MustCompile(`D(\.\?\w+)`).
			ReplaceAllString(renamed, "event.after$1.or(event.before$1)") +
			"'; previous: '" + strings.ReplaceAll(renamed, "D.", "event.before.") + "'", 2},
		{"Supabase", []string{
			`{"type":"UPDATE","table":"roles","record":` + role + `,"old_record":` + role + `}`,
		}, `type: event.type; deleted: 'event.type == "DELETE"'; ` +
			`data: 'event.record != null ? event.record : event.old_record'; previous: event.old_record`, 1},
		{"type called kind", []string{
			`{"kind":"role.changed","data":` + role + `}`, `{"kind":"role.changed","data":` + role + `}`,
		}, "type: event.kind", 2},
		{"one bad event", []string{
			`{"tenantId":"123","data":` + role + `}`, `{"tenantId":"125","data":` + role + `}`,
		}, "", 0},
	} {
		var samples []subscriber.Message
		for i, payload := range c.payloads {
			if payload != "" {
				samples = append(samples, message([]string{"123", "124"}[i%2], payload))
			}
		}
		got, then := "", 0
		if s := suggest(set, cfg.Kinds.Envelope, samples); s != nil {
			lines := strings.Split(strings.TrimSpace(s.YAML), "\n")
			for _, line := range lines[2:] {
				got += "; " + strings.TrimSpace(line)
			}
			got, then = strings.TrimPrefix(got, "; "), s.Then
			if _, err := new(config.Options).Parse("c.yaml", []byte(s.YAML), nil); err != nil {
				t.Error(c.name, err)
			}
		}
		if got != c.want || then != c.then {
			t.Errorf("%s:\n got %s, then %d\nwant %s, then %d", c.name, got, then, c.want, c.then)
		}
	}
}

func TestEventStatsAreBounded(t *testing.T) {
	cfg := config.Default()
	set, err := cfg.Kinds.Set()
	if err != nil {
		t.Fatal(err)
	}
	stats := newStats(set, cfg.Kinds.Envelope)
	before := heapInUse()
	for i := range 50_000 {
		topic := strings.Repeat("x", 1000) + fmt.Sprint(i)
		stats.add(subscriber.Message{
			Channel: "crm:a:" + topic, Tenant: "a", Topic: topic, Payload: strings.Repeat("y", 1000),
		}, time.Now())
	}
	stats.add(subscriber.Message{Channel: "crm:a:roles", Tenant: "a", Topic: "roles", Payload: "{}"},
		time.Now())
	grown := int64(heapInUse()) - int64(before)
	if len(stats.topics) != maxTopics+2 || stats.topics[otherTopics].Events != 49_000 ||
		stats.topics["roles"].AllRefused() != 1 || grown > 8<<20 {
		t.Errorf("%d topics, %d bytes", len(stats.topics), grown)
	}
	if r := stats.report(); r.Events != 50_001 || r.Refused != 1 {
		t.Errorf("%d events, %d refused", r.Events, r.Refused)
	}
}

func heapInUse() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
