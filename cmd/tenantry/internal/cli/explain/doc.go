// Package explain collects the entries that decisions about one user read. It uses plain reads, so
// it needs no further right, and leaves no record in the log of decisions.
//
// The console builds the same report. Both run the cases in testdata/cases.json.
package explain
