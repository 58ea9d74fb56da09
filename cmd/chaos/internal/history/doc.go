// Package history records a run: the origin's commits, the published events, the faults, the
// reconnects to Redis, and every read with its answer. The checker knows nothing else.
//
// All times are durations since the run began, on one monotonic clock. A commit takes its time
// while nobody can read the item. An acknowledgment takes it after it arrived, a read before it
// is sent and after its answer arrived. A delay of this process therefore
// never makes an answer look wrong.
//
// A [Log] is safe for concurrent use.
package history
