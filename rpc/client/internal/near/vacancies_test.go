package near

import (
	"strings"
	"testing"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
)

func TestWhichValueFillsAVacancy(t *testing.T) {
	// The store begins with a copy of the value 1. An answer may not be kept. The value 0 has no
	// digest.
	for _, test := range []struct{ name, events, want string }{
		{"the value follows its drop", "drop, value 2", "2"},
		{"a caller has seen it", "drop, answer 2, answer 2, value 2", "2"},
		{"the answer overtakes the drop", "answer 2, drop, value 2", "2"},
		{"a caller has seen another", "drop, answer 3, value 2", ""},
		{"a further drop proves nothing", "drop, answer 3, drop, value 2", ""},
		{"the seen value comes later", "drop, answer 3, value 2, value 3", "3"},
		{"a slow answer is older", "drop, answer 3, answer 2, value 2", ""},
		{"the answer has no digest", "drop, answer 0, value 2", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			s, now := NewStore(1<<20), Instant{}
			shelf, k := leased(s, now), Key{Tenant: "t", Kind: "role", Key: "rep"}
			shelf.Keep(k, result("1"), now)
			for event := range strings.SplitSeq(test.events, ", ") {
				what, value, _ := strings.Cut(event, " ")
				drop := &tenantryv1.SessionDrop{Tenant: k.Tenant, Kind: k.Kind, Key: k.Key}
				if what == "drop" {
					shelf.Drop(drop)
					continue
				}
				m := result(value)
				m.Digest = uint64(value[0] - '0')
				if what == "answer" {
					m.KeepMs = 0
					shelf.Keep(k, m, now)
				} else {
					drop.Replacement = m
					shelf.Drop(drop)
				}
			}
			got := s.View(0, k.Tenant, now).Read(k.Kind, k.Key).GetValue()
			if string(got) != test.want {
				t.Errorf("after %s, the copy is %q, want %q", test.events, got, test.want)
			}
		})
	}
}
