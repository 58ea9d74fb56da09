package cluster

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/memberlist"
	"pgregory.net/rapid"
)

// A node of 0.8.0 reads the third bit of the flags.
func TestMetaSaysThatTheIDIsShown(t *testing.T) {
	m := Meta{ID: ID{1}, Address: "a:1"}
	if text := m.encode(); !bytes.Contains(text, []byte{tagFlags, 1, 0b100}) {
		t.Errorf("got % x", text)
	}
}

func drawMeta(t *rapid.T) Meta {
	text := func(name string, maxLen int) string {
		first := rapid.StringMatching(`[!-~]`).Draw(t, name)
		return first + strings.Repeat("x", rapid.IntRange(0, maxLen-1).Draw(t, name+" length"))
	}
	m := Meta{
		Address: text("address", maxAddress), Zone: text("zone", maxZone),
		Algorithm: text("algorithm", maxAlgorithm), Version: text("version", maxVersion),
		State: State(rapid.IntRange(0, 2).Draw(t, "state")), BusLive: rapid.Bool().Draw(t, "bus live"),
		TLS: rapid.Bool().Draw(t, "tls"),
	}
	copy(m.ID[:], rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "id"))
	copy(m.Sources[:], rapid.SliceOfN(rapid.Byte(), 8, 8).Draw(t, "sources"))
	m.ID[0] |= 1 // an ID is never zero
	return m
}

func TestMetaRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawMeta(t)
		b := m.encode()
		if len(b) > maxMeta || len(b) > memberlist.MetaMaxSize {
			t.Fatalf("%d bytes", len(b))
		}
		if got, err := decodeMeta(b); err != nil || got != m {
			t.Fatalf("%+v became %+v, %v", m, got, err)
		}
		value := bytes.Repeat([]byte{9}, rapid.IntRange(1, 100).Draw(t, "unknown length"))
		withUnknown := append(appendField([]byte{metaFormat}, 77, value), b[1:]...)
		if got, err := decodeMeta(withUnknown); err != nil || got != m {
			t.Fatalf("with an unknown field: %+v became %+v, %v", m, got, err)
		}
	})
}

func TestLargestMeta(t *testing.T) {
	x := func(n int) string { return strings.Repeat("x", n) }
	m := Meta{
		ID: newID(), Address: x(maxAddress), Zone: x(maxZone), Algorithm: x(maxAlgorithm),
		Version: x(maxVersion), State: Leaving, BusLive: true, TLS: true, Sources: Sources{1},
	}
	m.ID[15] = 63 // selects the longest padding
	if n := len(m.encode()); n != maxMeta {
		t.Errorf("%d bytes, want %d", n, maxMeta)
	}
}

func TestDecodeMeta(t *testing.T) {
	id := string(appendField(nil, tagID, bytes.Repeat([]byte{7}, 16)))
	tests := map[string]string{ // part of the error; empty if valid
		"":                                      "unknown metadata format",
		"\x02":                                  "unknown metadata format",
		"\x01":                                  "without an id",
		"\x01\x02":                              "ends within",
		"\x01\x02\x05abc":                       "ends within",
		"\x01\x01\x0fsixteen is more":           "without an id",
		"\x01" + id:                             "address: is missing",
		"\x01" + id + "\x02\x03a b":             "has spaces",
		"\x01" + id + "\x02\x03a\nb":            "has spaces",
		"\x01" + id + "\x02\x02\xff\xfe":        "has spaces",
		"\x01" + id + "\x02\x03a:1":             "",
		"\x01" + id + "\x02\x03a:1\x04\x01\x09": "", // an unknown state
		strings.Repeat("\x01", 513):             "513 bytes",
	}
	for in, want := range tests {
		m, err := decodeMeta([]byte(in))
		switch {
		case want == "" && (err != nil || m.Address != "a:1" || m.State != Joining):
			t.Errorf("%.60q: %+v, %v", in, m, err)
		case want != "" && (err == nil || !strings.Contains(err.Error(), want)):
			t.Errorf("%.60q: error %v, want %q", in, err, want)
		}
	}
}

// Metadata that is accepted can be encoded within the limits, without changes.
func FuzzDecodeMeta(f *testing.F) {
	f.Add((&Meta{
		ID: newID(), Address: "10.0.0.1:7070", Zone: "a", Algorithm: "x", Version: "v1", State: Ready,
		BusLive: true, TLS: true,
	}).encode())
	f.Add([]byte{metaFormat, tagID, 16})
	f.Add(bytes.Repeat([]byte{1, 0}, 300))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := decodeMeta(b)
		if err != nil {
			if len(err.Error()) > 1000 {
				t.Fatalf("an error of %d bytes", len(err.Error()))
			}
			return
		}
		encoded := m.encode()
		got, err := decodeMeta(encoded)
		if err != nil || got != m || len(encoded) > maxMeta {
			t.Fatalf("%+v became %+v, %v", m, got, err)
		}
	})
}

func BenchmarkDecodeMeta(b *testing.B) {
	meta := (&Meta{
		ID: newID(), Address: "10.0.0.1:7070", Zone: "a", Algorithm: "consistent/4099/100/1.25/2",
		Version: "v1.0.0", State: Ready, BusLive: true,
	}).encode()
	b.ReportAllocs()
	b.SetBytes(int64(len(meta)))
	for b.Loop() {
		if _, err := decodeMeta(meta); err != nil {
			b.Fatal(err)
		}
	}
}
