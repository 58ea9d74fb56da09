// Package subscriber lets a service publish events with a [Publisher]. Its other parts are internal
// to Tenantry, and connect a node to the bus. A [Subscriber] subscribes to the Redis channels of
// its tenants, decodes their messages into [Event] values, and reports every sign that an event may
// be lost. [Listen] passes on every message of a namespace, for tools.
//
// Redis pub/sub delivers at most once. So a [Handler] learns more than the events: that all
// channels of a tenant are subscribed (Confirmed), that everything sent before some time has been
// handled (Proof), and that events may be missing (Doubt, Gap, Refused).
//
// # Attachments
//
// A Subscriber has a few connections and spreads its tenants over them. A conn dials again and
// again. Each time it succeeds, an attachment begins. The attachment ends at its first error and is
// never repaired: the next one subscribes to everything again, with the code that also runs at the
// start.
//
// An attachment proves itself with beats. A beat is a message that the attachment publishes to a
// channel of its own, over another connection. The beat is a proof when it has returned and the
// attachment's link has checked its servers. A beat or a PING that has yet to return is an echo.
//
// # Modes
//
// A proof must cover every server that can acknowledge an event. If these servers change, the
// attachment ends with a doubt. Each [Mode] has a locator, which finds the servers, and a link,
// which makes them look like one:
//
//	endpoint.go   one new connection to the configured address carries a beat of each attachment
//	sentinel.go   a majority names the master, and no other server is one
//	cluster.go    a beat goes through each server, whose link must not be new (clusterlink.go)
//	sharded.go    the same within each shard, and each slot has exactly one master
//
// # The right server
//
// A PONG only proves that the connection works. A sentinel, a replica without a master, and a
// master that was demoted in place answer PINGs as well, but publishers do not use them. So an
// attachment ends when a beat fails or the server says that it is no longer a master, and none
// begins before.
//
// The two connections may reach different servers behind a load balancer. Both ask for the role.
// Two masters never pass on each other's messages, unless they belong to one cluster. So if a beat
// returns, both connections are at the same master, or in the same cluster. The connection of the
// subscriptions is never replaced.
//
// Publishers may stay at a server that the address has left. So a subscriber that leaves a server
// that still answers doubts again a minute later, and its marks tell the others (move.go).
//
// If replicas are allowed, a replica must have a live link to its master. Its beats only prove up
// to the time when it last heard from its master. That also holds for a chain, because each replica
// passes on the stream of the first master unchanged. One loss stays unnoticed: if a replica loses
// its master and copies all data again between two beats, the messages of that time are missing.
//
// Some servers do not know HELLO, or do not permit the beat (NOPERM). The operator has chosen that.
// A returning beat then proves without the role, and without beats a PONG does.
// [ConnStatus.Weakness] says so while it lasts.
//
// # Invariants
//
//   - An attachment handles events, subscription replies, PONGs, and beats in the order in which
//     the server sent them. One goroutine takes them out of one queue. So a beat proves that
//     everything before it has been handled.
//   - The reader never waits. If the queue is full, it drops messages and leaves a marker. The
//     doubt is raised when the marker is handled, and the doubt of a lost connection when its queue
//     is empty. An earlier doubt would come before events that are still queued, and their old
//     values would then count as current.
//   - A tenant is confirmed when its last command was SUBSCRIBE and every reply has arrived (C1).
//     An unexpected reply, or a PONG that overtakes a reply, ends the attachment.
//   - All attachments use the same kinds. [Subscriber.Replace] pauses their dispatchers, so the
//     kinds that have decoded an event are still in use when the handler gets it.
//   - No proof is given before all tenants that were followed at the start of the attachment, or at
//     the last Replace, are confirmed, or denied by an ACL.
//   - A fence is a wait for the next proof. Callers that ask in the meantime share the next fence.
//   - A missing sequence number may arrive up to 200 ms late. Events are handled at once, whatever
//     their number. A doubt restarts the sequences that it concerns, so that one loss is not
//     reported twice.
//
// # Goroutines
//
// [Subscriber.Run] starts all goroutines of a Subscriber and returns when they have ended. Each
// attachment has five: one reads, one dispatches, one sends subscription commands, one sends beats
// and PINGs, and one looks for overdue ones. With several masters, each has a reader too. A silent
// server has one that waits for it. One checks the address for all attachments. A [Publisher] has
// one while calls are waiting. Close waits for all.
//
// All methods of [Subscriber] and [Publisher] are safe for concurrent use.
package subscriber
