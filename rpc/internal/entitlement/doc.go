// Package entitlement answers what an operation costs, and whether a user may run it. Package
// decision has the rules. This one reads their inputs and says how fresh the answer is.
//
// An owner of the tenant decides. Another node forwards the whole question in one hop, with all its
// operations. It reads the inputs one by one only if the owner has older rules, other definitions,
// or no answer, or if it must compare the versions of two owners. For a tenant that it often
// forwards, it decides from the copies of package hot.
//
// A [Service] is safe for concurrent use. Its goroutines end before a call returns.
package entitlement
