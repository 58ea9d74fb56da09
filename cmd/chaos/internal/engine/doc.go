// Package engine runs scenarios. A [Scenario] is a list of steps, the columns of its report, and
// the checks that decide whether it passed. Clients read and write during all steps, and the
// checker judges every answer.
//
// A run has three outcomes. It passes, it fails because an answer broke the promise or a check
// missed its limit, or it returns an error because the cluster did not work.
//
// After its last step, each run waits until the cluster has healed. See [Healing].
//
// In a cluster, clients use all nodes. A read may fail only if its node was down, if the origin
// had a fault, or if the machine had no time for this process.
package engine
