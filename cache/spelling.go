package cache

import (
	"strings"
	"unsafe"
)

// PlainForm returns a name in lowercase, and a number without leading zeros. Many origins answer
// for ANN and 007, but their events only say ann and 7.
func PlainForm(name string) string {
	if len(name) > 1 && name[0] == '0' && strings.Trim(name, "0123456789") == "" {
		last := len(name) - 1
		return strings.TrimLeft(name[:last], "0") + name[last:]
	}
	return strings.ToLower(name)
}

// spellings finds the keys of a store that the origin may take for the key of an event. The node
// cannot know whether it does, so the event only invalidates them.
//
// This index costs memory only in a store that has keys of both forms. One with IDs such as
// user_2AbC hears of no plain key, and never builds it.
type spellings struct {
	byPlainForm map[string][]string // nil until an event needs it; keys may repeat, or be gone
	added       int                 // keys
	bytes       int64               // charged to the tenant
}

// spellingSize is about the size of a key in the index, without its text.
const spellingSize = 4 * int64(unsafe.Sizeof(""))

// spellings returns nil while each key has been in its plain form.
func (s *store) spellings() *spellings { return s.tenant.stores.spellings[s] }

// noteSpelling records a key that is getting a value.
func (s *store) noteSpelling(key string) {
	index := s.spellings()
	switch {
	case index == nil && PlainForm(key) != key:
		stores := &s.tenant.stores
		if stores.spellings == nil {
			stores.spellings = make(map[*store]*spellings)
		}
		stores.spellings[s] = new(spellings)
	case index == nil, index.byPlainForm == nil:
	case index.added > 2*(s.table.Len()+len(s.tenant.flights)): // most are repeated or gone
		s.dropSpellings()
	default:
		s.indexSpelling(index, key)
	}
}

func (s *store) indexSpelling(index *spellings, key string) {
	plain := PlainForm(key)
	if plain == key {
		return
	}
	plain = strings.Clone(plain) // both may share their memory with a value
	index.byPlainForm[plain] = append(index.byPlainForm[plain], strings.Clone(key))
	index.added++
	size := spellingSize + int64(len(plain)+len(key))
	index.bytes += size
	s.tenant.account.Charge(size)
}

func (s *store) buildSpellings(index *spellings) {
	index.byPlainForm = make(map[string][]string)
	for e := range s.table.All {
		s.indexSpelling(index, e.Key())
	}
	for item := range s.tenant.flights {
		if item.kind == s.kind {
			s.indexSpelling(index, item.key)
		}
	}
}

// dropSpellings empties the index. The next event builds it again.
func (s *store) dropSpellings() {
	if index := s.spellings(); index != nil {
		s.tenant.account.Charge(-index.bytes)
		*index = spellings{}
	}
}

// takeSpellings returns the other keys that an event may concern. They leave the index until their
// next value, so a caller who invents many spellings does not slow down each event.
func (s *store) takeSpellings(key string) []string {
	if plain := PlainForm(key); plain != key {
		return []string{plain}
	}
	index := s.spellings()
	if index == nil {
		return nil
	}
	if index.byPlainForm == nil {
		s.buildSpellings(index)
	}
	others := index.byPlainForm[key]
	delete(index.byPlainForm, key)
	return others
}

// invalidateSpellings invalidates the other spellings of a changed item.
func (s *store) invalidateSpellings(key string) {
	for _, other := range s.takeSpellings(key) {
		if s.table.Get(other).IsValid() || s.isInFlight(other) {
			s.apply(Change{Kind: s.kind, Key: other, Effect: Invalidate})
		}
	}
}
