package typed

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"
)

// check takes spellings with "|" between them.
func check[T comparable](t *testing.T, parse func(string) (T, error), good map[T]string,
	bad string) {
	t.Helper()
	for want, texts := range good {
		for text := range strings.SplitSeq(texts, "|") {
			if got, err := parse(text); got != want || err != nil {
				t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
			}
		}
	}
	for text := range strings.SplitSeq(bad, "|") {
		if got, err := parse(text); err == nil {
			t.Errorf("%q: accepted as %v", text, got)
		}
	}
}

func TestValues(t *testing.T) {
	check(t, Bool, map[bool]string{true: "True|YES|on|1|true\r", false: "False|no|OFF|0"}, "|2|nope")
	check(t, Int, map[int64]string{1e6: "1000000|1_000_000|1e+06| +1000000.0", -10: "-10|-010"},
		"|1,000|1.000|1.5|1_0|0x10|1e19|1/1")
	check(t, Size, map[int64]string{
		2 << 30: "2Gi|2GiB|2 gib|2048Mi|2147483648|2.147483648e+09", 3 << 29: "1.5GiB",
		16e6: "16MB|16M|16 mb|16000k|0.016G", 1 << 40: "1Ti", 1126: "1.1KiB", 0: "0|0B", 10: "010B",
	}, "|Gi|512m|1.5|1.000|1,5GiB|2iB|2Pi|9999999TiB|16\u00a0MB")
	check(t, Duration, map[time.Duration]string{
		24 * time.Hour: "1d|24h|1 d|1.d", 36 * time.Hour: "1.5d|1d12h|1d 12h", 168 * time.Hour: "1w",
		-12 * time.Hour: "-.5d", 0: "0|0d", time.Millisecond: "1ms|1000µs",
	}, "|5|d|1M|1y|1 5s|1,5s|1d-1h|999999d|100000d100000d")
	inUTC := func(text string) (string, error) {
		at, err := Time(text)
		return at.UTC().Format(time.DateTime), err
	}
	check(t, inUTC, map[string]string{
		"2027-03-25 03:31:38": "2027-03-25T03:31:38Z|2027-03-25 03:31:38Z|2027-03-25t03:31:38.5z|" +
			"2027-03-25 03:31:38|2027-03-25 04:31:38+01|2027-03-25 3:31:38 +0000 UTC|" +
			"2027-03-24 22:31:38 -05:00",
		"2027-03-05 00:00:00": "2027-03-05|2027-3-5|2027-03-05 00:00 UTC",
	}, "|01/02/2027|2027-02-30|2027-03-25 03:31 CET|2027-03-25 25:00|1805945498")
}

func TestValuesRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.Int64().Draw(t, "n")
		d, _ := Duration(time.Duration(n).String())
		size, _ := Size(fmt.Sprint(n>>20, "Mi"))
		if int64(d) != n || size != n>>20<<20 {
			t.Fatal(d, size)
		}
	})
}

func TestCheckJSON(t *testing.T) {
	for text, want := range map[string]string{
		"{\n\"a\": {\"b\": 3,}\n}": "f:2: not JSON: a trailing comma",
		"[\n1,\r\n\r\n]":           "f:2: not JSON: a trailing comma",
		"{},\n":                    "f:1: not JSON: invalid character ','",
		"{\n\u00a0\"a\": 1}":       "f:2: not JSON: a no-break space",
		"{\n“a”: 1}":               "f:2: not JSON: a typographic quote",
		"{'a': 1}":                 `f:1: not JSON: invalid character '\''`,
		"{\n\"a\": \"\t\"}":        `f:2: not JSON: invalid character '\t'`,
		"{\n// b\n}":               "f:2: not JSON: invalid character '/'",
		"{\n\"a\": \"\xe9\"}":      "f:2: not JSON: a character that is not UTF-8",
		"{\n\"a\": 1\n":            "f:2: not JSON: unexpected end",
		"{\n\"a\": True}":          "f:2: not JSON: invalid character 'T'",
		"\n":                       "f:1: not JSON: unexpected end",
		"{\t\"a\": \"\u00a0,}\"}":  "<nil>",
	} {
		if got := fmt.Sprint(CheckJSON("f", 1, []byte(text))); !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

// FuzzTyped checks that every spelling of the standard library keeps its meaning.
func FuzzTyped(f *testing.F) {
	for _, seed := range []string{"1h.5m", "1.5GiB", "2027-03-25T03:31:38+01:00", `{"é":[1,]}`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = Size(text)
		d, _ := Duration(text)
		if want, err := time.ParseDuration(text); err == nil && d != want && len(text) <= 100 {
			t.Errorf("got %v, want %v", d, want)
		}
		at, _ := Time(text)
		if want, err := time.Parse(time.RFC3339, text); err == nil && !at.Equal(want) {
			t.Errorf("got %v, want %v", at, want)
		}
		data := []byte(text)
		if err := CheckJSON("f", 1, data); (err == nil) != (json.Valid(data) && utf8.Valid(data)) {
			t.Errorf("CheckJSON: %v", err)
		}
	})
}
