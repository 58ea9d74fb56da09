// Package hot keeps copies of the inputs of decisions that this node often forwards (C17).
//
// A copy is a FRESH answer of an owner that the tenant's feed covers. It ends with its TTL, with a
// change that brings no FRESH value, with the feed's proof, and when the owner drops the tenant.
// Only decisions read copies, so nobody copies a copy.
//
//	cold ── 8 forwarded yeses within 10 s ──▶ hot ── far more changes than hits ──▶ resting
//	 ▲                                         │                                      │
//	 └────────── a minute without a hit ───────┴────────────── a minute ──────────────┘
//
// A decision that misses is forwarded, and the reads of its missing inputs travel in the same call.
// So a fill has no call, no goroutine, and no wait of its own, and it never reaches the origin. The
// tenant's [account] limits fills that come to nothing.
//
// Owners learn of the reads that copies have served, for their statistics, evictions, refreshes,
// and audits.
//
// All methods are safe for concurrent use. Copies are read without a lock. Each change of the store
// holds the lock of its own [feed.Hub]. All goroutines end with [Store.Run].
package hot
