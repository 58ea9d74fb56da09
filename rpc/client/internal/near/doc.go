// Package near keeps the copies of a client.
//
// A [Store] finds a tenant by the caller's spelling. Its copies are in one small table, and the
// parts that decisions read lie side by side. So a decision touches few cache lines. A tenant
// belongs to the [Shelf] of the last session that read a copy for it. The shelf finds it by the
// node's spelling, which drops use. So the package folds no names.
//
// Each hit compares the clock with the copy's lifetime and the session's lease. No timer has to
// fire for a copy to stop counting. Copies never change, and callers get clones.
//
// While there is room, the store also takes the inputs that a node offers, and renews copies
// without a hit. Otherwise it keeps only what callers read. A drop without a value leaves a
// vacancy, which the value fills when it follows.
//
// A decision reads its inputs in one [Moment], so no event comes between two of them. If a read
// leaves no copy, a node must decide, and [Pauses] spares the next decisions that read.
//
// All exported types are safe for concurrent use. A lookup waits only for a change of its own
// tenant, or of the set of tenants. The package starts no goroutines.
package near
