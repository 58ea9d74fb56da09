package kinds_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
	"github.com/tenantry/tenantry/subscriber"
)

// keyedBy returns a kind whose events have their key in an expression.
func keyedBy(t testing.TB, key string) *kinds.Set {
	t.Helper()
	return parse(t, fmt.Sprintf(`kinds: [{name: a, class: reference, ttl: 1m, topics: [{name: t}],
  event: {key: %q, value: {v: event.data.v}}, origin: {one: "/{tenant}/{key}"}}]`, key))
}

// roundingOf says how a set judges the last key of a message: exact, may be, looks, or rounded.
func roundingOf(s *kinds.Set, message string) string {
	e, err := s.Decode("acme", "t", []byte(message))
	if err != nil {
		if strings.Contains(err.Error(), "bad_key") && strings.Contains(err.Error(), "is rounded") {
			return "rounded"
		}
		return err.Error()
	}
	return [...]string{"exact", "may be", "looks"}[e.Changes[len(e.Changes)-1].Rounding]
}

func TestRoundedKeys(t *testing.T) {
	sets := []*kinds.Set{keyedBy(t, "event.data.id"), keyedBy(t, "string(event.data.id)")}
	for id, want := range map[string]string{
		`6.5324704036867e+17`:    "rounded", // Lua
		`"6.5324704036867e+17"`:  "rounded",
		`"6.5324704036867E+17"`:  "rounded", // PHP
		`6.532470403686728e+17`:  "rounded", // Python
		`6.5324704036867277E17`:  "rounded", // Java
		`-6.5324704036867e+17`:   "rounded",
		`1.2345678901235e+14`:    "rounded", // a double holds this ID, but Lua prints 14 digits
		`653247040368672800`:     "looks",   // JavaScript
		`-653247040368672800`:    "looks",
		`9007199254740992`:       "looks",
		`"653247040368670000"`:   "looks",
		`"653247040368672800"`:   "may be",
		`653247040368672768`:     "may be",
		`653247040368672769`:     "exact",
		`"653247040368672769"`:   "exact",
		`653247040368672769.0`:   "exact",
		`653247040368672700`:     "exact",
		`9007199254740900`:       "exact",
		`1.23456789012345E14`:    "exact",
		`7e3`:                    "exact",
		`"6532e17"`:              "exact",
		`"0653247040368672800"`:  "exact",
		`"u_653247040368672800"`: "exact",
	} {
		for _, s := range sets {
			message := `{"at":1.7975882451235e+18,"data":{"id":` + id + `}}`
			if got := roundingOf(s, message); got != want {
				t.Errorf("%s by %s: got %s, want %s", id, s.Kind("a").EventKey(), got, want)
			}
		}
	}
}

func TestRoundedKeysInOtherPlaces(t *testing.T) {
	for id, want := range map[string]string{
		`6.5324704036867e+17`: "rounded", `653247040368672800`: "looks", `653247040368672769`: "exact",
	} {
		for key, data := range map[string]string{
			"ids(event.data.all)[0]":       `{"all":[` + id + `]}`,
			"'u:' + string(event.data.id)": `{"id":` + id + `}`,
		} {
			if got := roundingOf(keyedBy(t, key), `{"data":`+data+`}`); got != want {
				t.Errorf("%s of %s: got %s, want %s", key, data, got, want)
			}
		}
		s := withEnvelope(t, keyedBy(t, "event.data.id"), "{previous: event.before}")
		if got := roundingOf(s, `{"data":{"id":1},"before":{"id":`+id+`}}`); got != want {
			t.Errorf("%s as the previous key: got %s, want %s", id, got, want)
		}
	}
}

func TestRoundedValuesOnlyInvalidate(t *testing.T) {
	saas, err := kinds.Preset(kinds.SaaS, kinds.Options{})
	if err != nil {
		t.Fatal(err)
	}
	check := func(s *kinds.Set, kind, topic, data string, isRounded bool) {
		t.Helper()
		e, err := s.Decode("acme", topic, []byte(`{"data":`+data+`}`))
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.Unmet(s.Kind(kind), e)
		isSet := e.Changes[0].Effect == subscriber.Set
		if isSet == isRounded || errors.Is(err, kinds.ErrRoundedValue) != isRounded {
			t.Errorf("%s: got %s, %v", data, changesText(e.Changes, nil), err)
		}
	}
	own := keyedBy(t, "event.data.id")
	for id, isRounded := range map[string]bool{
		`6.5324704036867e+17`: true, `1.2345678901235e+14`: true, `653247040368672800`: true,
		`"653247040368672800"`: true, `"6.5324704036867e+17"`: true,
		`653247040368672769`: false, `"653247040368672768"`: false, `7`: false,
	} {
		const user = `{"userId":"ann","status":"active",`
		check(saas, "user-status", "users", user+`"roles":["a",`+id+`]}`, isRounded)
		check(saas, "user-status", "users", user+`"roles":[],"account":`+id+`}`, isRounded)
		check(saas, "user-status", "users", user+`"roles":[],"unread":`+id+`}`, false)
		check(own, "a", "t", `{"id":"x","v":{"owner":`+id+`}}`, isRounded)
	}
	check(own, "a", "t", `{"id":"x","v":[5e18,5000000000000000000]}`, false)
	check(saas, "user-status", "users", `{"userId":653247040368672800,"status":"x","roles":[]}`, false)
}

// No way to print a double gives another ID that passes for exact.
func TestNoRoundedKeyIsExact(t *testing.T) {
	s := keyedBy(t, "event.data.id")
	rapid.Check(t, func(t *rapid.T) {
		id := rapid.Uint64Min(1e14).Draw(t, "id")
		f := float64(id)
		for _, text := range []string{
			fmt.Sprintf("%.14g", f), fmt.Sprintf("%.17g", f), fmt.Sprintf("%.0f", f),
			strconv.FormatFloat(f, 'e', -1, 64), strconv.FormatFloat(f, 'f', -1, 64),
		} {
			e, err := s.Decode("acme", "t", []byte(`{"data":{"id":`+text+`}}`))
			if err == nil && e.Changes[0].Rounding == subscriber.Exact &&
				e.Changes[0].Key != strconv.FormatUint(id, 10) {
				t.Fatalf("%s passes for the key %s", text, e.Changes[0].Key)
			}
		}
	})
}

// A rounded key is noticed beside any other JSON.
func FuzzRoundedKey(f *testing.F) {
	for _, seed := range []string{`"\""`, `"1e\\"`, `[-1e9999999999999999,0e400]`, `{"1e15":true}`} {
		f.Add(seed)
	}
	s := keyedBy(f, "string(event.data.id)")
	f.Fuzz(func(t *testing.T, value string) {
		if !json.Valid([]byte(value)) {
			return
		}
		got := roundingOf(s, `{"data":{"v":`+value+`,"id":653247040368672800}}`)
		if got == "exact" || got == "may be" {
			t.Errorf("beside %s: got %s", value, got)
		}
	})
}
