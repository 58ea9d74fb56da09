package kinds_test

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

// shape is an event as a real publisher sends it, on the topic roles of the tenant 123.
type shape struct {
	name string
	// message is the whole message, or members to add to a complete event.
	message string
	want    string
}

// content is complete data, and role the member with it.
const (
	content = `{"roleId":"r","permissions":["p"]}`
	role    = `"data":` + content
)

// acceptedShapes need no configuration.
func acceptedShapes() []shape {
	return []shape{
		{"version in a text", `"version":"7"`, "sets the value, version 7"},
		{"padded version", `"version":"0000000007"`, "sets the value, version 7"},
		{"largest version", `"version":"18446744073709551615"`,
			"sets the value, version 18446744073709551615"},
		{"version that nobody set", `"version":0`, "sets the value"},
		{"sequence in a text", `"source":"w-1","sequence":"41"`, "sets the value, sequence 41 of w-1"},
		{"source is a process ID", `"source":4711,"sequence":41`, "sets the value, sequence 41 of 4711"},
		{"source without a sequence", `"source":{"db":"crm"}`, "sets the value"},
		{"tenant as a number", `"tenantId":123,"version":7`, "sets the value, version 7"},
		{"null", `"eventId":null,"eventType":null,"tenantId":null,"version":null,"source":null,` +
			`"sequence":null,"occurredAt":null,"deleted":null`, "sets the value"},
		{"defaults of protobuf and Go", `"eventId":"","eventType":"","tenantId":"","version":"0",` +
			`"source":"","sequence":"0","occurredAt":"","deleted":false`, "sets the value"},
		{"ID as a number", `"eventId":9007199254740993`, "sets the value"},
		{"ID as an object", `"eventId":{"$oid":"65f0c0ffee"}`, "sets the value"},
		{"ID and time twice", `"eventId":1,"eventId":2,"occurredAt":"","occurredAt":1797588245`,
			"sets the value, time known"},
		{"time in RFC 3339", `"occurredAt":"2026-12-18T10:04:05.6+01:00"`, "sets the value, time known"},
		{"time of PostgreSQL", `"occurredAt":"2026-12-18 10:04:05.12+00"`, "sets the value, time known"},
		{"Unix time", `"occurredAt":1797588245`, "sets the value, time known"},
		{"Unix time in milliseconds", `"occurredAt":"1797588245123"`, "sets the value, time known"},
		{"time of older .NET serializers", `"occurredAt":"/Date(1797588245123)/"`,
			"sets the value, time known"},
		{"time without a zone", `"occurredAt":"2026-12-18 10:04:05"`, "sets the value"},
		{"time as a list", `"occurredAt":[2026,12,18,10,4,5]`, "sets the value"},
		{"removal", `"eventType":"role-deleted"`, "removes the item"},
		{"removal in CloudEvents style", `"eventType":"com.acme.role.deleted.v1"`, "removes the item"},
		{"removal as a class", `"eventType":"RoleDeleted"`, "removes the item"},
		{"removal as a constant", `"eventType":"ROLE_DELETED"`, "removes the item"},
		{"removal as a class of .NET", `"eventType":"RoleDeletedEvent"`, "removes the item"},
		{"removal with a suffix", `"eventType":"role.deleted.event.v2"`, "removes the item"},
		{"command to delete", `"eventType":"DELETE"`, "invalidates"},
		{"class of a command", `"eventType":"DeleteRole"`, "invalidates"},
		{"constant of a command", `"eventType":"ROLE_DELETE"`, "invalidates"},
		{"removed", `"eventType":"role.removed"`, "invalidates"},
		{"removed, as a class", `"eventType":"RoleRemovedEvent"`, "invalidates"},
		{"destroyed", `"eventType":"role.destroyed"`, "invalidates"},
		{"revoked", `"eventType":"role-revoked"`, "invalidates"},
		{"archived", `"eventType":"role.archived"`, "invalidates"},
		{"disabled", `"eventType":"role_disabled"`, "invalidates"},
		{"part removed", `"eventType":"role-permission-removed"`, "invalidates"},
		{"opposite of a removal", `"eventType":"role-undeleted"`, "sets the value"},
		{"removal as a number", `"deleted":1`, "removes the item"},
		{"removal as a text", `"deleted":"true"`, "removes the item"},
		{"no removal as a number", `"deleted":0`, "sets the value"},
		{"type as a number, with deleted", `"eventType":2,"deleted":false`, "sets the value"},
		{"the tenant is gone", `{"eventType":"TenantDeleted","tenantId":"123","data":null}`,
			"drops the tenant"},
		{"more fields", `"traceparent":"00-4bf9-00f0-01","@class":"com.acme.RoleChanged"`,
			"sets the value"},
		{"byte order mark", "\ufeff{\"version\":7," + role + "}", "sets the value, version 7"},
		{"line end and NUL", "{\"version\":7," + role + "}\n\x00", "sets the value, version 7"},
		{"encoded twice", `"{\"version\":7,\"data\":{\"roleId\":\"r\",\"permissions\":[\"p\"]}}"`,
			"sets the value, version 7"},
		{"data encoded twice", `{"version":7,"data":"{\"roleId\":\"r\",\"permissions\":[\"p\"]}"}`,
			"sets the value, version 7"},
		{"PHP and Python escapes", `{"data":{"roleId":"r\u00f4le\/1","permissions":["p"]}}`,
			"sets the value"},
		{"ID of the item as a number", `{"data":{"roleId":7,"permissions":["p"]}}`, "sets the value"},
		{"only the ID of the item", `{"version":7,"data":{"roleId":"r"}}`, "invalidates, version 7"},
		{"Laravel", `{"event":"App\\Events\\RoleChanged","data":{"roleId":"r","permissions":["p"],` +
			`"socket":null},"socket":null}`, "sets the value"},
		{"NestJS", `{"pattern":"role-changed","data":{"roleId":"r","permissions":["p"]}}`,
			"sets the value"},
		{"Moleculer", `{"ver":"4","sender":"node-1","event":"role.changed",` + role + `}`,
			"sets the value"},
		{"CloudEvents", `{"specversion":"1.0","id":"a1","source":"/wrapper","type":"role.changed",` +
			`"time":"2026-12-18T10:04:05Z",` + role + `}`, "sets the value"},
		{"Spring with types of Java", `{"@class":"com.acme.RoleChanged","data":{"@class":"com.acme.R",` +
			`"roleId":"r","permissions":["java.util.ArrayList",["p"]]}}`, "invalidates"},
	}
}

// configuredShape needs an envelope, written as in the configuration.
type configuredShape struct {
	shape

	envelope string
}

func configuredShapes() []configuredShape {
	return []configuredShape{
		{shape{"other names", `{"tenant_id":"123","rev":7,"payload":` + content + `}`,
			"sets the value, version 7"},
			`{tenant: event.tenant_id, version: event.rev, data: event.payload}`},
		{shape{"all fields at the top", `{"roleId":"r","permissions":["p"],"version":7}`,
			"sets the value, version 7"}, `{data: event}`},
		{shape{"Rails and Django", `{"data":{"role_id":18446744073709551617,"permissions":["p"]}}`,
			"sets the value"},
			`{data: '{?"roleId": event.data.?role_id, ?"permissions": event.data.?permissions}'}`},
		{shape{"Rails and Django, without the value", `{"data":{"role_id":"r"}}`, "invalidates"},
			`{data: '{?"roleId": event.data.?role_id, ?"permissions": event.data.?permissions}'}`},
		{shape{"version in the data", `{"data":{"roleId":"r","permissions":["p"],"version":7}}`,
			"sets the value, version 7"}, `{version: event.data.version}`},
		{shape{"separate header", `{"header":{"tenant":123,"seq":41,"producer":"w-1"},"body":` + content +
			`}`, "sets the value, sequence 41 of w-1"},
			`{tenant: event.header.tenant, source: event.header.producer, sequence: event.header.seq, ` +
				`data: event.body}`},
		{shape{".NET properties", `{"TenantId":"123","Version":7,"Data":` + content + `}`,
			"sets the value, version 7"},
			`{tenant: event.TenantId, version: event.Version, data: event.Data}`},
		{shape{".NET enum", `{"eventType":2,` + role + `}`, "removes the item"},
			`{deleted: event.eventType == 2}`},
		{shape{"version of the format", `{"version":"1.0",` + role + `}`, "sets the value"},
			`{version: ""}`},
		{shape{"version as a float", `{"version":7.0,` + role + `}`, "sets the value, version 7"},
			`{version: uint(event.version)}`},
		{shape{"soft deletion", `{"data":{"roleId":"r","deletedAt":"2026-12-18T10:04:05Z"}}`,
			"removes the item"}, `{deleted: event.data.deletedAt != null}`},
		{shape{"CloudEvents with removals", `{"specversion":"1.0","id":"a1","source":"/wrapper",` +
			`"type":"com.acme.role.deleted","time":"2026-12-18T10:04:05Z",` + role + `}`,
			"removes the item, time known"},
			`{id: event.id, type: event.type, occurred_at: event.time}`},
		{shape{"Debezium", `{"before":null,"after":` + content + `,"source":{"db":"crm","lsn":7},` +
			`"op":"u","ts_ms":1797588245123}`, "sets the value, version 7, time known"},
			`{data: "event.op == 'd' ? event.before : event.after", deleted: event.op == 'd', ` +
				`version: event.source.lsn, occurred_at: event.ts_ms}`},
		{shape{"Debezium, removal", `{"before":` + content + `,"after":null,"source":{"db":"crm",` +
			`"lsn":8},"op":"d"}`, "removes the item, version 8"},
			`{data: "event.op == 'd' ? event.before : event.after", deleted: event.op == 'd', ` +
				`version: event.source.lsn}`},
		{shape{"Hasura", `{"id":"a1","event":{"op":"UPDATE","data":{"old":` + content + `,"new":` +
			content + `}},"table":{"name":"roles"}}`, "sets the value"},
			`{data: event.event.data.new, deleted: event.event.op == 'DELETE'}`},
		{shape{"Supabase", `{"type":"DELETE","table":"roles","record":null,"old_record":` + content + `}`,
			"removes the item"},
			`{data: "event.record != null ? event.record : event.old_record", ` +
				`deleted: event.type == 'DELETE'}`},
		{shape{"EventBridge", `{"version":"0","id":"a1","detail-type":"RoleDeleted","detail":` + content +
			`}`, "removes the item"},
			`{type: "event['detail-type']", data: event.detail}`},
		{shape{"MassTransit", `{"messageId":"a1","messageType":["urn:message:RoleChanged"],"message":` +
			content + `}`, "sets the value"}, `{data: event.message}`},
	}
}

func refusedShapes() []shape {
	return []shape{
		{"another tenant", `"tenantId":"124"`, "refused: foreign_tenant"},
		{"tenant as an object", `"tenantId":{"id":"123"}`, "refused: wrong_type"},
		{"version with a point", `"version":7.0`, "refused: wrong_type"},
		{"version with a prefix", `"version":"v7"`, "refused: wrong_type"},
		{"version of the format", `"version":"1.0"`, "refused: wrong_type"},
		{"time as the version", `"version":"2026-12-18T10:04:05Z"`, "refused: wrong_type"},
		{"negative version", `"version":-1`, "refused: wrong_type"},
		{"version of more than 64 bits", `"version":18446744073709551616`, "refused: wrong_type"},
		{"sequence that is no number", `"source":"w-1","sequence":"a1"`, "refused: wrong_type"},
		{"source that is no text", `"source":{"pid":1},"sequence":41`, "refused: wrong_type"},
		{"deleted with another text", `"deleted":"yes"`, "refused: wrong_type"},
		{"type as a number", `"eventType":2`, "refused: wrong_type"},
		{"data as a list", `{"data":[{"roleId":"r"}]}`, "refused: wrong_type"},
		{"data as plain text", `{"data":"r"}`, "refused: wrong_type"},
		{"no data", `{"roleId":"r"}`, "refused: no_key"},
		{"no ID of the item", `{"data":{"id":"r","permissions":["p"]}}`, "refused: no_key"},
		{"removal without data", `{"eventType":"role-deleted","data":null}`, "refused: wrong_type"},
		{"empty ID of the item", `{"data":{"roleId":""}}`, "refused: bad_key"},
		{"several events", `[{"data":{"roleId":"r"}},{"data":{"roleId":"s"}}]`, "refused: malformed"},
		{"several lines", `{"data":{"roleId":"r"}}` + "\n" + `{"data":{"roleId":"s"}}`,
			"refused: malformed"},
		{"same field twice", `{"version":7,"version":8,` + role + `}`, "refused: malformed"},
		{"Python dictionary", `{'data': {'roleId': 'r'}}`, "refused: malformed"},
		{"NaN of Python", `{"data":{"roleId":"r","limit":NaN}}`, "refused: malformed"},
		{"serialized by PHP", `a:1:{s:4:"data";a:1:{s:6:"roleId";s:1:"r";}}`, "refused: malformed"},
		{"serialized by Java", "\xac\xed\x00\x05t\x00\x04{...", "refused: malformed"},
		{"MessagePack", "\x81\xa4data\x81\xa6roleId\xa1r", "refused: malformed"},
		{"gzip", "\x1f\x8b\x08\x00\x00", "refused: malformed"},
		{"UTF-16", "\xff\xfe{\x00}\x00", "refused: malformed"},
		{"Latin-1", "{\"data\":{\"roleId\":\"r\xf4le\"}}", "refused: malformed"},
	}
}

// outcome describes what a node does with a message on crm:123:roles.
func outcome(s *kinds.Set, message string) string {
	if regexp.MustCompile(`^"\w+":`).MatchString(message) {
		message = "{" + message + "," + role + "}"
	}
	e, err := subscriber.Decode(s.Envelope(), "123", "roles", []byte(message))
	if err == nil {
		e.Changes, err = s.Changes(e)
	}
	if refused, ok := errors.AsType[*subscriber.RefusedError](err); ok {
		return "refused: " + refused.Reason
	}
	if e.TenantDeleted {
		return "drops the tenant"
	}
	text := [...]string{"sets the value", "invalidates", "removes the item"}[e.Changes[0].Effect]
	if e.Versioned {
		text += fmt.Sprintf(", version %d", e.Version)
	}
	if e.Sequenced {
		text += fmt.Sprintf(", sequence %d of %s", e.Sequence, e.Source)
	}
	if !e.OccurredAt.IsZero() {
		text += ", time known"
	}
	return text
}

// TestEvents decodes events in the shapes that publishers send.
func TestEvents(t *testing.T) {
	s := preset(t)
	for _, c := range append(acceptedShapes(), refusedShapes()...) {
		c.check(t, s)
	}
	for _, c := range configuredShapes() {
		c.check(t, withEnvelope(t, s, c.envelope))
	}
}

func (c *shape) check(t *testing.T, s *kinds.Set) {
	t.Helper()
	if got := outcome(s, c.message); got != c.want {
		t.Errorf("%s: %s\n got %s\nwant %s", c.name, c.message, got, c.want)
	}
}

// withEnvelope returns the kinds with an envelope in the form of the configuration.
func withEnvelope(t *testing.T, s *kinds.Set, text string) *kinds.Set {
	t.Helper()
	envelope := kinds.DefaultEnvelope()
	if err := strictyaml.Decode("envelope", []byte(text), &envelope).Err(); err != nil {
		t.Fatal(text, err)
	}
	s, err := s.WithEnvelope(envelope)
	if err != nil {
		t.Fatal(text, err)
	}
	return s
}

// TestEnvelopeOfOtherEvents decodes events that lack what the envelope names.
func TestEnvelopeOfOtherEvents(t *testing.T) {
	s := withEnvelope(t, preset(t), `{tenant: event.meta.tenant, version: uint(event.rev), `+
		`deleted: event.op == 'd', data: event.payload, id: event.x + 1, occurred_at: event.y.z}`)
	for _, c := range []shape{
		{"all", `{"meta":{"tenant":123},"rev":"7","op":"u","payload":` + content + `}`,
			"sets the value, version 7"},
		{"only the data", `{"payload":` + content + `}`, "sets the value"},
		{"default members", `{"tenantId":"9","version":7,"deleted":true,"payload":` + content + `}`,
			"sets the value"},
		{"data elsewhere", `{` + role + `}`, "refused: no_key"},
		{"two data", `{"payload":{"roleId":"r"},` + role + `}`, "invalidates"},
		{"header of another type", `{"meta":"x","payload":` + content + `}`, "sets the value"},
		{"another tenant", `{"meta":{"tenant":9},"payload":` + content + `}`, "refused: foreign_tenant"},
		{"failing version", `{"rev":"x","payload":` + content + `}`, "refused: wrong_type"},
		{"failing fields for logs", `{"x":"a","y":7,"payload":` + content + `}`, "sets the value"},
		{"removal", `{"op":"d","payload":` + content + `}`, "removes the item"},
	} {
		c.check(t, s)
	}
}

// TestRenamedMembersKeepTheirText builds the data from members with other names.
func TestRenamedMembersKeepTheirText(t *testing.T) {
	s := withEnvelope(t, preset(t), `{data: '{?"operationCode": event.data.?code, `+
		`?"newValue": event.data.?new_value.or(event.?new_value), `+
		`?"changedFields": event.data.?changed_fields}'}`)
	for members, want := range map[string]string{
		`"code":18446744073709551617,"new_value":2.50`:       `18446744073709551617 {"cost":2.50}`,
		`"code":"\u00e9 \"<","new_value":"2.50"`:             `é "< {"cost":2.50}`,
		`"code":"k","new_value":1e2,"changed_fields":null`:   `k {"cost":1e2}`,
		`"code":"k","new_value":1234567890123456789.10`:      `k {"cost":1234567890123456789.10}`,
		`"code":"k","new_value":2,"changed_fields":["name"]`: `k `,
		`"code":"k"`: `k `,
	} {
		e, err := subscriber.Decode(s.Envelope(), "123", "credit-configs",
			[]byte(`{"data":{`+members+`}}`))
		if err != nil {
			t.Fatal(members, err)
		}
		changes, err := s.Changes(e)
		if err != nil {
			t.Fatal(members, err)
		}
		if got := changes[0].Key + " " + string(changes[0].Value); got != want {
			t.Errorf("%s: got %s, want %s", members, got, want)
		}
	}
}

// Markers around the generated part of the page about events.
const (
	shapesBegin = "<!-- shapes: written by UPDATE=1 go test -run TestEventsPage " +
		"./cmd/tenantry/internal/kinds -->\n"
	shapesEnd = "<!-- end of shapes -->\n"
)

// TestEventsPage compares the table in docs/formats.md with the shapes that need an envelope.
func TestEventsPage(t *testing.T) {
	const file = "../../../../docs/formats.md"
	var b strings.Builder
	b.WriteString("| publisher | event | `kinds.envelope` |\n| --- | --- | --- |\n")
	var envelopes []string
	for _, c := range configuredShapes() {
		if slices.Contains(envelopes, c.envelope) {
			continue
		}
		envelopes = append(envelopes, c.envelope)
		fmt.Fprintf(&b, "| %s | %s | %s |\n", c.name, code(c.message), code(c.envelope))
	}

	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, begun := strings.Cut(string(data), shapesBegin)
	old, tail, ended := strings.Cut(rest, shapesEnd)
	if !begun || !ended {
		t.Fatalf("%s has no lines\n%s%s", file, shapesBegin, shapesEnd)
	}
	if os.Getenv("UPDATE") != "" {
		if err := os.WriteFile(file, []byte(head+shapesBegin+b.String()+shapesEnd+tail),
			0o600); err != nil {
			t.Fatal(err)
		}
		return
	}
	if diff := cmp.Diff(b.String(), old); diff != "" {
		t.Errorf("run UPDATE=1 go test -run TestEventsPage ./cmd/tenantry/internal/kinds "+
			"(-want +file):\n%s", diff)
	}
}

// code escapes everything that is not ASCII text, and shortens the usual data.
func code(s string) string {
	quoted := strconv.QuoteToASCII(s)
	plain := strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(quoted[1 : len(quoted)-1])
	plain = strings.ReplaceAll(plain, content, "{…}")
	return "`" + plain + "`"
}
