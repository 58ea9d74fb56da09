// Package outbox brings the changes of PostgreSQL tables to the nodes, and proves that none is
// missing (rule C14 in DESIGN.md). [Apply] and [Migration] install the triggers and the
// outbox, [Check] verifies them, and a [Follower] runs in each node. Package postgres explains how
// a query leads to its triggers, and defines an entry: the rule for which items a changed row
// affects.
//
// # From a commit to an answer
//
// The kind user-status reads the table members. Node B owns tenant 7, and has cached that Bob is an
// editor there. Node A polls the outbox, and round 40 was the last one. Now the application runs:
//
//	update members set role = 'viewer' where org = 7 and user_id = 'bob'
//
// The change takes this way:
//
//  1. Trigger. In the application's transaction, the trigger of members sees that role has changed.
//     It inserts a row with the two values that name the item: 7 and bob.
//  2. Outbox. That row is in the outbox, a table in the same database. It becomes visible with the
//     COMMIT, and a rollback discards it.
//  3. Relay and round. A finds the row at its next poll. In one statement, it deletes a batch of
//     waiting rows, and records their tenants, kinds, and keys under the next number. This batch is
//     round 41, and A is its relay. A publishes "user-status bob" on the Redis channel of tenant 7.
//     Then it publishes the end of round 41 on a channel that all nodes follow.
//  4. Node. B gets the first message, invalidates Bob's item, and reads it again.
//  5. Proof. Redis may lose messages, so B regularly asks the database too. At its time t, B learns
//     that the last round is 41, and that no row waits. B has handled round 41, so it has handled
//     each commit before t. That is a proof of t. If B had missed the messages, it would first
//     replay round 41, which means to read its changes from the database.
//  6. Answer. B denies Bob's next write. Its cached values count as fresh while its last proof is
//     younger than [Config.ProofTTL]. Without such a proof, B reads the database instead.
//
// Steps 3 and 4 make a change show soon. Step 5 limits how long it can stay unseen.
//
// # Words
//
//	blind spot A way in which a query reads data that no trigger can watch, such as a foreign table
//	           or dynamic SQL, unless a person has added entries for the tables behind it.
//	bus        Redis pub/sub. A node with "redis.mode: none" has no bus.
//	doubt      A sign that cached values may be out of date. The node reads them again. If the
//	           database fails meanwhile, they still serve for the grace period. A change is
//	           stronger: it declares values old, which ends their grace period.
//	epoch      One life of the database. A restart, a crash, a promotion, or a restore begins a new
//	           one. The number of a round counts only within its epoch.
//	footprint  The part of PostgreSQL's catalog that a kind depends on: its tables, views, types,
//	           functions, and policies. DDL or a TRUNCATE gives it a new version.
//	inspection A node's test of the triggers and entries, after its kinds, the outbox's SQL, or a
//	           footprint have changed (catalog.go).
//
// # Why triggers
//
// Logical replication sends a commit before it is visible, does not know the tenant of a deleted
// row, and needs server settings. A trigger reads no other table and waits for no lock, so it
// cannot fail a write. The outbox is unlogged, and has no serial column or key, so that it does not
// disturb the application. While no node empties it, the writers bound it (sql/overflow.sql).
//
// No row trigger sees a TRUNCATE or a replaced view. The footprint reveals those. A new version of
// it is only a doubt, but a TRUNCATE counts as a change (truncation.go).
//
// # Columns
//
// After an update, a trigger compares the columns that each kind reads. Its outbox row names the
// kinds whose columns are unchanged, and the round skips those. The function needs() in
// sql/columns.sql finds the columns from the names in the kind's SQL, and the migration installs
// its result. A node calls needs() again at each inspection. It has no proof if it needs a column
// that the triggers do not compare.
//
// # Rounds
//
// The node that owns a reserved name on the ring polls the outbox. But any node can relay, and each
// one does so in its proofs. The database knows how rows name items, so a node with another
// configuration relays the same changes.
//
// No transaction is open while a relay publishes, so a relay that dies or freezes blocks nobody.
// The end of its round never comes over the bus, and the nodes replay the round. The database has
// limited room for the keys of past rounds (sql/replay.sql), and nodes delete them after a minute
// (expiry.go). Once they are gone, a round counts as a change of whole kinds of its tenants.
//
// A node without a bus applies the rounds that it takes, and replays the others at each poll.
//
// The ID of an outbox row is the ID of its transaction. Transactions commit out of order, so one
// highest ID cannot tell which rows are done. Instead, the outbox remembers the set of transactions
// that it has relayed, and the waiting rows belong to the other ended transactions. A poll thus
// scans neither the dead rows that a backup keeps, nor the rows of an open transaction.
//
// # The proof
//
// Each node runs four steps at each [ProofInterval]. They compare no clocks of different machines.
// The function prove in proof.go has the same numbers.
//
//  1. Survey. At its time t, the node reads the highest ID in the outbox, and compares the
//     footprint of each kind with the catalog. A new version or a new epoch is a doubt, because no
//     round has the changes behind it.
//  2. Drain. The node relays the rows up to that ID that still wait. Each commit before t is now in
//     the last round, or in an earlier one.
//  3. Catch up. The node handles all rounds up to the last one. It trusts the bus if the end of
//     each round has arrived, the bus has had no doubt, and each relay has the node's own
//     tenants.case. It then waits until it has handled all that Redis has acknowledged. Otherwise
//     it replays the rounds.
//  4. Judge. The last inspection must show that all triggers are in order, that no view hides a
//     table without a trigger, that no query has a blind spot, and that derived entries still
//     follow from their query and the catalog. Then t is proven.
//
// The survey skips what cannot have changed. If no transaction has ended on the server since the
// last survey, it reads neither the rows nor the catalog. Otherwise one hash covers all footprints,
// and the survey compares each footprint only if that hash is new.
//
// A caller that must see each earlier commit calls [Follower.Fence], which asks for the next proof
// early, unless one has begun since its request. All such callers of a node share 25 proofs a
// second, after a burst of 50.
//
// # Peeks
//
// Before a node denies a request, it may have to rule out a commit that has just granted the
// permission. A proof reads the catalog, and so costs as much as many plain queries. A peek is the
// cheap check for this case ([Follower.Unchanged]), and takes no round:
//
//  1. The node reads, in one snapshot, the rounds since its last peek, and the outbox rows of the
//     transactions that have ended since then.
//  2. It remembers their tenants and kinds until a proof that began later has ended.
//  3. If none of them affects the denial, the denial stands. Otherwise the node asks for a proof.
//
// All callers share 100 peeks a second, after a burst of 25.
//
// # Times
//
// A query with "ends_at > now()" changes its result without a commit, so no trigger fires. Its
// entry lists ends_at under times. If a kind has times, step 1 of the proof begins with a look:
//
//  1. A subscription ends at 12:00:00. The node's last look was at 11:59:59.8.
//  2. The next look reads the database's clock, which says 12:00:00.3. It puts the rows whose time
//     lies between the two looks into the outbox, as a trigger would.
//  3. A round takes the subscription's row. Like any change, it revokes each read in flight (C2).
//  4. The next read begins after the look, so its now() is past 12:00:00.
//
// So the cache, handoffs, and libraries know nothing about times.
//
// The outbox remembers the span of a look for a while, so the other nodes leave out its rows. Each
// node has its own last look, so an idle node writes nothing, and a new one has no backlog. If a
// look cannot name the rows, or does not continue the last one, the node doubts the kinds with
// times.
//
// A look also finds lulls. A lull is the span up to the next time in a column, or up to an hour.
// Each round keeps the times that its rows have written. While a table is locked, the lulls and
// these times tell whether one of its times is due. A new epoch or footprint voids a lull, because
// no trigger has seen that change.
//
// A time may add intervals to its column and to the clock. The look then searches the column's
// index in shifted spans (sql/zones.sql). A time may also be a period, such as "each month". When a
// new period begins, the node doubts the kind.
//
// If the lulls cover the next 10 s, and no period begins in them, that span is a calm. Proofs then
// skip the look, until a round writes a time, or the zone, the clock, or the catalog changes. A row
// that still waits does not end a calm: its round comes later, and revokes each earlier read.
//
// Days and periods depend on a time zone. The node gives the zone of its look to the reads. If that
// zone or its defaults change, the node doubts the kinds with times, and looks in new sessions.
//
// # Apply
//
// [Apply] and [Migration] run the same SQL. Each part of it compares with the catalog before it
// changes anything. The outbox's own objects share a seal: a hash of their code, and of their state
// in the catalog. Apply keeps these objects while the seal fits. A migration always replaces them.
//
// Unless it prunes, Apply installs the union of the file and the existing outbox, for
// entries, times, compared columns, and privileges. A union does not depend on the order, so
// several files that share an outbox reach the same result.
//
// All nodes run the look-ups (the subqueries of entries) and the times of that union, even if their
// own file lacks them. So the command checks the indexes for the result of [Compare] before it
// calls Apply.
//
// # Formats
//
// The format is the version of the outbox's SQL. Each one lacks what the later ones add:
//
//	5  bounds the rows of serializable writers, and lets backups read. This package installs it.
//	4  adds the seal, lulls, the keys of past rounds, surveys, and cursors (news.go). Its dumps
//	   hold no object IDs.
//	3  adds peeks, and skips updates that change no compared column.
//	2  takes the ID of a row from its transaction.
//	1  takes that ID from a sequence.
//
// The status of an outbox names the oldest format that a node must know, which is 3, and in a
// second field the newest interface, which is 4. A node has no proof if it does not know both. The
// function installation() returns the true format.
//
// [Apply] refuses an outbox whose installation() begins with "select" and a later format, because
// newer nodes would lose functions that they call. Format 5 has none of those, and writes "values".
// So in a rollback, the apply of 0.8.0 installs format 4 again.
//
// # Goroutines
//
// [Follower.Run] has four: one proves, one peeks, one polls the outbox while the node owns the
// reserved name, and one applies the changes that affect all tenants. Each round has one more while
// it is published. All methods are safe for concurrent use.
package outbox
