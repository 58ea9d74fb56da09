// Package client reads entries from a Tenantry cluster, decides whether users may run operations,
// and operates the cluster. A [Client] is safe for concurrent use. Create one for the process.
//
// With [Config.NearCache], it keeps copies and decides in this process. With [Config.Route], it
// asks an owner of the tenant for the rest. Both use sessions: one stream to each node, which
// carries reads, drops of copies, and a lease of at most 1 s. Its goroutines run from the first
// read until [Client.Close].
//
// Without sessions, each call is an HTTP request, and no goroutines run between calls besides those
// of the connections. A read whose used connection fails, or is silent for 1 s, is repeated on a
// new one.
//
// A call ends after [Config.Timeout], which is 5 s by default. If a node fails or is silent for
// 1 s, a read or a decision asks the next one. Without a session, it keeps waiting for the silent
// node too, which may only be slow. No client repeats a call that changes something.
//
// If a node is unavailable for want of the origin, or has only a stale yes or value, each client
// asks up to two others. A denial stands. If the node knows of a change, only a FRESH answer
// replaces its error.
//
// A client does not feed a peak. Retries at an overloaded node have a budget of a tenth of the
// calls. The default transport bounds its dials, and excess calls wait in this process.
//
// An [*UnavailableError] is never a denial. It contains the time until a retry makes sense.
// [Client.Require] and [Client.Allowed] fail closed. Package clienttest has a fake for tests.
//
// Nodes need release 0.8.0 or newer. An answer that lacks a field which this package needs is an
// [*UnavailableError] with the [Reason] "old_node".
//
// A token goes only to the configured nodes and, with Route, to the addresses of their
// members. It appears in no error. At such an address, the client takes answers only from the
// process that the ring names.
package client
