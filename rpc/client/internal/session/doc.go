// Package session is the client's side of SessionService.
//
// [Pools] has a [Pool] for each of a few tokens. A pool keeps one [Session] open to each node, and
// picks the session for a tenant by the ring. A read that finds no session is no error: the client
// then makes a unary call, and that reports the cause.
//
// Another cluster may reuse the address and the name of a member. So a pool trusts only the
// configured addresses, and the processes in a ring from a source that it trusts. It checks each
// pong and each response from the address of a member.
//
// A pool has one goroutine. Each of its sessions has three: one sends, one receives, and one keeps
// time and reconnects. [Pools.Close] waits for all of them. All types are safe for concurrent use.
package session
