package cache

import "github.com/tenantry/tenantry/cache/internal/table"

// Decisions read a value far more often than it changes. So each value of their kinds that stays in
// memory is parsed once, and its entry or side keeps the result.

// parse returns the parsed form of a value, which may be empty.
func (c *Cache) parse(k *Kind, value []byte) string {
	if !k.IsInput || len(value) == 0 {
		return ""
	}
	return c.cfg.Parse(k.Name, value)
}

// addParsed gives a draft the parsed form of its value. Most drafts keep the value of their entry.
func (s *store) addParsed(d *table.Draft) {
	if !s.kind.IsInput {
		return
	}
	if old := s.table.Get(d.Key); old.Has(d.Value, d.Absent) {
		d.Parsed = old.Parsed()
	} else {
		d.Parsed = s.tenant.cache.parse(s.kind, d.Value)
	}
}

func (s *store) withParsed(side Side) Side {
	if side.Parsed == "" {
		side.Parsed = s.tenant.cache.parse(s.kind, side.Value)
	}
	return side
}

// payload estimates the bytes that an entry needs for an item. The parsed form of a role is about
// as long as its value, and others are shorter.
func (k *Kind) payload(key string, value []byte) int {
	if k.IsInput {
		return len(key) + 2*len(value)
	}
	return len(key) + len(value)
}
