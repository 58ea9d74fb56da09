// Package postgres reads the items of kinds from PostgreSQL. Package origin decides when a read
// leaves, and turns the rows into documents. This page is also the map of the packages below.
//
// # Packages
//
// Each one imports only from the lines under it, as .golangci.yml enforces:
//
//	check, outbox   judge a set-up; install the triggers, and follow them in a node
//	depend          what a query depends on: entries, times, and their stamp
//	postgres        connections, statements, and batches
//
// Three packages ask no database. Package sqltext has the tokens of SQL, derive follows its joins,
// and queryplan reads the output of EXPLAIN. Package hosttest serves the tests.
//
// # What a query depends on
//
// Five mechanisms each answer one question. An entry says which items a changed row of one table
// concerns. "Derivation" is "postgres tables", "apply", and "check". "Inspection" is a node's test
// of its set-up (outbox/catalog.go), at its start and when its kinds, the outbox, or a footprint
// change. The check runs it too.
//
//	Mechanism           Finds                    Runs in          If it cannot tell
//	------------------  -----------------------  ---------------  --------------------------------
//	derive              the entries: each        derivation,      The entry names all tenants or
//	                    table, and its path to   inspection       keys. Unclear SQL is refused:
//	                    the tenant and the key                    the user writes the entries.
//
//	sqltext/clock.go,   the times: moments at    derivation,      The kind needs its own ttl.
//	depend/clock*.go    which a result changes   inspection       Without one, the check fails,
//	                    without a write                           and a stamped kind has no proof.
//
//	sqltext/reads.go,   the columns whose        the migration,   Each update of the table counts.
//	outbox/sql/         updates count            inspection
//	columns.sql
//
//	inspect.sql,        the footprint: all       a first read,    A name counts for each object
//	version.sql         tables, views, types,    derivation,      that has it. With a closed
//	                    functions, and policies  inspection;      catalog, reads go on without
//	                    in use, and a version    proofs compare   batches, and row security is an
//	                    that a migration alters  the version      error.
//
//	depend/plan.go      the tables that EXPLAIN  derivation,      If the query has no plan, the
//	                    shows and no entry has,  inspection       check fails. Behind a view, the
//	                    as behind a new view                      node also has no proof.
//
// The first two write into the file. The third lives in the database, so that the migration and the
// nodes agree. The last two notice a database that no longer fits the file. Without a proof, a node
// cannot say that its values are fresh; see package outbox.
//
// # From the file to a trigger
//
// The table members has the columns org, user_id, role, ends_at, and last_seen_at. A kind has the first
// of these lines, and gets the second:
//
//	query: select org as tenant, user_id as key, role from members where ends_at > now()
//	tables: {members: {tenant: changed.org, key: changed.user_id, times: [ends_at]}}
//
// The steps:
//
//  1. "postgres apply --write" calls depend.Derive. The footprint shows no view or function.
//     Package derive links the tenant to org, and the key to user_id. sqltext/clock.go finds
//     ends_at beside now().
//  2. The command writes the entry into the file. Beside it stands the stamp, with hashes of the
//     query and the entries, so a node refuses a new query with old entries.
//  3. outbox.Apply sends the migration, with the names that sqltext/reads.go finds in the query.
//     columns.sql resolves them to org, user_id, role, and ends_at. The trigger of members compares
//     those four (outbox/sql/triggerbody.sql).
//  4. The check runs the query as a node would. Its plan shows no table without an entry.
//  5. An update of role puts org and user_id into the outbox, and the nodes read that item again.
//     An update of last_seen_at leaves the four columns equal. The trigger writes nothing, so no
//     node hears of it.
//
// # Reads
//
//	pool.go, libpq.go, prisma.go       the URL and the connections
//	transaction.go, prepared.go        the settings of each transaction, and how it travels
//	query.go, spelling.go, misfit.go   the statement for one item or list, and how names compare
//	batch.go, shape.go, batchplan.go   many reads in one statement
//	footprint.go, zone.go              the row security and the time zone of a read
//	probe.go, labels.go                whether a node can serve a kind, for /readyz and reloads
//	errors.go                          the advice for each error of the server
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
//   - No error is an absence, except that the type of a column cannot hold the name.
//
// All types are safe for concurrent use. A pool has goroutines until it is closed.
package postgres
