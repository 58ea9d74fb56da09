package kinds

import (
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/subscriber"
)

// rowKinds returns kinds for Debezium's events.
func rowKinds(t testing.TB, keyCase string) *Set {
	t.Helper()
	o := Options{Envelope: DefaultEnvelope(), TenantCase: "lower"}
	o.Envelope.Data, o.Envelope.Previous = "event.after", "event.before"
	set, err := Parse("k.yaml", []byte(`kinds:
- name: note
  class: reference
  key_case: `+keyCase+`
  topics: [{name: notes}]
  event: {key: event.data.id, value: {text: event.data.text, n: size(event.data.tags)}}
  document: {key: doc.id, value: {text: doc.text, n: size(doc.tags)}}
  origin: {one: "/{tenant}/{key}"}
  ttl: 1h
`), o)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func TestRows(t *testing.T) {
	const missing, row = `"__debezium_unavailable_value"`, `{"id":"A","text":"t","tags":[]}`
	set := rowKinds(t, "lower")
	for _, c := range []struct{ before, after, want string }{
		{"null", row, "set a"},
		{`{"id":"a"}`, row, "set a"},
		{`{"id":"B"}`, row, "set a, remove b"},
		{`{"id":7}`, row, "set a, remove 7"},
		{`"{\"id\":\"b\"}"`, row, "set a, remove b"},
		{`"{"`, row, "set a"},
		{`{"id":null}`, row, "set a"},
		{`{"id":` + missing + `,"text":` + missing + `}`, row, "set a"},
		{"null", `{"id":"a","text":"t","tags":[],"unused":` + missing + `}`, "set a"},
		{"null", `{"id":"a","text":` + missing + `,"tags":[]}`, "invalidate a"},
		{"null", `{"id":"a","text":"t","tags":[` + missing + `]}`, "invalidate a"},
		{"null", `{"id":"a","text":"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==","tags":[]}`,
			"invalidate a"},
		{"null", `{"id":` + missing + `}`, "bad_key"},
	} {
		e, err := set.Decode("acme", "notes",
			[]byte(`{"tenantId":"ACME","before":`+c.before+`,"after":`+c.after+`}`))
		var got []string
		if refused, ok := errors.AsType[*subscriber.RefusedError](err); ok {
			got = append(got, refused.Reason)
		} else {
			for _, change := range e.Changes {
				got = append(got, []string{"set ", "invalidate ", "remove "}[change.Effect]+change.Key)
			}
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s to %s: got %q, want %s", c.before, c.after, got, c.want)
		}
	}
}

func FuzzPrevious(f *testing.F) {
	set := rowKinds(f, "upper")
	f.Add(`{"id":"b"}`)
	f.Add(`" {\"id\":1}"`)
	f.Fuzz(func(t *testing.T, before string) {
		e, err := set.Decode("a", "notes", []byte(`{"after":{"id":"a"},"before":`+before+`}`))
		if err == nil && len(e.Changes) > 1 && e.Changes[1].Key == e.Changes[0].Key {
			t.Errorf("the event removes its own item: %v", e.Changes)
		}
	})
}

// Events, documents, and reads agree on the key, however each spells it.
func TestKeysFoldAlike(t *testing.T) {
	for _, set := range []*Set{rowKinds(t, "lower"), rowKinds(t, "upper")} {
		rapid.Check(t, func(t *rapid.T) {
			key := rapid.StringMatching(`[a-zA-Z0-9äÖ@-]{1,40}`).Draw(t, "key")
			e, err := set.Decode("a", "notes", []byte(`{"after":{"id":"`+strings.ToUpper(key)+`"}}`))
			doc := `{"id":"` + strings.ToLower(key) + `","text":"","tags":[]}`
			inDoc, _, _, _, docErr := set.Kind("note").Map([]byte(doc))
			if err := errors.Join(err, docErr); err != nil {
				t.Fatal(err)
			}
			if read := set.FoldKey("note", key); read != inDoc || read != e.Changes[0].Key {
				t.Fatalf("read %q, document %q, event %q", read, inDoc, e.Changes[0].Key)
			}
		})
	}
	for _, name := range []string{"\u212a", "A\xff"} {
		if got := Case("lower").Fold(name); got != name {
			t.Errorf("%q became %q", name, got)
		}
	}
}
