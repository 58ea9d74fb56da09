// Package decision has the rules that say whether a user may run an operation. [Decide] takes
// documents and returns a verdict. The caller knows where they come from and how fresh they are.
//
// A verdict depends on every document. If one of them is unavailable or unusable, Decide fails
// rather than guess.
//
// The package imports only the standard library, so that clients can run the same rules.
// testdata/cases.json states them for other languages. It has no state and starts no goroutines.
package decision
