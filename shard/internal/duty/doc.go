// Package duty decides who reads the lists of a tenant.
//
// A list is all items of one kind and tenant, as the origin sends them. A doubt is a sign that an
// event may be lost, and a list is current until the next one. DESIGN.md defines the other
// words, and the rules C0 to C16.
//
// Each owner of a tenant needs its lists, and the origin should serve each list once. So the first
// owner in the ring that is able to read them is the leader, and the other owners import its result
// behind a fence. Nobody is elected. If the leader fails or refuses, an owner reads the origin
// itself, so a mistake costs only requests (C8).
//
// [Decide] takes a [Snapshot] of the lists, the bus, and the leaders, and gives each list an
// action. A list rests unless it is due, and no other list of the tenant is more urgent. For the
// others, the first row that fits wins:
//
//	the tenant is not subscribed yet, or not again            wait for the bus
//	the tenant moves here                                     import
//	it is in flight here, or only the origin can complete it  read
//	the other nodes have nothing more to give                 read
//	a leader has not been asked yet, or still loads           ask the leader
//	no leader answered for a live tenant during a reconnect   wait for the bus
//	it is not current, and has failed or its tenant is live   import
//	otherwise                                                 read
//
// A list that no client reads is not due after a doubt, but it comes along if another node has it.
//
// [Answer] is the other side: the reply of a leader, from its own snapshot.
//
// # After a reconnect
//
// A and B own a tenant, and A comes first. Both lose their connection to Redis.
//
//  1. All lists are in doubt. Both nodes wait for the bus, because a list that begins before the
//     subscription must be read again (C1).
//  2. Redis confirms the tenant at B. B asks A, which answers that it is still loading. B asks
//     again about once a second.
//  3. Redis confirms the tenant at A. A is the leader. It first tries to import, because B may have
//     kept its connection. B has nothing current, so A reads the origin.
//  4. When A has the lists and a proof, it answers that they are ready. B imports them.
//  5. The origin may lag behind a lost event. So a list from the first origin.max_lag after the
//     reconnect gets a second read (C6), whose time travels with the import. The cache of A makes
//     it, and B asks A again.
//
// In the other cases:
//
//	only A has lost Redis           A imports from B, and nobody reads
//	only B has lost Redis           B imports from A, and nobody reads
//	the bus of A makes no progress  A refuses after BusPatience, and B reads
//	A freezes or dies               the call fails, and B reads once it has subscribed again
//	no client uses the kind         nobody reads until a client does, or the refresh is due
//
// # Reads that need no decision
//
// The cache renews the current lists of a node without a leader by itself, so that a second read
// never waits behind a recovery. For the loader, those lists rest.
//
// At any owner, the cache may also read a list in place of items: for many checks, for a caller who
// lists keys, or for a miss. Node.DefersToLeader sends such a miss to the leader first.
//
// The package only decides. It reads no clock and takes no lock. The files in testdata show its
// cases as timelines, and TestCases explains their steps.
package duty
