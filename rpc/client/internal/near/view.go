package near

import (
	"errors"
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
		v.tenant.called.Store(int64(v.now.monotonic))
	}
}

// Moment is a view that no event of the session changes. The node keeps the copies of each moment
// consistent, so a decision takes all its inputs from one.
type Moment struct {
	tenant *tenant // nil: empty
	now    Instant
}

// Hold stops the changes of the tenant until [Moment.Release]. Until then, the caller must not
// wait, or use the store in another way.
func (v View) Hold() Moment {
	if v.tenant == nil {
		return Moment{}
	}
	v.tenant.mu.RLock()
	return Moment{v.tenant, v.now}
}

// Release ends the moment.
func (m *Moment) Release() {
	if m.tenant != nil {
		m.tenant.mu.RUnlock()
	}
}

// Fields returns the fields of a fresh copy of an input, and its age. They are empty without one.
// They share memory with many other copies, so clone the texts that outlive a call.
func (m *Moment) Fields(kind, key string) (decision.Fields, time.Duration) {
	if m.tenant == nil {
		return "", 0
	}
	return m.tenant.table.fields(entry{kind, key}, m.now)
}

func (t *table) fields(e entry, now Instant) (decision.Fields, time.Duration) {
	if i, h, fields := t.find(e); i >= 0 {
		if age, counts := h.term().age(now); counts {
			t.hit(i)
			return fields, age
		}
	}
	if i := t.rosterWithout(e); i >= 0 {
		if age, counts := t.head(i).term().age(now); counts {
			t.hit(i)
			return Absent, age
		}
	}
	return "", 0
}

var errNoCopy = errors.New("an input has no copy")

// Allows answers a question with yes or no, if each needed input has a copy.
func (v View) Allows(q *decision.Question) (allowed, isDecided bool) {
	if v.tenant == nil {
		return false, false
	}
	v.tenant.mu.RLock()
	defer v.tenant.mu.RUnlock()
	hasAll := true // the rules ignore some errors
	allowed, err := decision.Allows(q, v.Lease.Settings(),
		func(in decision.Input, optional bool) (decision.Fields, bool, error) {
			fields, _ := v.tenant.table.fields(entry{in.Kind, in.Key}, v.now)
			if fields == "" {
				hasAll = hasAll && optional
				return "", false, errNoCopy
			}
			return fields, fields != Absent, nil
		})
	return allowed, hasAll && err == nil
}

// Read returns the answer to a read from a fresh copy, or nil. The caller owns all of it.
func (v View) Read(kind, key string) *tenantryv1.BatchGetResult {
	if v.tenant == nil || key == rosterKey {
		return nil
	}
	r, ok := v.tenant.get(entry{kind, key})
	if !ok {
		return nil
	}
	age, counts := r.term().age(v.now)
	if !counts {
		return nil
	}
	return r.result(v.Lease.Freshness(age, v.now))
}
