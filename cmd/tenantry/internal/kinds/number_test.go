package kinds_test

import (
	"fmt"
	"strings"
	"testing"
)

// mapDocument maps a document of a kind with the given expressions. It returns the key, the value,
// and the version, or the error.
func mapDocument(t *testing.T, key, version, value, doc string) string {
	t.Helper()
	s := parse(t, fmt.Sprintf(`kinds:
  - name: a
    class: reference
    topics: [{name: t}]
    event: {key: event.data.id}
    document: {key: %q, version: %q, value: %q}
    origin: {one: "/{tenant}/{key}"}
    ttl: 1m
`, key, version, value))
	k, v, n, versioned, err := s.Kind("a").Map([]byte(doc))
	switch {
	case err != nil:
		return "error: " + err.Error()
	case versioned:
		return fmt.Sprintf("%s %s v%d", k, v, n)
	}
	return fmt.Sprintf("%s %s", k, v)
}

// TestNumbersKeepTheirDigits maps numbers to a key and a value by expressions of several forms.
func TestNumbersKeepTheirDigits(t *testing.T) {
	for number, want := range map[string]struct{ key, value string }{
		"7":                                {"7", "7"},
		"-7":                               {"-7", "-7"},
		"7.0":                              {"7", "7.0"},
		"7e0":                              {"7", "7e0"},
		"70e-1":                            {"7", "70e-1"},
		"1.5E+3":                           {"1500", "1.5E+3"},
		"-0":                               {"0", "-0"},
		"0.00":                             {"0", "0.00"},
		"9007199254740993":                 {"9007199254740993", "9007199254740993"},
		"9223372036854775808":              {"9223372036854775808", "9223372036854775808"},
		"18446744073709551615":             {"18446744073709551615", "18446744073709551615"},
		"18446744073709551616":             {"18446744073709551616", "18446744073709551616"},
		"18446744073709551616.0":           {"18446744073709551616", "18446744073709551616.0"},
		"1234567890123456789012345":        {"1234567890123456789012345", "1234567890123456789012345"},
		"2.50":                             {"", "2.50"},
		"0.1000000000000000000000000001":   {"", "0.1000000000000000000000000001"},
		"12345678901234567890.12345678901": {"", "12345678901234567890.12345678901"},
	} {
		doc := fmt.Sprintf(`{"id":%s,"text":"%[1]s","list":[%[1]s],"o":{"id":%[1]s}}`, number)
		for _, e := range []string{
			"doc.id", "decimal(doc.id)", "decimal(doc.text)", "has(doc.id) ? doc.id : 0",
			"has(doc.none) ? 0 : decimal(doc.text)", "doc.list[0]", "dyn(doc.o).id",
		} {
			if got := mapDocument(t, "'k'", "doc.none", e, doc); got != "k "+want.value {
				t.Errorf("value %s of %s: got %s", e, number, got)
			}
		}
		for _, e := range []string{
			"[doc.id]", "doc.list.map(n, n)", "doc.list.filter(n, n == doc.id)", "doc.list + []",
			"[doc.o].map(o, o.id)",
		} {
			if got := mapDocument(t, "'k'", "doc.none", e, doc); got != "k ["+want.value+"]" {
				t.Errorf("value %s of %s: got %s", e, number, got)
			}
		}
		for _, e := range []string{
			"doc.id", "string(doc.id)", "string(doc.o.id)", "has(doc.id) ? doc.id : doc.none",
		} {
			got := mapDocument(t, e, "doc.none", "true", doc)
			ok := got == want.key+" true"
			if want.key == "" { // not whole: only string() accepts it
				ok = strings.HasPrefix(e, "string") && got == want.value+" true" ||
					got == "error: the document's key: neither a string nor a whole number"
			}
			if !ok {
				t.Errorf("key %s of %s: got %s", e, number, got)
			}
		}
		if want.key == "" {
			want.key = want.value
		}
		if got := mapDocument(t, "'user-' + string(doc.id)", "doc.none", "true",
			doc); got != "user-"+want.key+" true" {
			t.Errorf("joined key of %s: got %s", number, got)
		}
	}
}

func TestVersions(t *testing.T) {
	for version, want := range map[string]string{
		`7`: "v7", `"7"`: "v7", `7.0`: "v7", `7e0`: "v7", `0`: "v0", `"0007"`: "v7",
		`18446744073709551615`:   "v18446744073709551615",
		`"18446744073709551615"`: "v18446744073709551615",
	} {
		for _, e := range []string{"doc.version", "uint(doc.version)"} {
			got := mapDocument(t, "'k'", e, "true", `{"version":`+version+`}`)
			if got != "k true "+want {
				t.Errorf("%s of %s: got %s, want %s", e, version, got, want)
			}
		}
	}
	for _, version := range []string{
		`-1`, `"-1"`, `7.5`, `"7.5"`, `""`, `"+7"`, `" 7"`, `"7 "`, `"0x7"`,
		`"1,000"`, `"1_000"`, `"v7"`, `null`, `true`, `[7]`, `"2026-01-01T00:00:00Z"`,
		`"AAAAAAAAB9E="`,
	} {
		got := mapDocument(t, "'k'", "doc.version", "true", `{"version":`+version+`}`)
		if got != "k true" {
			t.Errorf("%s: got %s", version, got)
		}
	}
}

// TestLargeVersions maps versions that a node cannot compare. Without them, an old document could
// replace a new one.
func TestLargeVersions(t *testing.T) {
	for version, digits := range map[string]string{
		`18446744073709551616`:   "18446744073709551616",
		`"18446744073709551616"`: "18446744073709551616",
		`1e30`:                   "1" + strings.Repeat("0", 30),
	} {
		got := mapDocument(t, "'k'", "doc.version", "true", `{"version":`+version+`}`)
		if got != "error: the document's version: "+digits+" has more than 64 bits" {
			t.Errorf("%s: got %s", version, got)
		}
	}
}

// TestDecimalRefuses lists texts that are no decimal numbers in JSON, or that JavaScript could not
// read.
func TestDecimalRefuses(t *testing.T) {
	for _, text := range []string{
		`""`, `"free"`, `"NaN"`, `"Infinity"`, `"-Infinity"`, `"1e999"`, `1e999`, `"0x10"`, `"+2.50"`,
		`" 2.50"`, `"2.50 "`, `"2.50\n"`, `".5"`, `"2."`, `"02.50"`, `"1,234.50"`, `"2,50"`, `"1_000"`,
		`"$2.50"`, `"2.50 EUR"`, `"１"`, `"--1"`, `"1e"`, `"\"2.50\""`, `null`, `true`, `[]`, `{}`,
	} {
		for _, e := range []string{"decimal(doc.x)", "true ? decimal(doc.x) : 0"} {
			got := mapDocument(t, "'k'", "doc.none", e, `{"x":`+text+`}`)
			if !strings.HasPrefix(got, "error: ") {
				t.Errorf("%s of %s: got %s", e, text, got)
			}
		}
	}
}

// TestNumbersInOperators compares and computes with numbers on both sides of operators.
func TestNumbersInOperators(t *testing.T) {
	const doc = `{"a":2.50,"b":"2.50","i":3,"big":18446744073709551615,"long":0.1000000000000000000001,
		"l":[2.50,1],"o":{"x":2.50,"l":[2.50]}}`
	for e, want := range map[string]string{
		"doc.a == 2.5 && 2.5 == doc.a && doc.a == decimal(doc.b) && doc.a != 2.4": "true",
		"doc.a > 2 && 2 < doc.a && 3.0 >= doc.a && doc.a <= doc.i":                "true",
		"2.5 in doc.l && doc.a in [2.5] && doc.a in doc.l && !(2.4 in doc.l)":     "true",
		"[2.5, 1] == doc.l && doc.l == [2.5, 1] && doc.l + [1] == [2.5, 1, 1]":    "true",
		"{'x': 2.5, 'l': [2.5]} == doc.o && doc.o == {'x': 2.5, 'l': [2.5]}":      "true",
		"doc.big == 18446744073709551615u && doc.big > 18446744073709551614u":     "true",
		"doc.l.all(n, n >= 1 && 1 <= n) && doc.l.exists(n, 2.5 == n)":             "true",
		"doc.long < 0.2 && type(doc.long) == double && size([doc.long]) == 1":     "true",
		"doc.a * 2.0":   "5",
		"2.0 * doc.a":   "5",
		"1.0 - -doc.a":  "3.5",
		"doc.big - 1u":  "18446744073709551614",
		"int(doc.a)":    "2",
		"double(doc.i)": "3",
	} {
		if got := strings.TrimPrefix(mapDocument(t, "'k'", "doc.none", e, doc), "k "); got != want {
			t.Errorf("%s: got %s, want %s", e, got, want)
		}
	}
}

// BenchmarkMap maps a document of each critical kind.
func BenchmarkMap(b *testing.B) {
	s := preset(b)
	for kind, doc := range map[string]string{
		"credit-config":  `{"operationCode":"crm.leads.create","creditCost":2.50,"version":7}`,
		"role":           `{"roleId":"r","roleName":"R","permissions":["a","b","c"],"version":7}`,
		"user-status":    `{"userId":"u","status":"active","roles":["a","b"],"version":7}`,
		"credit-balance": `{"userId":"u","availableCredits":10.00}`,
	} {
		b.Run(kind, func(b *testing.B) {
			k := s.Kind(kind)
			b.ReportAllocs()
			for b.Loop() {
				if _, _, _, _, err := k.Map([]byte(doc)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
