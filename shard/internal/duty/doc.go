// Package duty decides who reads the lists of a tenant.
//
// Each owner of a tenant needs its lists, and the origin should serve each list once. So the first
// owner in the ring that is able to read them is the leader, and the other owners import its result
// behind a fence. Nobody is elected. If the leader fails or refuses, an owner reads the origin
// itself, so a mistake costs only requests (C8).
//
// [Decide] takes a [Snapshot] of the lists, the bus, and the leaders, and gives each list an
// action. The first row that fits wins:
//
//	the list is not due, or others are more urgent             rest
//	the bus has not confirmed the tenant since the last doubt  wait for the bus
//	the tenant moves here                                      import
//	no other node can help, or they have given all they have   read
//	a leader has not been asked yet, or still loads            ask the leader
//	no leader answered while this node was still subscribing   wait for the bus
//	the list is in doubt or fails                              import
//	otherwise                                                  read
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
//  3. Redis confirms the tenant at A. A has no leader. It first tries to import, because B may have
//     kept its connection. B has nothing current, so A reads the origin.
//  4. A answers that the lists are ready, and B imports them.
//  5. The origin may lag, so an early list is due again after max_lag (C6). The cache of A renews
//     it, and B asks A again.
//
// # Reads that need no decision
//
// The cache starts two kinds of list reads by itself. It renews the current lists of a node without
// a leader, so that a second read never waits behind a recovery. And a miss may read a small list
// in place of its item, if Node.DefersToLeader has not sent it to the leader, or the leader is slow.
//
// The package only decides. It reads no clock and takes no lock. The files in testdata show each
// case as a timeline.
package duty
