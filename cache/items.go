package cache

import (
	"math"
	"sync"
	"time"
)

// Items are the fixed values of a kind. They belong to its definition, so they are always current.
// No tenant has entries for them, and no read reaches the origin. They must not change.
type Items struct {
	// Values has the canonical JSON values by key.
	Values map[string][]byte
	// PerTenant hides each item from all tenants but the one whose name is its key.
	PerTenant bool

	parseOnce sync.Once
	parsed    map[string]string // by key
}

// Value returns the value of an item, or nil.
func (i *Items) Value(tenant, key string) []byte {
	if i.PerTenant && key != tenant {
		return nil
	}
	return i.Values[key]
}

func (c *Cache) readItem(tenant string, k *Kind, key string, o *ReadOptions,
	now instant) (Answer, error) {
	value, at := k.Items.Value(tenant, key), time.Duration(now)
	a := Answer{Value: value, Absent: value == nil, AsOf: at, ReadBy: at}
	if value != nil && k.IsInput {
		k.Items.parseOnce.Do(func() { c.parseItems(k) })
		a.Parsed = k.Items.parsed[key]
	}
	if o.tooOld(&a, false) {
		return Answer{}, ErrTooOld
	}
	return a, nil
}

func (c *Cache) parseItems(k *Kind) {
	k.Items.parsed = make(map[string]string, len(k.Items.Values))
	for key, value := range k.Items.Values {
		k.Items.parsed[key] = c.parse(k, value)
	}
}

// readItem allows copies, which go when the kinds are replaced.
func (t *Tenant) readItem(k *Kind, key string, o *ReadOptions) (Answer, error) {
	now := t.cache.clock.Now()
	t.touch(now)
	a, err := t.cache.readItem(t.name, k, key, o, now)
	if t.cache.kinds.Load().has(k) {
		a.TTL = k.TTL
	}
	return a, err
}

// Keys is [Tenant.Keys] for any tenant.
func (i *Items) Keys(tenant string, cursor uint64, n int) (page []string, next uint64) {
	p := keyPage{size: n, first: cursor, last: math.MaxUint64}
	for key := range i.Values {
		if i.Value(tenant, key) != nil {
			p.add(key)
		}
	}
	return p.result()
}
