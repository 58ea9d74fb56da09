// Package cache keeps the entries of tenants in memory and decides at each read how far an answer
// can be trusted. Numbers such as C2 name the rules in docs/design.md, which also has the glossary.
//
// A [Cache] belongs to one node. A [Tenant] is one activation of a tenant, with a store for each
// kind. A [BusState] has the generation and the newest proof of one bus connection. A store
// connects four packages below internal. Of those, lists imports table, and table imports due.
//
//	table   the entries, their budgets, and eviction
//	late    the rule for origins that lag behind their events
//	due     the queue of all reads in the background
//	lists   when a list is due, whether it beats single reads, and its requests
//
// # The states of an entry
//
// Events (event.go) and results of the origin (result.go) move an entry. An item without an entry
// moves like a Stub. A dot keeps the state.
//
//	                                            an event that               a result that
//	state        holds           a read gets    sets          invalidates   wins      is behind
//	Trusted      a value         FRESH          Provisional¹  Outdated      ·         Disputed²
//	Provisional  event's value   PROVISIONAL    ·             Outdated      Trusted   Disputed²
//	Disputed     event's value   PROVISIONAL³   ·             Outdated      Trusted   ·
//	Outdated     an old value    a miss         Provisional¹  ·             Trusted   Behind
//	Behind       origin's value  a miss: STALE  Disputed      Outdated      Trusted   ·
//	Stub         no value        a miss         Provisional   ·             Trusted   Behind
//
//	¹ Trusted if the event has a higher version, and there was no doubt since the entry was verified.
//	² Behind if the entry itself has the result's old value. A cached response changes nothing.
//	³ A decision needs the origin's side too (dispute.go).
//
// A deletion sets an absence, which always needs the origin to confirm it. An event with a lower
// version keeps the state, and asks for a recheck. An import brings the exporter's state along.
//
// FRESH and PROVISIONAL also take a proof or a recent read, a TTL that has not ended, and no
// overdue check. That is computed at each read, and never stored (freshness.go).
//
// # The next read of an entry
//
// An entry names the one read that it waits for. store.put plans it, and reread.go starts it.
//
//	reason     in the states           is due                              the entry ends
//	Confirm    Provisional, Disputed   ConfirmAfter after the first event  one bound later⁴
//	Rollback   Trusted                 the promised lag after the last     one bound later⁴
//	Recheck    any                     when package late says so           one bound later⁴
//	Expiry     Trusted                 the same, but only a caller reads   at once
//	Second     Trusted, Outdated       MaxLag after the generation began   one bound later
//	None       Trusted, Outdated, Stub –                                   with its TTL
//
//	⁴ It is overdue then (C15). A check that the origin fails gets a new due time instead.
//
// # A miss
//
//  1. store.read finds no entry that it may use (read.go).
//  2. The miss waits for the list if that is the cheaper way (join.go). If not, or after that, it
//     joins or starts a flight: one origin read for all callers (miss.go).
//  3. flight.land lets the claim of the item judge the result (claims.go). Unless an event has
//     revoked the lease, result.fill moves the entry, and followUp plans its next check.
//  4. The miss grades the result. If the origin has failed, memory may stand in (fallback.go).
//
// # A late event
//
// A user is suspended, and an old "active" event without a version arrives again.
//
//  1. [Tenant.Apply] adds it to the claim, and revokes the leases. The entry becomes Provisional.
//  2. After ConfirmAfter, rereader.check starts a flight, or one list for many entries.
//  3. The origin says "suspended", which contradicts the claim. The entry becomes Disputed, and the
//     claim keeps the origin's side. Decisions say no from now on.
//  4. Rechecks follow at growing intervals. After MaxLag the origin wins, and the entry is Trusted.
//
// If step 2 is one bound late, the entry is overdue. The next caller misses, and takes step 3.
//
// # Invariants
//
//   - Only the origin, or an operator, lowers the version of an entry.
//   - A missing key means "does not exist" only while the table is complete (C10).
//   - A list and an import hold a lease of every key. Imported entries are known to be current only
//     after all of them have arrived and neither node had a doubt.
//   - A kind is its pointer. Once a kind has been replaced, nothing is kept for its old pointer. A
//     read with one pointer never returns a value of another.
//
// # Concurrency
//
// All exported functions and methods are safe for concurrent use. Reads from memory do not lock the
// tenant. All writes hold its mutex, and nothing blocks meanwhile. They may lock the queue.
//
// The package starts one goroutine for each item and list in flight, and two in [Cache.Run], which
// waits for all. There are no goroutines or timers per tenant or entry.
package cache
