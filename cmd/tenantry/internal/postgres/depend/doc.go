// Package depend finds what the query of a kind depends on, and compares that with the kind's
// entries. It gives the catalog to the parsers in derive and sqltext, and joins their results.
// Package postgres has a table of all mechanisms, also of those for columns and footprints.
//
//	Derive          the entries, times, comments, and stamp for a file
//	Cover, Hidden   whether the entries of a file still name each change
//	Analyze         the details that package check needs
//	NeedsUTC        the zone of a read in "tenantry dev", where a kind has no times yet
//
// The files:
//
//	analysis.go, relations.go, objects.go   the tables, views, and functions of a query
//	derive.go, stamp.go                     the entries with their notes, and their lines of YAML
//	clock.go, clocktimes.go                 the uses of the clock, and the times that cover them
//	coverage.go, plan.go                    what the entries of a file lack
//	review.go, comparison.go                how a person's entry differs from the derived one
//
// Invariants:
//
//   - No function reads a row of the application. [Derive] needs no right to a table either, so it
//     works before the migration.
//   - Whatever the package does not understand makes an entry name more, or gets a note.
//   - Entries that an earlier release derived stay valid. Their text is part of the stamp, whose
//     format is in package kinds.
//
// The package keeps no state. An [Analysis] and [Relations] serve one goroutine.
package depend
