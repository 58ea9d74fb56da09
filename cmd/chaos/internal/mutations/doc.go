// Package mutations shows that the checker and the tests catch a node that breaks a rule of
// DESIGN.md. [Options.Run] does the work of "chaos mutations".
//
// A mutation has edits that break one rule, and a catcher that must notice it: a trial of real
// nodes, or a unit test. A correct node must pass the same run. The edits reach the compiler as an
// overlay, so the source tree does not change.
//
//   - rules_*.go list the mutations by topic. A new one goes there.
//   - mutants.go has the kinds of edits, and builds the programs with them.
//   - catchers.go runs a trial or a test.
//   - mutations.go selects mutations, and tries them side by side.
//
// An edit names a file and a text in it. If you move or rewrite that code, this package's tests
// fail until you adapt the edit.
package mutations
