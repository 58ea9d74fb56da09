// Package session implements SessionService. session.proto has the contract.
//
// A session has one goroutine that receives requests and answers from memory, one that sends, and
// one for each read that waits. Results that may be kept, drops, and pongs enter the outbox under
// the lock of the [feed.Hub]. So a drop follows each result that it outdates, and a pong follows
// each drop that its lease depends on. Gathering only delays the sender, so it changes no order.
//
// If a client does not read, its session takes no more requests, and queues only one more drop for
// each tenant.
package session
