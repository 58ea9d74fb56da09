// Package outbox brings the changes of PostgreSQL tables to the nodes, and proves that none is
// missing (C14). [Migration] creates the triggers and the outbox, [Check] verifies them, and a
// [Follower] runs in each node.
//
// # Why triggers
//
// Logical replication sends a commit before it is visible, knows no tenant of a deleted row, and
// needs server settings. A trigger reads no other table and waits for no lock, so it cannot fail a
// write. The outbox is unlogged, without a sequence or key, so as not to disturb the application.
//
// No row trigger sees a TRUNCATE or a replaced view. The footprint of a kind reveals those: it is
// the part of PostgreSQL's catalog that the kind depends on. A new version of it is only a doubt,
// so the grace goes on. A row or a TRUNCATE (truncation.go) declares values old, which ends it.
//
// # Columns
//
// A trigger compares the columns of each kind, and its outbox row names the kinds that it spares.
// The function needs() in sql/columns.sql finds these columns from the names in the kind's SQL. The
// migration installs its answer. A node asks it again at each inspection, and has no proof if it
// needs more.
//
// # Rounds
//
// A trigger writes the naming columns of each changed row into the outbox. One statement takes a
// batch of rows out as the next round, and records its tenants, kinds, and keys. The node that took
// it then publishes the keys on the channels of the tenants, and at last the end of the round on a
// channel of all nodes.
//
// No transaction is open meanwhile. So a relay that dies or freezes blocks nobody, and any node can
// relay. Its round never ends on the bus, and the nodes replay it from the database. The keys have
// a bound; see sql/replay.sql. Without them, a round has changed whole kinds of its tenants.
//
// A node without a bus applies the rounds that it takes, and replays the others at each poll.
//
// The database knows how rows name items. A node with another configuration therefore relays the
// same changes.
//
// # The proof
//
// Each node repeats these steps at each [ProofInterval], and compares no clocks:
//
//  1. At its time t, it reads the highest ID in the outbox, and compares the footprint of each kind
//     with the catalog. A new version or a new epoch is a doubt that no round heals.
//  2. It relays the rows up to that ID that are left. Each commit before t is now in a round up to
//     the last one.
//  3. If each of these rounds has ended on its own bus, without a doubt and in its own spelling of
//     tenants, a fence shows that it has handled their changes. Otherwise it replays them.
//  4. If all triggers were in order, no view hides a table without one, and derived entries still
//     follow from their query and the catalog, t is proven.
//
// Step 1 is a survey, which skips what cannot have changed. If no transaction has ended on the
// server since the last one, it reads neither the rows nor the catalog. Otherwise one hash covers
// all footprints, and the survey compares each one only if that hash is new.
//
// A fence asks for the next proof early. All fences of a node share 25 proofs a second, after a
// burst of 50.
//
// # Peeks
//
// A proof reads the catalog, and so costs many plain queries. To confirm a no, a node only peeks:
// one snapshot shows the rounds since its last peek, and the rows of the transactions that have
// ended since. The node remembers their tenants and kinds until a proof that began later has ended.
// If none of them concerns the no, it stands. Otherwise the node asks for a proof. A peek takes no
// round. All callers share 100 peeks a second, after a burst of 25.
//
// # Times
//
// If a kind has times, step 1 begins with a look. It reads the database's clock, and puts the rows
// into the outbox whose time lies between the node's last look and this one. The outbox remembers
// such a span for a while, so the other nodes leave its rows out. Each node has its own last look,
// so an idle one writes nothing, and a new one has no backlog. If a look cannot name the rows, or
// does not continue the last one, the node doubts the kinds with times.
//
// A look also finds a lull: the span up to the next time of a column, or up to an hour. Each round
// keeps the times that its rows have written. While a table is locked, these two tell whether a
// time is due. A new epoch or footprint voids a lull, because no trigger has seen that change.
//
// If the lulls cover the next 10 s, and no period begins in them, that span is a calm. Proofs then
// skip the look, until a round writes a time, or the zone, the clock, or the catalog changes. A row
// that still waits does not end a calm: its round comes later, and revokes each earlier read.
//
// A read that such a row causes begins after the look, so its now() is past the time. The row
// revokes each earlier read (C2). So the cache, handoffs, and libraries know nothing about times.
//
// A time may add intervals to its column and to the clock. The look then searches the column's
// index in shifted spans; see sql/zones.sql. If a period such as a month has begun, the node
// doubts the kind.
//
// Days and periods depend on a zone. The node gives the zone of its look to the reads. If that zone
// or its defaults change, the node doubts the kinds with times, and looks in new sessions.
//
// # IDs
//
// The ID of a row is its transaction's. IDs commit out of order, so the outbox remembers the set of
// transactions that it has relayed. The rows that wait belong to the other ended transactions. A
// poll thus passes neither the dead rows that a backup keeps, nor the rows of an open transaction.
//
// # Formats
//
// This is format 4. Format 3 has no seal, lulls, kept keys, surveys, or cursors, and its dumps hold
// object IDs. Format 2 also notes each update, and has no peeks. In format 1, a sequence also gives
// each row its ID.
//
// The status of an outbox names the oldest format that a node must know, and an older node gives no
// proof. Format 4 only adds to the interface, so its status says 3. The true format is in a second
// field, and in the function installation(). [Apply] never lowers it.
//
// # Apply
//
// [Apply] and [Migration] run the same SQL, whose parts compare with the catalog before they change
// it. The outbox's own objects share a seal: a hash of their code, and of their state in the
// catalog. Apply keeps them while the seal fits, and a migration always replaces them.
//
// Unless it prunes, Apply installs the union of the file and the outbox: entries, times, compared
// columns, and rights. A union does not depend on the order, so several files settle.
//
// All nodes run the look-ups and times of that union, even if their file lacks them. So the command
// checks the indexes for the result of [Compare] before it calls Apply.
//
// # Goroutines
//
// [Follower.Run] has four: one proves, one peeks, one polls the outbox if the node leads a reserved
// name on the ring, and one applies the changes that concern all tenants. All methods are safe for
// concurrent use.
package outbox
