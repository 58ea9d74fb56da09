package kinds_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

func overrides(text string) (all kinds.Overrides, err error) {
	err = strictyaml.Decode("c.yaml", []byte(text), &all).Err()
	return all, err
}

// checkShown checks that the printed file compiles to the same set.
func checkShown(t *testing.T, s *kinds.Set) {
	t.Helper()
	var text bytes.Buffer
	if err := s.Show(&text); err != nil {
		t.Fatal(err)
	}
	again, err := kinds.Parse("shown.yaml", text.Bytes(), kinds.Options{Aliases: true})
	if err != nil || !again.Equal(s) {
		t.Errorf("the printed file differs (%v):\n%s", err, &text)
	}
}

func TestOverrides(t *testing.T) {
	const (
		a = `{name: a, class: reference, ttl: 1m, topics: [{name: t, aliases: [u]}], ` +
			`event: {key: event.data.id}, origin: {one: "/a/{key}"}}`
		b = `{name: b, class: critical, ttl: 1h, event: {key: event.data.id}, `
		// The parts of b that the cases change.
		topics   = `topics: [{name: t}], `
		document = `document: {key: doc.id, value: {z: doc.z, x: doc.x}}, `
		origin   = `origin: {one: "/b/{key}", list: /b}}`
		both     = a + "," + b + topics + document + origin
	)
	for text, want := range map[string]string{
		`b: {enabled: true}`:  both,
		`b:`:                  both,
		`b: {enabled: false}`: a,
		`a: {enabled: false}`: b + `topics: [{name: t, aliases: [u]}], ` + document + origin,
		`b: {max_stale: 0s}`:  a + "," + b + "max_stale: 0s, " + topics + document + origin,

		`b: {class: on-demand}`:     a + `, {name: b, class: on-demand, origin: {one: "/b/{key}"}}`,
		`b: {topics: [{name: v}]}`:  a + "," + b + `topics: [{name: v}], ` + document + origin,
		`b: {origin: {list: null}}`: a + "," + b + topics + document + `origin: {one: "/b/{key}"}}`,
		`b: {origin: {list: ""}}`:   a + "," + b + topics + document + `origin: {one: "/b/{key}"}}`,

		`b: {document: {value: {z: doc.w}}}`: a + "," + b + topics +
			`document: {key: doc.id, value: {z: doc.w, x: doc.x}}, ` + origin,
		`b: {document: {value: doc.v}}`: a + "," + b + topics +
			`document: {key: doc.id, value: doc.v}, ` + origin,
		`c: {class: on-demand, origin: {one: "/c/{key}"}}`: both +
			`, {name: c, class: on-demand, origin: {one: "/c/{key}"}}`,
	} {
		t.Run(text, func(t *testing.T) {
			compile := func(list string, layers ...kinds.Overrides) *kinds.Set {
				s, err := kinds.Parse("k.yaml", []byte("kinds: ["+list+"]"),
					kinds.Options{Aliases: true}, layers...)
				if err != nil {
					t.Fatal(err)
				}
				return s
			}
			layer, err := overrides(text)
			if err != nil {
				t.Fatal(err)
			}
			for range 2 { // each reload applies the same overrides again
				got := compile(both, layer)
				if !got.Equal(compile(want)) {
					got.Show(t.Output())
					t.Errorf("want %s", want)
				}
				checkShown(t, got)
			}
		})
	}
}

func TestLivePreset(t *testing.T) {
	live, err := kinds.Preset("crm-live", kinds.Options{Aliases: true})
	if err != nil || len(live.Warnings()) > 0 {
		t.Fatal(err, live)
	}
	balance := live.Kind("credit-balance")
	for i, k := range preset(t).Kinds() {
		if other := live.Kinds()[i]; other != balance && *other.Cache() != *k.Cache() {
			t.Errorf("%s differs from crm", k.Name())
		}
	}
	if k := balance.Cache(); k.Class != cache.Critical || !k.Listed || !k.Bulk ||
		k.TTL != 5*time.Minute {
		t.Errorf("balances are %+v", k)
	}
	_, value, version, _, _ := balance.Map( //nolint:dogsled // a failure shows in both
		[]byte(`{"userId":7,"availableCredits":"1.50","version":3}`))
	if string(value) != `{"availableCredits":1.50}` || version != 3 {
		t.Errorf("the document has the value %s and version %d", value, version)
	}
	for data, want := range map[string]string{
		`{"userId":7,"availableCredits":1.50}`:   `set {"availableCredits":1.50}`,
		`{"userId":7,"availableCredits":"0"}`:    `set {"availableCredits":0}`,
		`{"userId":7,"availableCredits":null}`:   "invalidate",
		`{"userId":7,"availableCredits":"many"}`: "invalidate",
		`{"userId":7}`:                           "invalidate",
	} {
		e, err := subscriber.Decode(nil, "123", "credit-balances", []byte(`{"data":`+data+`}`))
		if err != nil {
			t.Fatal(err)
		}
		if got := changesText(live.Changes(e)); got != "credit-balance 7 "+want {
			t.Errorf("%s: got %s, want %s", data, got, want)
		}
	}
}

func FuzzOverrides(f *testing.F) {
	f.Add("{}")
	f.Add("config: {enabled: false}\nrole: {ttl: 1m, origin: {list: null}}")
	f.Add("user:\n  document:\n    valid: >-\n      has(doc.a)\n      && has(doc.b) # c\n  topics: []")
	f.Add("user:\n  origin:\n    one: /people/{key} # another path\n")
	f.Add(`new: {class: on-demand, origin: {one: "/{key}"}}`)
	f.Fuzz(func(t *testing.T, text string) {
		layer, err := overrides(text)
		if err != nil || strings.Contains(text, "headers") { // they name files
			return
		}
		if s, err := kinds.Preset("crm-live", kinds.Options{Aliases: true}, layer); err == nil {
			checkShown(t, s)
		}
	})
}
