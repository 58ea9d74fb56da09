package rawjson

import (
	"bytes"
	"encoding/json"
	"testing"
	"unicode/utf8"
)

// FuzzUnquote compares Unquote with encoding/json, which differs only for half a surrogate pair,
// and checks that NameEquals agrees.
func FuzzUnquote(f *testing.F) {
	for _, seed := range []string{
		`"a"`, `"\u0061\n\"\\\/"`, `"\ud83d\ude00"`, `"\ud83d"`, `"\ude00\ud83d"`, `"\ufffd"`, `"\u12"`,
		`"\x"`, `"\"`, `"\ud83d\u0061"`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		got, ok := Unquote(raw)
		var want string
		if !utf8.Valid(raw) || len(raw) == 0 || raw[0] != '"' || raw[len(raw)-1] != '"' ||
			json.Unmarshal(raw, &want) != nil {
			return
		}
		if ok && got != want || !ok && !bytes.Contains(bytes.ToLower(raw), []byte(`\ud`)) {
			t.Fatalf("%q: got %q, %t, want %q", raw, got, ok, want)
		}
		if ok && !NameEquals(raw, want) {
			t.Fatalf("%q is not named %q", raw, want)
		}
		if NameEquals(raw, want+"x") {
			t.Fatalf("%q is named %q", raw, want+"x")
		}
	})
}

// FuzzCompact compares Compact with encoding/json.
func FuzzCompact(f *testing.F) {
	for _, seed := range []string{` { "a b" : [ 1 , "\" " ] } `, "\t[]\r\n", `"`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		var got, want bytes.Buffer
		Compact(&got, raw)
		if json.Valid(raw) && (json.Compact(&want, raw) != nil || got.String() != want.String()) {
			t.Fatalf("%q: got %q, want %q", raw, got.String(), want.String())
		}
	})
}

// FuzzIsTooDeep compares IsTooDeep with the tokens of encoding/json.
func FuzzIsTooDeep(f *testing.F) {
	for _, seed := range []string{`[[[]]]`, `{"a":[1],"b":{}}`, `["[[\"[["]`, `]]][[[`, `"\`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		const limit = 2
		got := IsTooDeep(raw, limit)
		if !json.Valid(raw) {
			return
		}
		decoder := json.NewDecoder(bytes.NewReader(raw))
		decoder.UseNumber()
		depth, deepest := 0, 0
		for token, err := decoder.Token(); err == nil; token, err = decoder.Token() {
			switch token {
			case json.Delim('{'), json.Delim('['):
				depth++
			case json.Delim('}'), json.Delim(']'):
				depth--
			}
			deepest = max(deepest, depth)
		}
		if got != (deepest > limit) {
			t.Fatalf("%q has a depth of %d: got %t", raw, deepest, got)
		}
	})
}
