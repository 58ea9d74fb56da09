package cache

import (
	"fmt"

	"github.com/tenantry/tenantry/cache/internal/late"
	"github.com/tenantry/tenantry/cache/internal/table"
)

// A validator is an ETag or a date that makes a read conditional. Some origins derive it from one
// row, and miss changes in other tables. So no read has a validator while an event may be missing
// from its entry or list. Once the same validator has come with two values, the kind sends none.

// validator returns the ETag for the next read of an entry, or "". The entry may be nil.
func (s *store) validator(e *entry) string {
	mayLackEvent := !e.Is(table.Trusted) || e.AwaitsCheck()
	if e == nil || mayLackEvent || s.isDistrusted(e.Verified) || s.tenant.cache.hasWeakTags(s.kind) {
		return ""
	}
	return e.ETag()
}

// validator returns the ETag of the last list if the entries still match it, or "".
func (l *listState) validator() string {
	s := l.store
	if l.tag.Edits != s.table.Edits() || s.tenant.cache.hasWeakTags(s.kind) {
		return ""
	}
	return l.tag.ETag
}

// reusesTagOf reports whether a result has the ETag of an entry, but another value. The entry may
// be nil.
func (r *result) reusesTagOf(e *entry) bool {
	if e == nil || r.etag == "" || e.ETag() != r.etag || e.Has(r.value, false) {
		return false
	}
	return !late.DigestOf(e.Value(), false).Resembles(late.DigestOf(r.value, false))
}

// contentOf returns a hash of the keys and values of a page, in any order.
func contentOf(docs []Document) (sum uint8) {
	for i := range docs {
		sum += uint8(late.DigestOf(docs[i].Value, false).WithKey(docs[i].Key))
	}
	return sum
}

func (c *Cache) hasWeakTags(k *Kind) bool {
	weak, _ := c.weakTags.Load(k.ID)
	return weak == k
}

// distrustValidators ends the conditional reads of a kind for all tenants, until the kind is
// replaced. Callers hold no lock.
func (c *Cache) distrustValidators(tenant string, k *Kind, changed string) {
	before, _ := c.weakTags.Swap(k.ID, k)
	if before != k {
		c.reportLag(tenant, k, "validator_weak", fmt.Sprintf(
			"%.100s has changed, and its ETag or Last-Modified has not; this node no longer sends them",
			changed))
	}
}
