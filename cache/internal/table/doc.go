// Package table keeps entries in memory, within the budgets of their tenant and their node.
//
//	Budget (node) → Account (tenant) → Table (kind) → Entry (key)
//
// It stores the [State] of an entry, and never changes it: package cache has those rules.
//
// # Invariants
//
//   - An entry is immutable. A change puts a new one into its slot, so a read takes no lock.
//   - A table that loses an entry, or has no room for one, first stops being complete (C10).
//   - The charged bytes never exceed a budget, except for a moment after it was reduced.
//   - Beyond a few, absences evict no entry of their own priority, and go first (absences.go).
//
// # Concurrency
//
// Callers hold the mutex of the account, unless a method says that it needs no lock. Eviction for
// the node's budget may lock a second account, but never waits for that lock.
package table
