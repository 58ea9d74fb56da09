// Package ring is internal to Tenantry. It maps tenants to their owners. A tenant hashes to a
// partition, and a [Ring] gives each partition an ordered list of owners, the primary first.
//
// A [Builder] builds rings. A [Shared] builds each ring once for all nodes of a process.
// [Changes] compares two rings.
//
// # Invariants
//
//   - A ring depends only on the settings and on the names and zones of its members, not on
//     their order or on earlier rings. Two rings with the same epoch are equal.
//   - The primary is the owner that github.com/buraksezer/consistent names.
//   - The next owner of a partition is the one that the library names after the owners
//     before it have been removed, and their zones with them. So a tenant moves to a node
//     that already holds it. (GetClosestN of the library does not have this property.) A
//     removal also moves a few partitions between other members, so always compare whole
//     rings.
//   - A partition has min(replicas, members) different owners. With more replicas, the
//     lists grow at the end only.
//   - A member is the primary of at most ⌈load × partitions / members⌉ partitions. For the
//     other owners, this limit holds for each removal separately.
//   - Load is greater than 1, so the members together always have room for all partitions.
//
// # Zones
//
// Zones count once the members name at least two. A member without a zone is then a zone of
// its own. The next owner of a partition comes from the zones with the fewest of its owners
// so far. To find it, the package removes the other zones completely, and from the
// remaining zones only the owners. So the second owner is in another zone than the first,
// and four owners in two zones are two and two. While the members of an old cluster get
// their zones one by one, little changes at a time.
//
// If only two zones exist and one has a single member, that member is the second owner of
// every partition of the other zone. Zones should be of similar size.
//
// Zones have a price. If a primary fails alone, 30 to 40 % of its partitions move to a
// member of the same zone that did not own them. With three replicas in two zones, an owner
// exists there too.
//
// # Cost
//
// A lookup takes one hash and one index, without a lock or an allocation. Build rings in a
// goroutine of their own.
//
// The library sorts all virtual nodes after each member that it adds, which takes seconds for
// 1,000 members. So this package places the library's virtual nodes on a circle of its own, and
// sorts them once. The tests compare all owners with those that the library names.
//
// # Concurrency
//
// All types are safe for concurrent use. A Ring is immutable. The package starts no goroutine.
package ring
