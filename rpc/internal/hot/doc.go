// Package hot keeps copies of the entries that this node often reads at other nodes (C17).
//
// A copy is a FRESH answer of an owner that the tenant's feed covers. It ends when its TTL or the
// feed's proof expires, or when the owner drops the tenant. A change without a FRESH value ends it
// too, and so does an answer with a different value. Only decisions and plain reads get copies, so
// nobody copies a copy.
//
//	cold ── 8 needless forwards in 10 s ──▶ hot ── far more changes than hits ──▶ resting
//	 ▲                                       │                                      │
//	 └───────── a minute without a hit ──────┴────────────── a minute ──────────────┘
//
// A plain read that misses is forwarded, and its answer may become a copy. A decision that misses
// is forwarded, and the reads of its missing inputs travel in the same call. So a fill has no call,
// no goroutine, and no wait of its own, and it never reaches the origin.
//
// Decisions and plain reads each have an [account], which limits the fills that come to nothing. A
// full store evicts by [rank]. The [floor] of an entry keeps its copies from going back.
//
// Owners learn of the reads that copies have served, for their statistics, evictions, refreshes,
// and audits.
//
// All methods are safe for concurrent use. Copies are read without a lock. Each change of the store
// holds the lock of its own [feed.Hub]. All goroutines end with [Store.Run].
package hot
