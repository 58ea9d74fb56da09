package kinds_test

import (
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// fullKind sets every key.
const fullKind = `kinds:
  - name: a
    class: critical
    topics: [{name: t, aliases: [x, y]}, {name: u}]
    event: {key: event.data.id, sets: event.data.all, value: {v: event.data.v, w: event.data.w}}
    document: {key: doc.id, version: doc.version, valid: doc.ok, value: {v: doc.v, w: doc.w}}
    origin: {one: "/{tenant}/a/{key}", list: "/{tenant}/a", snapshot: true}
    ttl: 1m
    negative_ttl: 1s
    max_stale: 1m
    confirm_after: 1s
`

// otherKind defines the aliases of a topic of fullKind.
const otherKind = `  - name: b
    class: reference
    topics: [{name: u, aliases: [z]}]
    event: {key: event.data.id}
    origin: {one: "/{tenant}/{key}"}
    ttl: 1m
`

func definition(t *testing.T, file string) uint64 {
	t.Helper()
	return parse(t, file).Kind("a").Cache().Definition
}

// edited replaces pairs of texts. Each first text must occur in the file.
func edited(t *testing.T, file string, pairs ...string) string {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(file, pairs[i]) {
			t.Fatalf("%q is not in the file", pairs[i])
		}
		file = strings.Replace(file, pairs[i], pairs[i+1], 1)
	}
	return file
}

// TestDefinitionIgnoresSpellingAndTimes edits a file in ways that must not change the hash.
func TestDefinitionIgnoresSpellingAndTimes(t *testing.T) {
	want := definition(t, fullKind)
	for name, pairs := range map[string][]string{
		"read again": nil,
		"order of topics": {
			"{name: t, aliases: [x, y]}, {name: u}", "{name: u}, {name: t, aliases: [x, y]}",
		},
		"order of aliases": {"[x, y]", "[y, x]"},
		"order of members": {"name: t, aliases: [x, y]", "aliases: [x, y], name: t"},
		"order of keys": {
			"    class: critical\n", "", "    ttl: 1m\n", "    ttl: 1m\n    class: critical\n",
		},
		"quotes":        {"event.data.all", `"event.data.all"`},
		"lines":         {"{key: event.data.id, ", "\n      {key:\n         event.data.id,\n       "},
		"comments":      {"class: critical", "class: critical # the class"},
		"ttl":           {"    ttl: 1m", "    ttl: 2m"},
		"negative_ttl":  {"negative_ttl: 1s", "negative_ttl: 2s"},
		"max_stale":     {"max_stale: 1m", "max_stale: 0s"},
		"confirm_after": {"confirm_after: 1s", "confirm_after: 2s"},
		"default times": {
			"    confirm_after: 1s\n", "", "    max_stale: 1m\n", "", "    negative_ttl: 1s\n", "",
		},
		"place in the file": {"kinds:\n", "kinds:\n" + edited(t, otherKind, "name: u, aliases: [z]",
			"name: b")},
		"aliases stated by b": {
			"{name: t, aliases: [x, y]}", "{name: t}", "    confirm_after: 1s\n",
			"    confirm_after: 1s\n" + edited(t, otherKind, "name: u, aliases: [z]",
				"name: t, aliases: [y, x]"),
		},
	} {
		if got := definition(t, edited(t, fullKind, pairs...)); got != want {
			t.Errorf("%s: %x, want %x", name, got, want)
		}
	}
}

// TestDefinitionCoversEverythingElse edits a file in ways that must each give another hash.
func TestDefinitionCoversEverythingElse(t *testing.T) {
	seen := map[uint64]string{definition(t, fullKind): "the unchanged kind"}
	check := func(name string, got uint64) {
		if first, ok := seen[got]; ok {
			t.Errorf("%s: same hash as %s", name, first)
		}
		seen[got] = name
	}
	for name, pairs := range map[string][]string{
		"class":         {"critical", "reference"},
		"topic":         {"name: u", "name: v"},
		"topic removed": {", {name: u}", ""},
		"alias":         {"[x, y]", "[x, z]"},
		"alias removed": {"[x, y]", "[x]"},
		"alias moved": {
			"{name: t, aliases: [x, y]}, {name: u}", "{name: t}, {name: u, aliases: [x, y]}",
		},
		"alias becomes topic": {"aliases: [x, y]}", "aliases: [x]}, {name: y}"},
		"alias defined by b":  {"    confirm_after: 1s\n", "    confirm_after: 1s\n" + otherKind},
		"event key":           {"event.data.id", "event.data.key"},
		"event sets":          {"event.data.all", "event.data.any"},
		"no event sets":       {"sets: event.data.all, ", ""},
		"event value":         {"event.data.v", "event.data.w"},
		"no event value":      {", sets: event.data.all, value: {v: event.data.v, w: event.data.w}", ""},
		"document key":        {"doc.id", "doc.key"},
		"document version":    {"doc.version", "doc.revision"},
		"no version":          {"version: doc.version, ", ""},
		"document valid":      {"doc.ok", "doc.fine"},
		"no valid":            {"valid: doc.ok, ", ""},
		"document value":      {"doc.v,", "doc.w,"},
		"fullKind document":   {", value: {v: doc.v, w: doc.w}", ""},
		"document single":     {"value: {v: doc.v, w: doc.w}", "value: doc.v"},
		"members' order": {
			"v: event.data.v, w: event.data.w", "w: event.data.w, v: event.data.v", "v: doc.v, w: doc.w",
			"w: doc.w, v: doc.v",
		},
		"members' names":   {"v: event.data.v", "u: event.data.v", "v: doc.v", "u: doc.v"},
		"origin one":       {"/{tenant}/a/{key}", "/{tenant}/b/{key}"},
		"origin list":      {`list: "/{tenant}/a"`, `list: "/{tenant}/b"`},
		"no list":          {`, list: "/{tenant}/a", snapshot: true`, ""},
		"only a list":      {`one: "/{tenant}/a/{key}", `, ""},
		"header":           {"snapshot: true", "headers: {X-Org: acme}"},
		"tenant in header": {"snapshot: true", `headers: {X-Org: "{tenant}"}`},
		"no snapshot":      {", snapshot: true", ""},
		"confirm_after 0s": {"confirm_after: 1s", "confirm_after: 0s"},
	} {
		check(name, definition(t, edited(t, fullKind, pairs...)))
	}
	check("name", parse(t, edited(t, fullKind, "name: a", "name: b")).Cache()[0].Definition)
	bare, err := kinds.Parse("k.yaml", []byte(fullKind), kinds.Options{})
	if err != nil {
		t.Fatal(err)
	}
	check("aliases dropped", bare.Cache()[0].Definition)
	for field, e := range envelopes() {
		s, err := kinds.Parse("k.yaml", []byte(fullKind), kinds.Options{Aliases: true, Envelope: e})
		if err != nil {
			t.Fatal(err)
		}
		switch got := s.Cache()[0].Definition; field {
		case "", "id", "occurred_at": // for logs and metrics only
			if seen[got] != "the unchanged kind" {
				t.Errorf("envelope.%s: another hash", field)
			}
		default:
			check("envelope."+field, got)
		}
	}
}

// envelopes returns the default envelope, and one for each field that differs only in that.
func envelopes() map[string]kinds.Envelope {
	all := map[string]kinds.Envelope{"": kinds.DefaultEnvelope()}
	e := kinds.DefaultEnvelope()
	for key := range strictyaml.Keys(&e) {
		standard := key.Value.String()
		key.Value.SetString("event.x")
		all[key.Path] = e
		key.Value.SetString(standard)
	}
	return all
}

// TestDefinitionIsStable records the hashes of the presets. With a new value, an upgrade reads that
// kind from the origin again. Only the balances of crm may differ, because they last for seconds.
func TestDefinitionIsStable(t *testing.T) {
	for _, c := range []struct {
		preset, overrides string
		want              map[string]uint64
	}{
		{"crm", "{}", map[string]uint64{
			"credit-config": 0x732079b255bc26a5, "role": 0x4651d9cbb6ab385c,
			"user-status": 0xcdfcfa5ce30a1ea3, "config": 0xdfb040b79f6d1178,
			"user": 0xbb9f9966bda3e88d, "hierarchy": 0x9204b57b121d7313,
		}},
		{"saas", "{}", map[string]uint64{
			"role": 0xc4bab6afe1489797, "user-status": 0x3a77ceee05c497ae,
			"credit-balance": 0x31560238c85b8d03,
			"plan":           0xc5df0de3fb412e55,
		}},
		{"crm-live", "{}", map[string]uint64{
			"user-status": 0xcdfcfa5ce30a1ea3, "credit-balance": 0x8402f2eb4f57a802,
		}},
		{
			"crm", `user-status: {origin: {list: "/{tenant}/members"}, ` +
				`document: {value: {status: doc.state}, valid: null}}`,
			map[string]uint64{"user-status": 0xc411cda61a60e050},
		},
	} {
		layer, err := overrides(c.overrides)
		if err != nil {
			t.Fatal(err)
		}
		s, err := kinds.Preset(c.preset, kinds.Options{Aliases: true}, layer)
		if err != nil {
			t.Fatal(err)
		}
		for kind, want := range c.want {
			if got := s.Kind(kind).Cache().Definition; got != want {
				t.Errorf("%s %s, %s: %#x, want %#x", c.preset, c.overrides, kind, got, want)
			}
		}
	}
}

// A stored copy of the preset has the expressions of 0.8.0, whose nodes drop the exceptions.
func TestRolesWithoutExceptionsAreNotImported(t *testing.T) {
	const old = `role: {
  event: {value: {permissions: event.data.permissions}, sets: "type(event.data.permissions) == list
    && event.data.permissions.all(p, type(p) == string)"},
  document: {value: {permissions: doc.permissions},
    valid: "type(doc.permissions) == list && doc.permissions.all(p, type(p) == string)"}}`
	layer, err := overrides(old)
	if err != nil {
		t.Fatal(err)
	}
	s, err := kinds.Preset("crm", kinds.Options{Aliases: true}, layer)
	if err != nil {
		t.Fatal(err)
	}
	if s.Kind("role").Cache().Definition == 0x2d5c4d53f0c4a38f {
		t.Error("the role has the definition of 0.8.0")
	}
}
