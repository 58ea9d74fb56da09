package usertext

import "testing"

func TestUTF8(t *testing.T) {
	for _, test := range []struct{ name, data, want string }{
		{"empty", "", ""},
		{"only a mark", "\ufeff", ""},
		{"UTF-8", "é1\n", "é1\n"},
		{"UTF-8 with a mark", "\ufeffé1", "é1"},
		{"UTF-16, little-endian", "\xff\xfe\xe9\x001\x00", "é1"},
		{"UTF-16, big-endian", "\xfe\xff\x00\xe9\x001", "é1"},
		{"UTF-16 that grows", "\xfe\xff\x20\xac\x20\xac\x20\xac", "€€€"},
		{"Latin-1", "caf\xe9", "caf\xe9"},
		{"Latin-1 after a mark", "\ufeffcaf\xe9", "caf\xe9"},
	} {
		if got := string(UTF8([]byte(test.data))); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestLine(t *testing.T) {
	for text, want := range map[string]string{
		"a\n":         "a",
		"\ufeffa\r\n": "a",
		"a\n\r\n\n":   "a",
		"a \n":        "a ",
		"a\nb\n":      "a\nb",
	} {
		if got := Line(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
