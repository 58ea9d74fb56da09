package table

import (
	"cmp"
	"sync"
	"sync/atomic"

	"github.com/tenantry/tenantry/cache/internal/clock"
)

// Account holds the tables of a tenant, and counts its bytes. [Budget.Open] makes it usable.
type Account struct {
	// Owner is the tenant.
	Owner Owner
	// Headroom is the part of the budget that entries leave free.
	Headroom int64
	// Evictions counts the evicted entries.
	Evictions uint64

	budget  *Budget
	mu      *sync.Mutex
	bytes   atomic.Int64
	tables  *Table
	sweepAt clock.Instant // before it, a sweep would free nothing
	index   int           // in Budget.accounts; guarded by Budget.mu
}

// Owner is a tenant.
type Owner interface{ Name() string }

// Priority orders tables for eviction. An entry never evicts one of a higher priority.
type Priority uint8

// The priorities, the lowest first.
const (
	spare Priority = iota // of no table, so it evicts nothing
	Reference
	Bulk
	Critical
)

// Add makes a table a part of the account.
func (a *Account) Add(t *Table, p Priority, u User) {
	t.account, t.priority, t.user = a, p, u
	t.slots.Store(a.budget.noSlots)
	t.next, a.tables = a.tables, t
	a.Charge(EmptyBytes())
}

// Remove frees a table. Readers that have found it earlier may still use it.
func (a *Account) Remove(t *Table) {
	link := &a.tables
	for *link != t {
		link = &(*link).next
	}
	*link = t.next
	t.NoteLoss()
	a.Charge(-t.Charged())
	a.budget.entries[t.priority].Add(-int64(t.Len()))
}

// Bytes returns the charged bytes. It needs no lock.
func (a *Account) Bytes() int64 { return a.bytes.Load() }

// Limit returns the budget of the tenant. It needs no lock.
func (a *Account) Limit() int64 { return a.budget.limitOf(a.Owner.Name()) }

// Charge adds n bytes to the charges of the tenant and the node. It checks no budget.
func (a *Account) Charge(n int64) {
	a.bytes.Add(n)
	a.budget.bytes.Add(n)
}

// Reserve charges n bytes, and reports whether they fit. If needed, it evicts entries of this
// tenant for the tenant's budget, and of large tenants for the node's.
func (a *Account) Reserve(n int64, p Priority) bool {
	limit := a.Limit() - a.Headroom
	if n > min(limit, a.budget.Limit()) {
		return false // no eviction would help
	}
	for a.Bytes()+n > limit {
		if !a.Evict(p) {
			return false
		}
	}
	if !a.budget.reserve(n, a, p) {
		return false
	}
	a.bytes.Add(n)
	return true
}

// Evict removes one entry of at most the given priority, and reports whether there was one.
func (a *Account) Evict(p Priority) bool {
	t := a.tableToEvict(p)
	if t == nil {
		return false
	}
	e := t.victim()
	t.NoteLoss()
	t.Delete(e)
	t.user.Evicted(e.Key())
	a.Evictions++
	return true
}

// tableToEvict returns a table with entries of the lowest priority up to limit, or nil. Each
// reference entry has the same chance that its table is chosen. Of the others, the largest table
// goes first, which leaves the smaller ones complete. A surplus of absences precedes both.
func (a *Account) tableToEvict(limit Priority) (chosen *Table) {
	references := 0
	for t := a.tables; t != nil; t = t.next {
		switch {
		case t.Len() == 0, t.priority > limit:
		case t.priority == Reference:
			references += t.Len()
			if a.budget.random.IntN(references) < t.Len() {
				chosen = t
			}
		case chosen == nil, t.priority < chosen.priority:
			chosen = t
		case t.priority == chosen.priority && t.Len() > chosen.Len():
			chosen = t
		}
	}
	if chosen == nil {
		return nil
	}
	return cmp.Or(a.tableWithSurplus(chosen.priority), chosen)
}

// Sweep removes the entries that can no longer answer anything, and a flood's expired absences.
func (a *Account) Sweep(now clock.Instant) {
	if now < a.sweepAt {
		return
	}
	a.sweepAt = clock.End
	for t := a.tables; t != nil; t = t.next {
		for e := range t.All {
			end := e.Expires.Add(t.user.KeptFor())
			if t.isFlooded && e.isAbsence() {
				end = e.Expires
			}
			if now < end {
				a.sweepAt = min(a.sweepAt, end)
				continue
			}
			t.NoteLoss()
			t.Delete(e)
		}
		t.isFlooded = t.isFlooded && t.surplus() > 0
	}
}

// trim locks the account, and evicts some entries beyond a limit. It says if there are more.
func (a *Account) trim(limit int64) (more bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for range evictionTries {
		if a.Bytes() <= limit || !a.Evict(Critical) {
			return false
		}
	}
	return true
}
