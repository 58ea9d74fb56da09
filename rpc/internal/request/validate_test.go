package request

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
)

func TestEntryValidate(t *testing.T) {
	long := strings.Repeat("x", 513)
	for _, test := range []struct {
		e    Key
		want string // the field, or nothing
	}{
		{Key{"acme", "role", "admin"}, ""},
		{Key{"A.b_c-9", "role", "../x"}, ""},
		{Key{"...", "role", "a/b"}, ""},
		{Key{"t", "role", "%2e%2e"}, ""},
		{Key{"t", "role", "…éж\u00a0"}, ""},
		{Key{"t", "role", " "}, ""},
		{Key{"t", "role", long[:512]}, ""},
		{Key{long[:64], "role", "k"}, ""},
		{Key{"", "role", "k"}, "tenant"},
		{Key{".", "role", "k"}, "tenant"},
		{Key{"..", "role", "k"}, "tenant"},
		{Key{"a b", "role", "k"}, "tenant"},
		{Key{"é", "role", "k"}, "tenant"},
		{Key{"a/b", "role", "k"}, "tenant"},
		{Key{"a:b", "role", "k"}, "tenant"},
		{Key{"a*", "role", "k"}, "tenant"},
		{Key{"a\x00", "role", "k"}, "tenant"},
		{Key{long[:65], "role", "k"}, "tenant"},
		{Key{"t", "", "k"}, "kind"},
		{Key{"t", "a b", "k"}, "kind"},
		{Key{"t", "role", ""}, "key"},
		{Key{"t", "role", "."}, "key"},
		{Key{"t", "role", ".."}, "key"},
		{Key{"t", "role", long}, "key"},
		{Key{"t", "role", "a\x00"}, "key"},
		{Key{"t", "role", "a\r\n"}, "key"},
		{Key{"t", "role", "\x7f"}, "key"},
		{Key{"t", "role", "\u0085"}, "key"},
		{Key{"t", "role", "\xff"}, "key"},
		{Key{"t", "role", "a\xc2"}, "key"},
	} {
		err := test.e.Validate("key")
		field := ""
		if err != nil {
			field, _, _ = strings.Cut(err.Error(), ":")
		}
		if field != test.want {
			t.Errorf("%q: got %v, want %q", test.e, err, test.want)
		}
	}
}

func TestValidateDoesNotAllocate(t *testing.T) {
	e := Key{"acme", "credit-config", "crm.leads.create"}
	if n := testing.AllocsPerRun(100, func() { _ = e.Validate("key") }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestMaxAge(t *testing.T) {
	for _, test := range []struct {
		d    *durationpb.Duration
		want time.Duration
		ok   bool
	}{
		{durationpb.New(0), 0, true},
		{durationpb.New(1500 * time.Millisecond), 1500 * time.Millisecond, true},
		{&durationpb.Duration{Seconds: 1 << 60}, 1<<63 - 1, true},
		{durationpb.New(-1), 0, false},
		{&durationpb.Duration{Seconds: -5}, 0, false},
		{&durationpb.Duration{Seconds: 1, Nanos: 2e9 - 1}, 0, false},
		{&durationpb.Duration{Seconds: 5, Nanos: -1}, 0, false},
	} {
		got, err := ParseDuration("max_age", test.d)
		if got != test.want || (err == nil) != test.ok {
			t.Errorf("%v: got %v, %v", test.d, got, err)
		}
	}
}
