package audit

import (
	"slices"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/cache"
)

func answer(value string, version uint64) *cache.Answer {
	return new(clip(cache.Answer{
		Value: []byte(value), Version: version, Versioned: true, Source: cache.SourceEvent,
	}))
}

func TestDiff(t *testing.T) {
	large := `{"a":"` + strings.Repeat("x", maxValue)
	for _, c := range []struct {
		a, b    string
		version uint64 // of b; a has 1
		want    []string
	}{
		{`{"a":3.0,"b":"é"}`, `{"b":"\u00e9","a":0.3e1}`, 2, nil},
		{`{"a":["x","y"]}`, `{"a":["y","x"]}`, 1, nil},
		{`{"a":["x","y"]}`, `{"a":["y","x"]}`, 2, []string{".a"}},
		{`{"a":["x","x"]}`, `{"a":["x"]}`, 1, []string{".a"}},
		{`{"a":9007199254740993}`, `{"a":9007199254740992}`, 1, []string{".a"}},
		{`{"a":{"b":1,"c":1},"d":null}`, `{"a":{"b":"1","c":1},"e":0}`, 1, []string{".a.b", ".d", ".e"}},
		{large + `"}`, large + `"}`, 1, nil},
		{large + `"}`, large + `y"}`, 1, []string{""}},
	} {
		if got := diff(answer(c.a, 1), answer(c.b, c.version)); !slices.Equal(got, c.want) {
			t.Errorf("%.40s and %.40s: got %q, want %q", c.a, c.b, got, c.want)
		}
	}
}

func FuzzDiff(f *testing.F) {
	f.Add(`{"a":[1e999999999,{"b":-0.0E+01}]}`, `{"a":null}`)
	f.Fuzz(func(t *testing.T, a, b string) {
		x, y := answer(a, 1), answer(b, 1)
		if !slices.Equal(diff(x, y), diff(y, x)) {
			t.Errorf("not symmetric: %q and %q", diff(x, y), diff(y, x))
		}
	})
}
