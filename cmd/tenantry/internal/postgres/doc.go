// Package postgres reads kinds from PostgreSQL, checks their queries, and derives their tables.
// Package origin decides when a read leaves, and turns the rows into documents.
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
