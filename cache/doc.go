// Package cache is internal to Tenantry. It keeps the entries of tenants in memory and decides at
// each read how far an answer can be trusted. Numbers such as C2 name the rules in DESIGN.md, which
// also has the glossary.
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
// An answer is FRESH, PROVISIONAL, or STALE; see [State]. A decision is a read on which a yes
// depends. The times below are a node's defaults: [Config.Bound] 4 s, [Config.MaxLag] 10 s,
// [Kind.ConfirmAfter] 0.2 s, and [Cache.PromisedLag] 2.1 s.
//
// # The states of an entry
//
// Events (event.go) and results of the origin (result.go) move an entry. Package late says whether
// a result lacks the change of a recent event. An item without an entry moves like a Stub.
//
//	                                             an event that              a result that
//	state        holds           a read gets     sets          invalidates  lacks none  lacks one
//	Trusted      a value         FRESH           Provisional¹  Outdated     stays       Disputed²
//	Provisional  event's value   PROVISIONAL     stays         Outdated     Trusted     Disputed²
//	Granting     event's value   PROVISIONAL³    stays         Outdated     Trusted     Disputed²
//	Disputed     event's value   PROVISIONAL³    stays         Outdated     Trusted     stays
//	Outdated     an old value    a miss          Provisional¹  stays        Trusted     Behind
//	Behind       origin's value  a miss, STALE³  Disputed      Outdated     Trusted     stays
//	Stub         no value        a miss          Provisional   stays        Trusted     Behind
//
//	¹ Trusted if its version is above one that is known to be current; see succeeds.
//	² Behind if the entry has the result's own value. Else no move if a cached result is the older.
//	  If no event carried the entry's value, a lower version asks for a recheck; others are Behind.
//	³ A decision needs both the event's and the other value, or waits for the origin to agree.
//
// Beyond the table:
//
//   - An event that may allow more than the entry leads to Granting, unless the table says
//     Disputed. The other value is then the earlier one (grant.go).
//   - A deletion sets an absence, which is never Trusted at once. Without ConfirmAfter, a value is.
//   - An event or a result with an unexplained lower version moves nothing, and asks for a recheck.
//     A result that began before the entry was verified moves nothing either.
//   - Only a result ends a dispute, or a debit after a revoked result that has shown the grant. If
//     an event has made the entry Outdated meanwhile, the value of the next event is Disputed
//     again.
//   - An import brings the state along. An unconfirmed value older than ConfirmAfter is Disputed.
//   - FRESH and PROVISIONAL also take a proof or a recent read, a TTL that has not ended, and no
//     overdue check. That is computed at each read, and never stored (freshness.go).
//
// # The next read of an entry
//
// An entry names the one read that it waits for. store.put plans it, and reread.go starts it. The
// first three are checks: one bound after its time, a check is overdue, and reads miss (C4).
//
//	reason    in the states          is due
//	Confirm   all three unconfirmed  0.2 s after the first event; a grant 0.7 s behind a leader
//	Rollback  Trusted                2.1 s after the first event, or 3.1 s behind a leader, for
//	                                 kinds with CheckEvents
//	Recheck   any                    in a dispute at growing intervals, after a vague claim at 2.1 s
//	                                 and 10 s, and 0.2 s after a lower version
//	Expiry    Trusted                like a Recheck, but the entry expires in place of the read
//	Second    Trusted                10 s after the generation began, or after an import; the entry
//	                                 expires one bound later
//
// Later events share a planned Confirm or Rollback, even if they make the entry Outdated.
//
// The check of a reference balance that nobody has asked for lately waits for the next caller.
// Each further event then gets its own time (balance.go).
//
// A vague claim and a lower event also shorten the TTL, so that the promise holds. A doubt,
// or a read near the end of the TTL, plans a read without a mark in the entry (walk.go, ttl.go).
//
// The lists of a database are refreshed only while somebody uses the tenant (refresh.go).
//
// A check that finds the origin down gets a new time. So during an outage, the value of an event
// counts until its TTL ends, and then as fallback.go says.
//
// # A miss
//
//  1. store.read finds no entry that it may use (read.go).
//  2. The miss waits for the list if that is the cheaper way (join.go). If not, or after that, it
//     joins or starts a flight: one origin read for all callers (miss.go).
//  3. flight.land lets the claim of the item judge the result (claims.go), and result.fill moves
//     the entry. After an event with only a key, the claim is vague: any result is Trusted, even an
//     unchanged one, and gets its rechecks.
//  4. The miss grades the result. If the origin has failed, memory may stand in (fallback.go).
//     Its level depends on when it was last known to be right (past.go, grace.go). In a known
//     outage, the grace does not wait for the failure (outage.go).
//
// An event during the flight revokes its lease. The callers get the result, but it fills nothing,
// except the origin's side of a dispute (revoked.go). A current read takes no list, no earlier
// flight, and no stand-in (current.go).
//
// # A late event
//
// A user is suspended, and an old "active" event without a version arrives again.
//
//  1. [Tenant.Apply] adds it to the claim, and revokes the leases. The entry becomes Granting.
//  2. After 0.2 s, rereader.check starts a flight, or one list for many entries. A decision that
//     needs the grant starts it sooner. If it is overdue, each caller misses.
//  3. The origin says "suspended", which contradicts the claim. The entry becomes Disputed, and the
//     claim keeps the origin's side. Decisions say no (dispute.go).
//  4. Rechecks follow. After 10 s the origin wins, and the entry is Trusted.
//
// A rolled-back revocation with a version is Trusted until its check. Its dispute lasts until the
// origin shows that version, another event comes, or the TTL ends.
//
// The origin of a busy item is seldom exactly at an event. So without CheckEvents, such an item is
// Disputed only after two reads in a row find the same contradiction. If a later event may be lost,
// a current read of a Disputed entry is unavailable.
//
// # Invariants
//
//   - Only the origin, or an operator, lowers the version of an entry.
//   - A missing key means "does not exist" only while the table is complete (C10).
//   - A list and an import hold a lease of every key. Imported entries are known to be current only
//     after all of them have arrived and neither node had a doubt.
//   - A kind is its pointer. Once a kind has been replaced, nothing is kept for its old pointer. A
//     read with one pointer never returns a value of another. Its claims live on (carryover.go).
//
// # Concurrency
//
// All exported functions and methods are safe for concurrent use. Reads from memory do not lock the
// tenant. All writes hold its mutex, and nothing blocks meanwhile. They may lock the queue.
//
// The package starts one goroutine for each item and list in flight, and two in [Cache.Run], which
// waits for all. There are no goroutines or timers per tenant or entry.
package cache
