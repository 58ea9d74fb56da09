// Package depend finds what the query of a kind depends on, and compares that with the kind's
// entries. It gives the catalog to the parsers in derive and sqltext, and joins their results.
// Package postgres has a table of all mechanisms, also of those for columns and footprints.
//
//	Derive          the entries, times, comments, and stamp for a file
//	Cover           whether the entries of a file still name each change
//	Hidden          a table without an entry behind a view or a function
//	BlindSpots      data that no trigger can watch, such as a foreign table
//	Analyze         the details that package check needs
//	NeedsUTC        the zone of a read in "tenantry dev", where a kind has no times yet
//
// The files:
//
//	analysis.go, objects.go             a query, with the views and functions behind it
//	relations.go, relation.sql          what the catalog says about a table, also for the check
//	results.sql                         the functions that an entry may call
//	entries.go                          the entries, and the words of the notes about them
//	stamp.go                            entries as YAML, with their notes as comments, and the stamp
//	clock.go, clocktimes.go             the uses of the clock, and the times that cover them
//	draft.go                            NeedsUTC
//	coverage.go, plan.go                Cover, and Hidden
//	blindspots.go, blindspots.sql       BlindSpots
//	review.go, comparison.go            how a person's entry differs from the derived one
//
// Invariants:
//
//   - No function reads a row of the application. [Derive] needs no right to a table either, so it
//     works before the migration.
//   - Whatever the package does not understand widens an entry, gets a note, or is an error.
//   - Right entries of an earlier release stay valid. The stamp (kinds/stamp.go) hashes them.
//     It also hashes each comment, to tell ours from a person's, and to notice a new note.
//
// The package keeps no state. An [Analysis] and [Relations] serve one goroutine.
package depend
