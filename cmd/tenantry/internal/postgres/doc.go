// Package postgres reads the items of kinds from PostgreSQL. Package cache/origin queues the reads,
// and turns the rows into documents. This page is also the map of the packages below.
// DESIGN.md defines kind, item, and proof.
//
// # Packages
//
//	Package    Job                                                     Imports
//	---------  ------------------------------------------------------  ------------------------
//	postgres   connections, statements, and batches
//	depend     what a query depends on: entries, times, and the stamp  postgres, derive
//	check      judges the queries and entries of a configuration       postgres, derive, depend
//	outbox     installs the triggers, and brings changes to the nodes  postgres, depend
//	devproxy   reads inside a test's transaction, for "tenantry dev"   postgres
//
// .golangci.yml forbids the other direction. Three parsers ask no database: sqltext reads the
// tokens of SQL for everybody, derive its clauses, and queryplan the output of EXPLAIN. Package
// hosttest serves the tests. The commands are in cmd/tenantry/postgres*.go.
//
// # From the file to a trigger
//
// The table members has the columns org, user_id, role, ends_at, and last_seen_at. A user gives a
// kind the first of these lines, and "postgres apply --write" adds the second:
//
//	query: select org as tenant, user_id as key, role from members where ends_at > now()
//	tables: {members: {tenant: changed.org, key: changed.user_id, times: [ends_at]}}
//
// In these packages, an entry is the rule for one table: which items a changed row concerns.
//
//  1. The command calls depend.Derive. inspect.sql finds no view or function behind the query.
//     Package derive links the tenant to org, and the key to user_id. sqltext/clock.go finds
//     now(), moment.go its comparison with ends_at, and derive the table of that column.
//  2. The command writes the entry into the file. Beside it stands the stamp, with hashes of the
//     query and the entries, so a node refuses a new query with old entries.
//  3. outbox.Apply installs the triggers. sqltext/reads.go lists the identifiers of the query, and
//     columns.sql resolves them in the database to org, user_id, role, and ends_at. The trigger of
//     members compares those four (outbox/sql/triggerbody.sql).
//  4. The check runs the query as a node would. Its plan shows no table without an entry.
//  5. An update of role puts org and user_id into the outbox, a table that the nodes follow. They
//     read that item again. An update of last_seen_at leaves the four columns equal. The trigger
//     writes nothing, so no node hears of it.
//
// last_seen_at would count if a view or an entry of the kind used it, if an earlier query did and
// nobody has run "apply --prune", or if step 3 could not tell.
//
// # What a query depends on
//
// Six mechanisms find that out. "Commands" are "postgres tables", "apply", and "check". An
// inspection (outbox/catalog.go) is a node's test of its set-up, at its start and when its kinds,
// the outbox's SQL, or a footprint change. After a failed one, the node has no proof for any kind
// with tables, and asks the database instead of its memory.
//
//	Mechanism          Finds                    Runs             If it cannot tell
//	-----------------  -----------------------  ---------------  ----------------------------------
//	Entries:           each table, and how its  in commands and  An unknown condition widens the
//	derive             rows lead to a tenant    inspections      entry to all tenants or keys. An
//	                   and a key                                 unknown clause fails the command,
//	                                                             and the user writes the entries.
//
//	Times:             when a result changes    in commands and  Unless the kind has its own ttl,
//	sqltext/clock.go   without a write; derive  inspections      the check fails. With a stamp,
//	                   traces its columns to                     nodes then have no proof. Without
//	                   their tables                              one, they warn.
//
//	Columns:           the columns that a       when triggers    Each update of the table counts,
//	sqltext/reads.go,  trigger compares         are installed,   as with a star, a whole row, or
//	columns.sql in                              and in           the user's function or policy.
//	outbox/sql                                  inspections
//
//	Footprint:         the tables, views,       before a kind's  It takes each object that a word
//	inspect.sql,       types, functions, and    first read, in   of the SQL may mean. If the role
//	version.sql        policies in use, and a   commands and     may not read pg_catalog, there are
//	                   version that DDL or      inspections;     no batches, and row security
//	                   TRUNCATE changes         proofs compare   fails a read.
//	                                            the version
//
//	Plan:              a table that EXPLAIN     to judge given   If EXPLAIN fails, so does the
//	depend/plan.go     shows, but that has no   entries, as in   check. For a table behind a view,
//	                   entry                    inspections      nodes also have no proof.
//
//	Blind spots:       data that no trigger     in commands and  A function that it cannot read is
//	depend/            can watch: foreign       inspections      a blind spot. Nodes then have no
//	blindspots.go      tables, dynamic SQL,                      proof, and the check has a note.
//	                   files, and the catalog
//
// Entries and times go into the file, and columns into the triggers. Footprint and plan notice a
// database that no longer fits them. A person who writes entries by hand may know better, so a node
// only warns if those differ from the derived ones.
//
// # Reads
//
//	pool.go, libpq.go, prisma.go       the URL and the connections
//	poolqueue.go                       the queue for connections, and when a pool grows or shrinks
//	ceiling.go, lag.go                 how far it may grow: the server's limit, and its CPU time
//	transaction.go, prepared.go        the settings of all transactions, and prepared statements
//	query.go, spelling.go, misfit.go   the statement for one item or list, and how names compare
//	batch.go, batchplan.go             many reads in one statement, and the settings for its plan
//	shape.go                           which queries, types, and names may join a batch
//	footprint.go, zone.go              the row security and the time zone of a read
//	padding.go                         the spaces at the end of a char(n)
//	probe.go, labels.go                whether a node can serve a kind, for /readyz and reloads
//	errors.go, finding.go              advice for errors of the server, and the result of a check
//	select.go, planner.go              statements and plans for depend and check
//	ask.go, write.go                   statements for outbox
//
// Invariants:
//
//   - Only a primary answers, so a read sees every commit before it.
//   - A read is one read-only transaction that sets its own isolation and timeouts, and gives way
//     to the locks of the application. Behind a pooler, a connection keeps no state. Others keep
//     only the prepared statements of batches.
//   - A batch gives each read the same rows as a statement of its own would. It leaves out names
//     that the server might refuse, and fails if the catalog no longer fits its plan.
//   - A read is in UTC if a column of its kind's times has no zone.
//   - Row security is an error, unless the query's [Footprint] shows that it hides no row.
//   - Tenant and key are parameters with the types of their columns. A row counts only if its own
//     text spells the name that was asked, because no change would reach another spelling.
//   - An error never makes an item absent, except if its tenant or key does not fit the type of
//     the column.
//
// All types are safe for concurrent use. A pool has goroutines until it is closed.
package postgres
