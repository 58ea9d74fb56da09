package kinds_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

func TestExtensions(t *testing.T) {
	const flatten = `doc.v.transformList(app, parts, parts.transformList(part, verbs,
		verbs.map(verb, [app, part, verb].join(".")))).flatten(2)`
	long := func(n int) string { return strconv.Quote(strings.Repeat("a", n)) }
	for _, c := range []struct{ expression, value, want string }{
		{
			flatten, `{"hr":{"x":[]},"crm":{"leads":["read","edit"],"deals":["*"]},"b":{"c":["d"]}}`,
			`["b.c.d","crm.deals.*","crm.leads.read","crm.leads.edit"]`,
		},
		{flatten, `{}`, `[]`},
		{`doc.v.split(",").map(s, s.trim().lowerAscii())`, `"A, b"`, `["a","b"]`},
		{`doc.v.replace(":", ".").substring(1)`, `"/a:b"`, `"a.b"`},
		{`"%s-%d".format([doc.id, doc.v])`, `7`, `"k-7"`},
		{`doc.v.distinct().sort().reverse()`, `["a","c","a"]`, `["c","a"]`},
		{`[doc.v].flatten().slice(0, 2)`, `[2.50,1e3,3]`, `[2.50,1e3]`},
		{`doc.v.transformMap(name, n, n + 1)`, `{"b":1,"a":2}`, `{"a":3,"b":2}`},
		{`doc.v.filter(key, key != "a")`, `{"b":1,"a":2}`, `["b"]`},
		{`doc.?w.orValue(doc.v)`, `1`, `1`},
		{`doc.v.split("").size()`, long(64<<10 + 1), "error"},
		{`doc.id.replace("", doc.v)`, long(129), "error"},
		{`doc.id.indexOf(doc.v)`, long(129), "error"},
		{`["a", "b"].join(doc.v)`, long(129), "error"},
		{`lists.range(doc.v).size()`, `10001`, "error"},
		{`doc.v.sortBy(s, s.size())`, `["bb","a"]`, `["a","bb"]`},
		{`lists.range(doc.v).sort().size()`, `1000`, `1000`},
		{`lists.range(doc.v).sort().size()`, `1001`, "error"},
		{`lists.range(doc.v).sortBy(n, -n).size()`, `1001`, "error"},
	} {
		got := mapDocument(t, "doc.id", "doc.version", c.expression, `{"id":"k","v":`+c.value+`}`)
		if got != "k "+c.want && !strings.HasPrefix(got, c.want+": ") {
			t.Errorf("%s of %.60s: got %.200s, want %s", c.expression, c.value, got, c.want)
		}
	}
}

const keyedKind = `kinds:
  - name: a
    class: critical
    topics: [{name: t}]
    event: {key: 'event.data.id.replace(tenant + ":", "")', value: {path: tenant + "/" + key}}
    document: {key: doc.id, value: {path: tenant + "/" + key}}
    origin: {one: "/{key}", list: /a, document: "body[tenant][key]", items: "body[tenant]"}
    ttl: 1m
`

func TestKeyAndTenant(t *testing.T) {
	s := parse(t, keyedKind)
	const want = `{"path":"acme/k"}`
	event := &subscriber.Event{Tenant: "acme", Topic: "t", Raw: []byte(`{"data":{"id":"acme:k"}}`)}
	if got := changesText(s.Changes(event)); got != "a k set "+want {
		t.Errorf("event: %s", got)
	}
	for key, doc := range map[string]string{"k": `{}`, "": `{"id":"k"}`} { // an item, and a list
		mapping, envelope := s.Origin()[0].For("acme", key)
		if _, value, _, _, err := mapping.Map([]byte(doc)); string(value) != want {
			t.Errorf("%s: %s, %v", doc, value, err)
		}
		if got, err := envelope.Item([]byte(`{"acme":{"k":1}}`)); key != "" && string(got) != "1" {
			t.Errorf("item: %s, %v", got, err)
		}
		if got, err := envelope.Page([]byte(`{"acme":[]}`)); string(got) != "[]" {
			t.Errorf("page: %s, %v", got, err)
		}
	}
	for _, known := range []string{"event.data.id", "doc.id", `"body[tenant]"`} {
		file := edited(t, keyedKind, known, "key")
		_, err := kinds.Parse("k.yaml", []byte(file), kinds.Options{})
		if !strings.Contains(fmt.Sprint(err), "undeclared reference to 'key'") {
			t.Errorf("key in place of %s: %v", known, err)
		}
	}
}

// Each preset keeps the IDs among the roles of a user, and events give the same value.
func TestOrdinaryRoles(t *testing.T) {
	ids := map[string]string{
		`"a"`: "a", `7`: "7", `7.0`: "7", `18446744073709551616`: "18446744073709551616",
		`null`: "", `""`: "",
	}
	forms := rapid.SampledFrom([]string{`"a"`, `7`, `7.0`, `18446744073709551616`, `null`, `""`})
	for _, name := range []string{"crm", "crm-live", kinds.SaaS} {
		s, err := kinds.Preset(name, kinds.Options{})
		if err != nil {
			t.Fatal(err)
		}
		check := func(t *rapid.T) {
			roles, want := rapid.SliceOfN(forms, 0, 200).Draw(t, "roles"), []string{}
			for _, role := range roles {
				if ids[role] != "" {
					want = append(want, ids[role])
				}
			}
			doc := `{"userId":"u","status":"active","roles":[` + strings.Join(roles, ",") + `]}`
			_, value, _, _, err := s.Kind("user-status").Map([]byte(doc))
			text, _ := json.Marshal(want)
			if err != nil || !strings.Contains(string(value), `"roles":`+string(text)) {
				t.Fatalf("%s: %s, %v", name, value, err)
			}
			changes, _ := s.Changes(&subscriber.Event{Topic: "users", Raw: []byte(`{"data":` + doc + `}`)})
			if c := changes[0]; string(c.Value) != string(value) {
				t.Fatalf("%s: the event has %s, the document %s", name, c.Value, value)
			}
		}
		// The clock of a bubble stands still, so no loop runs out of time on a busy machine.
		rapid.Check(t, func(t *rapid.T) { rapid.SyncTest(t, check) })
	}
}

func TestEventWithoutRolesSetsNothing(t *testing.T) {
	s := preset(t)
	for roles, want := range map[string]string{
		``: "invalidate", `,"roles":null`: "invalidate", `,"roles":[1.5]`: "invalidate",
		`,"roles":[null,7]`: `set {"status":"active","roles":["7"]}`,
	} {
		event := `{"data":{"userId":"u","status":"active"` + roles + `}}`
		got := changesText(s.Changes(&subscriber.Event{Topic: "users", Raw: []byte(event)}))
		if !strings.HasPrefix(got, "user-status u "+want) {
			t.Errorf("%s: %s", event, got)
		}
	}
}

func TestWarningsAboutTheTenant(t *testing.T) {
	for header, want := range map[string]string{
		"{tenant}": "", "org-{tenant}": "", "1": "the path has no {tenant}",
		"{tenantId}": "has {tenantId}", "{{tenant}}": "has {{tenant}", "${tenant}": "has ${tenant}",
	} {
		file := edited(t, keyedKind, "list: /a,", fmt.Sprintf("list: /a, headers: {X-Org: %q},", header))
		got := strings.Join(parse(t, file).Warnings(), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %s", header, got)
		}
	}
}

// BenchmarkHostileExtensions must stay below 20 ms, as BenchmarkHostile.
func BenchmarkHostileExtensions(b *testing.B) {
	var list []string
	for i := range 9_000 {
		list = append(list, strconv.Quote(strconv.Itoa(i*7919%9_000)))
	}
	e := &subscriber.Event{Topic: "t", Raw: fmt.Appendf(nil, `{"l":[%s],"s":%q,"n":%q}`,
		strings.Join(list, ","), strings.Repeat("a", 64<<10), strings.Repeat("a", 127)+"b")}
	for _, expression := range []string{
		"event.l.sort()", "event.l.distinct()", "event.l.join(event.n)", "event.s.indexOf(event.n)",
		`event.s.split("").size()`, `event.s.replace("", event.n).size()`,
		"event.l.map(x, event.s.lowerAscii().size())", "event.l.slice(0, 1000).sort()",
	} {
		s := parse(b, fmt.Sprintf(`kinds: [{name: a, class: reference, ttl: 1m, topics: [{name: t}],
  event: {key: '"k"', value: %q}, origin: {one: "/{key}"}}]`, expression))
		b.Run(expression, func(b *testing.B) {
			for b.Loop() {
				if _, err := s.Changes(e); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
