package config_test

import (
	"encoding/json"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// TestChartSchema checks that the schema of the Helm chart's values has all keys of the
// configuration, so that an installation with a misspelled key fails at once.
func TestChartSchema(t *testing.T) {
	const file = "../../../../deploy/chart/values.schema.json"
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var schema map[string]any
	if err := json.Unmarshal(data, &schema); err != nil {
		t.Fatal(err)
	}
	schema["properties"].(map[string]any)["config"] = chartConfig()
	expectJSON(t, file, schema)
}

// TestChartQuantities checks the ranges of sizes and durations, which a schema cannot express. The
// templates of the chart apply them.
func TestChartQuantities(t *testing.T) {
	all := map[string]map[string]any{}
	for key := range strictyaml.Keys(config.Default()) {
		rule := map[string]any{"min": key.Tag.Get("min"), "max": key.Tag.Get("max")}
		switch value := key.Value.Interface().(type) {
		case config.Size:
			rule["type"], rule["default"] = "size", value
		case time.Duration:
			rule["type"], rule["default"] = "duration", value.String()
		default:
			continue
		}
		if all[key.Path] = rule; rule["min"] == "" || rule["max"] == "" {
			t.Errorf("%s needs the tags min and max", key.Path)
		}
	}
	for f := range kinds.Shape().Fields() {
		if f.Type == reflect.TypeFor[time.Duration]() {
			all["kinds.overrides.*."+f.Tag.Get("yaml")] = map[string]any{
				"type": "duration", "min": f.Tag.Get("min"), "max": f.Tag.Get("max"),
			}
		}
	}
	expectJSON(t, "../../../../deploy/chart/quantities.json", all)
}

// expectJSON compares a generated file. With UPDATE, it writes the file.
func expectJSON(t *testing.T, file string, value any) {
	t.Helper()
	want, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	want = append(want, '\n')
	if os.Getenv("UPDATE") != "" {
		if err := os.WriteFile(file, want, 0o600); err != nil {
			t.Fatal(err)
		}
		return
	}
	data, _ := os.ReadFile(file)
	if diff := cmp.Diff(string(want), string(data)); diff != "" {
		t.Errorf("run UPDATE=1 go test -run TestChart ./cmd/tenantry/internal/config "+
			"(-want +file):\n%s", diff)
	}
}

// chartConfig returns the JSON schema of the keys that users of the chart can set.
func chartConfig() map[string]any {
	root := section("the keys of docs/configuration.md")
	for key := range strictyaml.Keys(config.Default()) {
		if isSetByChart(key) {
			continue
		}
		at := root
		names := strings.Split(key.Path, ".")
		for _, name := range names[:len(names)-1] {
			inner := at["properties"].(map[string]any)
			if inner[name] == nil {
				inner[name] = section("")
			}
			at = inner[name].(map[string]any)
		}
		s := leaf(key.Value.Type(), key.Tag)
		if key.Path == "kinds.preset" {
			s["enum"] = append(spellings(kinds.Presets()), "")
		}
		at["properties"].(map[string]any)[names[len(names)-1]] = s
	}
	return root
}

// isSetByChart reports whether a key has its own value in the chart, or belongs into a Secret.
func isSetByChart(key strictyaml.Key) bool {
	switch key.Value.Interface().(type) {
	case config.Secret, []config.GossipKey:
		return true
	}
	return slices.ContainsFunc([]string{
		"node.", "listen.", "advertise.", "cluster.tls.", "tls.cert", "tls.key",
	}, func(start string) bool { return strings.HasPrefix(key.Path, start) })
}

func section(doc string) map[string]any {
	s := map[string]any{
		"type": "object", "additionalProperties": false, "properties": map[string]any{},
	}
	if doc != "" {
		s["description"] = doc
	}
	return s
}

// kindOverride returns the schema of the keys of a kind. They have no types, because null and ""
// remove any of them. Nodes check the values.
func kindOverride() map[string]any {
	s := section("")
	keys := s["properties"].(map[string]any)
	maps.Copy(keys, kindKeys(kinds.Shape()))
	keys["enabled"] = map[string]any{"type": "boolean", "description": "false removes the kind"}
	return s
}

func kindKeys(t reflect.Type) map[string]any {
	keys := map[string]any{}
	if t.Kind() != reflect.Struct {
		return keys
	}
	for f := range t.Fields() {
		key := map[string]any{"description": f.Tag.Get("doc")}
		if inner := kindKeys(f.Type); len(inner) > 0 {
			key["properties"], key["additionalProperties"] = inner, false
		}
		if name := f.Tag.Get("yaml"); name != "" {
			keys[name] = key
		}
	}
	return keys
}

// leaf returns the schema of a key. Nodes check the format of texts.
func leaf(t reflect.Type, tag reflect.StructTag) map[string]any {
	s := map[string]any{"type": "string"}
	if doc := tag.Get("doc"); doc != "" {
		s["description"] = doc
	}
	switch reflect.Zero(t).Interface().(type) {
	case config.Size, *config.Size, time.Duration:
		s["type"] = []string{"string", "integer"}
		return s
	case strictyaml.Texts:
		s["type"], s["items"] = []string{"string", "array"}, map[string]any{"type": "string"}
		return s
	case kinds.Headers:
		s["type"] = "object"
		return s
	case kinds.Overrides:
		s["type"], s["additionalProperties"] = "object", kindOverride()
		return s
	case config.Route:
		route := section("")
		for key := range strictyaml.Keys(new(config.Route)) {
			route["properties"].(map[string]any)[key.Path] = leaf(key.Value.Type(), key.Tag)
		}
		return route
	case map[string]config.Override:
		tenant := section("")
		for key := range strictyaml.Keys(new(config.Override)) {
			tenant["properties"].(map[string]any)[key.Path] = leaf(key.Value.Type(), key.Tag)
		}
		s["type"], s["additionalProperties"] = "object", tenant
		return s
	}
	switch t.Kind() {
	case reflect.Pointer:
		return leaf(t.Elem(), tag)
	case reflect.Bool:
		s["type"] = "boolean"
	case reflect.Int:
		s["type"] = "integer"
	case reflect.Float64:
		s["type"] = "number"
	case reflect.Slice:
		s["type"], s["items"] = "array", leaf(t.Elem(), "")
	}
	if words := tag.Get("oneof"); words != "" {
		s["enum"] = spellings(strings.Split(words, "|"))
	}
	if low, high := tag.Get("min"), tag.Get("max"); t.Kind() != reflect.Slice && low != "" {
		s["minimum"], s["maximum"] = json.Number(low), json.Number(high)
	}
	return s
}

// spellings returns words such as info also as Info and INFO. Nodes take any letter case.
func spellings(words []string) []string {
	all := slices.Clone(words)
	for _, w := range words {
		all = append(all, strings.ToUpper(w[:1])+w[1:], strings.ToUpper(w))
	}
	return all
}

// TestChartRestarts checks the keys whose changes restart no pod of the chart. They must be exactly
// those that a node reloads. deploy/checks/chart-restarts tries each key with Helm.
func TestChartRestarts(t *testing.T) {
	var reloadable []string
	for key := range strictyaml.Keys(config.Default()) {
		isStart := func(start string) bool { return strings.HasPrefix(key.Path, start) }
		if slices.ContainsFunc(config.ReloadableKeys(), isStart) {
			reloadable = append(reloadable, key.Path)
		}
	}
	expectJSON(t, "../../../../deploy/chart/reloadable.json", reloadable)
}
