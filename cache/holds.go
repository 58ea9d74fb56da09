package cache

import "strings"

// Holds reports what memory has for a key, however old: any entry, and one with a value. It does
// not count as a read.
func (t *Tenant) Holds(kind *Kind, key string) (hasEntry, hasItem bool) {
	s := t.stores.get(kind)
	if s == nil {
		return false, false
	}
	e := s.table.Get(key)
	return e != nil, e.HasItem()
}

// AnyKey returns the key of an item of a kind that memory has, however old, or "". It also reports
// whether memory has an item of any kind.
func (t *Tenant) AnyKey(kind string) (key string, holdsAny bool) {
	for s := range t.stores.all {
		for e := range s.table.All {
			if !e.HasItem() {
				continue
			}
			if s.kind.Name == kind {
				return strings.Clone(e.Key()), true
			}
			holdsAny = true
			break
		}
	}
	return "", holdsAny
}
