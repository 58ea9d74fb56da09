package cache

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
