package decision

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestPermissionWithoutStarIsExact(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := rapid.StringMatching(`[ab.]{0,4}`).Draw(t, "permission")
		o := rapid.StringMatching(`[ab.*]{1,4}`).Draw(t, "operation")
		if covers(p, o) != (p == o) || covers(p+"*", o) != strings.HasPrefix(o, p) {
			t.Fatal("wrong")
		}
	})
}

func TestReasonsQuoteNames(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.OneOf(rapid.String(), rapid.StringMatching(`[ -\x7f]*`)).Draw(t, "name")
		var v Verdict
		if v.denyNaming("code", "text", name); v.Reasons[0] != fmt.Sprintf("code: text %q", name) {
			t.Fatal(v.Reasons)
		}
	})
}

// FuzzJSON compares the fields and their texts with encoding/json.
func FuzzJSON(f *testing.F) {
	f.Add([]byte(`{"a":["x","\"\\","\ud83d"],"b":{"a":[1,"]"]},"":null,"c":[],"d":[null]}`))
	f.Add([]byte(" {\"a\" :\t1 , \"\\u0061\" : [ \"\xff\" , \"é\" ]\r\n} "))
	f.Add([]byte(`[{"a":1}]`))
	f.Add([]byte(`{"a":["\`))
	f.Fuzz(func(t *testing.T, document []byte) {
		if Names(Field(document, "a")); !json.Valid(document) {
			return
		}
		var fields map[string]json.RawMessage
		_ = json.Unmarshal(document, &fields) // other values have no fields
		for _, name := range append(slices.Collect(maps.Keys(fields)), "a") {
			value := Field(document, name)
			if !bytes.Equal(value, fields[name]) {
				t.Fatalf("%q: got %s, want %s", name, value, fields[name])
			}
			var want []*string
			wantOK := json.Unmarshal(value, &want) == nil
			want = slices.DeleteFunc(want, func(name *string) bool { return name == nil })
			same := func(a string, b *string) bool { return a == *b }
			if got, ok := Names(value); ok != wantOK || ok && !slices.EqualFunc(got, want, same) {
				t.Fatalf("%s: got %q, %v", value, got, ok)
			}
		}
	})
}
