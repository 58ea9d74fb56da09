// Package check judges the queries and entries of a file on the user's database, for "postgres
// check" and the end of "postgres apply". Both commands also call outbox.Check, which judges the
// triggers and rights as a node does before its proof. No running node calls this package.
//
// [Run] in check.go lists the steps. Each one reports findings with a remedy. A problem fails the
// command, and a note marks something that may be intended.
//
//	check.go                          a sample of rows gives usable items
//	documents.go, duplicates.go       no unread column, unknown role of a user, or ambiguous key
//	collisions.go                     a union does not mix the tenants or keys of two tables
//	indexes.go, groups.go, scans.go   a read scans no table
//	lookups.go                        nor does the subquery of an entry
//	directories.go                    an entry of a constant tenant names a key
//	entries.go, trial.go              the entries name each changed item, also for real rows
//	times.go                          the times cover each use of the clock, and have indexes
//
// A check writes nothing, and has a time limit for each step. The package keeps no state.
package check
