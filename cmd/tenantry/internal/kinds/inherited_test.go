package kinds_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// firstError returns the first error of user-status with an override of the preset saas. The input
// is a document, an event, or "".
func firstError(t *testing.T, override, input string, more ...kinds.Overrides) error {
	t.Helper()
	layer, err := overrides("user-status: {" + override + "}")
	if err != nil {
		t.Fatal(err)
	}
	s, err := kinds.Preset(kinds.SaaS, kinds.Options{}, append([]kinds.Overrides{layer}, more...)...)
	if err != nil || input == "" {
		return err
	}
	k := s.Kind("user-status")
	if !strings.HasPrefix(input, `{"data"`) {
		_, err = k.Value("t", "u", []byte(input))
		return err
	}
	e, err := s.Decode("t", "users", []byte(input))
	if err == nil {
		_, err = s.Unmet(k, e)
	}
	return err
}

func TestErrorsOfInheritedExpressions(t *testing.T) {
	const mapsFlag = `document: {value: {status: "doc.is_active ? 'active' : 'off'"}}`
	advice := regexp.MustCompile(`set kinds\.overrides\.(\S+) to (null|your own expression)`)
	for _, c := range []struct{ name, override, input, shown, own string }{
		{"document.valid", mapsFlag, `{"is_active":true}`, "type(doc.status) == string && (", ""},
		{"document.value", "ttl: 1m, document: {valid: null}", `{"s":"a"}`, "doc.status`", "doc.s"},
		{"document.key", "ttl: 1m", `{"userId":{},"id":"u","status":"a"}`, "doc.userId`", "doc.id"},
		{"document.version", "ttl: 1m", `{"status":"a","version":1e30}`, "doc.version`", ""},
		{"event.key", "event: {sets: null, value: null}", `{"data":{"id":"u"}}`,
			"event.data.userId`", "event.data.id"},
		{"event.sets", "event: {value: {status: event.data.s}}",
			`{"data":{"userId":"u","s":"a","roles":[]}}`, "type(event.data.status) == string", ""},
		{"event.value", "event: {sets: null}", `{"data":{"userId":"u","s":"a","roles":[]}}`,
			"event.data.status`", "event.data.s"},
		{"event.sets without a value", "event: {value: null}", "", "type(event.data.status)", ""},
		{"event without topics", "class: reference, topics: null", "", "{key: event.data.userId", ""},
		{"event.value with other fields", "event: {sets: null}, document: {value: {a: doc.a}}", "",
			"{status: event.data.status", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := fmt.Sprint(firstError(t, c.override, c.input))
			advised := advice.FindStringSubmatch(got)
			if !strings.Contains(got, "inherits `"+c.shown) || advised == nil || len(got) > 500 {
				t.Fatalf("got %s", got)
			}
			value := advised[2]
			if value != "null" {
				value = c.own
			}
			path := strings.Split(advised[1], ".")
			text := "{" + strings.Join(path, ": {") + ": " + value + strings.Repeat("}", len(path))
			followed, err := overrides(text)
			if err == nil {
				err = firstError(t, c.override, c.input, followed)
			}
			if err != nil {
				t.Errorf("with %s: %v", text, err)
			}
		})
	}
}

func TestOwnExpressionsAreNotInherited(t *testing.T) {
	for _, override := range []string{
		"document: {valid: has(doc.x)}", "document: {value: {status: doc.x}}", "document: {valid: (}",
	} {
		err := firstError(t, override, `{"status":"a"}`)
		if err == nil || strings.Contains(err.Error(), "inherits") {
			t.Errorf("%s: got %v", override, err)
		}
	}
}

func TestListsExplainAnInheritedKey(t *testing.T) {
	layer, _ := overrides("role: {ttl: 1m}")
	s, err := kinds.Preset(kinds.SaaS, kinds.Options{}, layer)
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range s.Origin() { // the preset's own overrides do not count
		if strings.Contains(k.KeyName, "inherits") != (k.Name == "role") {
			t.Errorf("%s has the key %s", k.Name, k.KeyName)
		}
	}
}
