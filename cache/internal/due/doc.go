// Package due is the queue of a node's background reads: an item or a list must be read at a time,
// for a [Reason]. The queue knows no entries. It tells a [Reader] when its turn has come.
//
//	Plan → waits for its time → waits in the line of its reader → Reader.Start → Turn.Release
//
// A reader has one line for each class of reasons, and the lines of a class take turns. A line is
// held from Start until its request has left. So a reader with 4,000 due reads has only one waiting
// at the guard, which sends the requests to the origin. No other reader waits behind the rest.
//
// The queue does not limit the reads in flight: the guard does. Reads that no event has caused also
// keep to a pace.
//
// A [Queue] is safe for concurrent use. [Queue.Run] is its only goroutine.
package due
