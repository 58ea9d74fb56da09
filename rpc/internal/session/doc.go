// Package session implements SessionService. session.proto has the contract.
//
// A session has one goroutine that receives requests and answers pings, one that answers from
// memory, one that sends, and one for each question, and for each read that waits. Results that may
// be kept, drops, and pongs enter the outbox under the lock of the [feed.Hub]. So a drop follows
// each result that it outdates, and a pong follows each drop that its lease depends on. Gathering
// only delays the sender, so it changes no order.
//
// Reads wait in the [backlog] of their session, and sessions take [turns]. So if the node lacks CPU
// time, pongs and drops pass the reads, and the node answers reads whose callers still wait.
//
// A FRESH value of up to 1 KiB replaces its copy, or follows when the node has read it. A changed
// balance gathers for up to 50 ms. A change from PostgreSQL first waits up to 100 ms for its value.
// No revocation waits behind it, and no lease overtakes it. When the node verifies an unchanged
// entry, its copies last longer too, but never past a planned check.
//
// If a client does not read, its session takes no more requests, and queues only one more drop for
// each tenant.
package session
