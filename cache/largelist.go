package cache

import (
	"fmt"

	"github.com/tenantry/tenantry/cache/faults"
)

// admits reports whether a listed document may be stored. Once a new key would evict entries of its
// own kind, the rest of the list only updates the entries in memory. Otherwise each refresh would
// replace the entries that clients read with the end of the list. Callers hold the tenant's mutex.
func (l *listLoad) admits(d *Document) bool {
	s, t := l.store, l.store.tenant
	need, limit := int64(entrySize+len(d.Key)+len(d.Value)), t.cfg.TenantBytes(t.name)
	need += need / 4 // the allocator rounds up
	if table := s.table.Load(); table.full() {
		need += tableSize(table.nextSize()) - table.charge()
	}
	fits := t.bytes.Load()+need <= limit
	if fits && l.leftOut == 0 || need > limit || s.entry(d.Key) != nil {
		return true // put decides about a value that is larger than the budget
	}
	if victim := t.storeToEvict(s.kind.priority()); l.leftOut == 0 && victim != nil && victim != s {
		return true
	}
	l.leftOut++
	s.voidCompleteness()
	return false
}

// reportLeftOut logs that a list did not fit into the budget. The load has ended.
func (l *listLoad) reportLeftOut() {
	if l.leftOut == 0 {
		return
	}
	t, kind := l.store.tenant, l.store.kind.Name
	f, log := t.cfg.Faults.Failed(faults.Fault{
		Tenant: t.name, Kind: kind, Reason: "list_too_large",
		Text: fmt.Sprintf("%d of %d items of %s do not fit; raise tenant_bytes in limits.overrides",
			l.leftOut, len(l.keys), kind),
	})
	if log {
		t.cfg.Logger.Warn("list is too large", "tenant", t.name, "kind", kind, "reason", f.Reason,
			"error", f.Text, "left_out", f.LeftOut, "now", "reading the other items one by one")
	}
}
