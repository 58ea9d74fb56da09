// Package guard decides when a read of the origin leaves. It knows no protocol: a reader passes a
// function that makes one attempt, and explains the origin's errors with a [Cause].
//
// A read passes the circuit breakers, waits in the queue for a slot, and makes its attempts.
// Background work yields to a window that follows the latency (window.go). Callers get all slots,
// unless there is evidence about the whole origin: a full origin lowers their limit (limit.go), and
// refusals set a pace (pace.go).
//
// Invariants:
//
//   - No more reads leave than a database has usable connections, unless it is down.
//   - Latency alone holds back no caller within its tenant's share, and no estimate refuses one.
//   - The context's demand sets the order: callers, whose lists and items alternate, background
//     work that is nearly overdue, other background work, audits. Tenants take turns within a
//     priority. Background work gets every tenth turn. Audits leave only while half of the slots
//     are free.
//   - A tenant with a limit never exceeds it. The callers of any other may borrow beyond its share,
//     while half of the slots are free and the origin answers well within the time-out (loans.go).
//   - A read has its full time-out when it leaves. Before that, the read of a caller waits for at
//     most one time-out, and other reads until their context ends.
//   - Later pages of a [List] are never refused.
//   - The failures of one tenant neither lower the limit nor stop the reads of other tenants.
//
// A [Guard] is safe for concurrent use. It has no goroutines, and a timer only while reads wait for
// the pace.
package guard
