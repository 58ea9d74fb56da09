// Package late is the rule for origins that are late, cached, or restored (C3):
//
//	When an event and the origin disagree, neither is FRESH until the node knows which one is behind.
//
// [Rule.Hear] sums up the events of an item in a [Claim]. [Rule.Judge] compares each result of an
// item read, a list, or an import with that claim, as of the time when the origin produced it:
//
//   - It agrees: it has the event's value, or at least its version. It is FRESH.
//   - It contradicts, and a dispute begins. The node asks again at growing intervals. The origin
//     wins after MaxLag, unless it has never shown the event's version. It wins at once if it has
//     gone back to a version that a later event has announced. A 404 has no version, so it wins
//     after MaxLag.
//   - It comes from an HTTP cache and is older than the event. It never wins.
//   - The claim is vague, so that a lag would not show: an event has neither a value nor a new
//     version, or the order of two events is unknown. The result is FRESH, and gets a recheck after
//     the promised lag and after MaxLag.
//
// The package only decides. It reads no clock and takes no lock. The files in testdata show each
// case as a timeline.
package late
