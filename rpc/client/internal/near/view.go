package near

import (
	"time"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// View shows the copies of a tenant that count at one instant. The zero value is empty.
type View struct {
	// Lease runs at that instant. It is nil in the zero value.
	Lease *Lease

	tenant *tenant
	now    Instant
}

// On returns the view if its copies are on a shelf, and otherwise an empty one.
func (v View) On(s *Shelf) View {
	if v.tenant == nil || v.tenant.shelf != s {
		return View{}
	}
	return v
}

// CountCall tells eviction that the tenant has a call. Each call counts once, or the tenants that
// miss would look busier than those that hit.
func (v View) CountCall() {
	if v.tenant != nil {
		v.tenant.calls.Add(1)
	}
}

// Fields returns the fields of a fresh copy, and its age. They are empty without one, and if the
// copy has none: then [View.Read] has the answer. They share memory with many other copies, so
// clone the texts that outlive a call.
func (v View) Fields(kind, key string) (decision.Fields, time.Duration) {
	if v.tenant == nil {
		return "", 0
	}
	v.tenant.mu.RLock()
	i, h, fields := v.tenant.table.find(entry{kind, key})
	if i >= 0 {
		v.tenant.table.hit(i)
	}
	v.tenant.mu.RUnlock()
	if i < 0 {
		return "", 0
	}
	age, counts := h.age(v.now)
	if !counts {
		return "", 0
	}
	return fields, age
}

// Read returns the answer to a read from a fresh copy, or nil. The caller owns all of it.
func (v View) Read(kind, key string) *tenantryv1.BatchGetResult {
	if v.tenant == nil {
		return nil
	}
	r, ok := v.tenant.get(entry{kind, key})
	if !ok {
		return nil
	}
	age, counts := r.age(v.now)
	if !counts {
		return nil
	}
	return r.result(v.Lease.Freshness(age, v.now))
}
