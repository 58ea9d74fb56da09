// Package dispatch finds the answer to a read: in the memory of this node, on another node, or
// at the origin.
//
//   - [Dispatcher] admits reads, and counts and describes their answers.
//   - It gives plain reads the copies of the hot cache, and shows that cache the answers of owners.
//   - Its finder chooses the source of each entry. finder.read shows the order.
//   - For a miss, planFor names two sources, and an executor keeps the better of their replies.
//   - [Watches] follows the changes of a tenant from owner to owner.
//
// A forwarded call is never forwarded again (C8). A node that forwards does not activate the
// tenant.
//
// All three are safe for concurrent use. Their goroutines end before the call that started
// them returns, with two exceptions. A read that lost against another ends with its context, and
// a shared read with the origin's timeout.
package dispatch
