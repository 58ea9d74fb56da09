package kinds

import (
	"encoding/json"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tenantry/tenantry/subscriber"
)

// Case is the spelling of names at an origin that ignores letter case: exact, lower, or upper. The
// zero value is exact.
type Case string

// Folds reports whether Fold changes any name.
func (c Case) Folds() bool { return c == "lower" || c == "upper" }

// Fold returns a name in this spelling. It leaves invalid UTF-8 as it is, and maps no other letter
// to ASCII: the Kelvin sign must not pass for k.
func (c Case) Fold(name string) string {
	if !c.Folds() || !utf8.ValidString(name) {
		return name
	}
	to := unicode.ToLower
	if c == "upper" {
		to = unicode.ToUpper
	}
	return strings.Map(func(r rune) rune {
		if folded := to(r); r < utf8.RuneSelf || folded >= utf8.RuneSelf {
			return folded
		}
		return r
	}, name)
}

// FoldAll folds names in place.
func (c Case) FoldAll(names []string) {
	for i, name := range names {
		names[i] = c.Fold(name)
	}
}

// FoldKey returns a key in the spelling of its kind. The key of an unknown kind stays.
func (s *Set) FoldKey(kind, key string) string { return s.keyCases[kind].Fold(key) }

// foldedTenant is an envelope that folds the tenant of a message.
type foldedTenant struct {
	subscriber.Envelope // nil: the default

	spelling Case
}

// Fields implements [subscriber.Envelope].
func (e foldedTenant) Fields(message []byte, f subscriber.Fields) (_ subscriber.Fields, err error) {
	if e.Envelope != nil {
		if f, err = e.Envelope.Fields(message, f); err != nil {
			return f, err
		}
	}
	var tenant string
	if json.Unmarshal(f[subscriber.FieldTenant], &tenant) == nil {
		f[subscriber.FieldTenant], err = json.Marshal(e.spelling.Fold(tenant))
	}
	return f, err
}
