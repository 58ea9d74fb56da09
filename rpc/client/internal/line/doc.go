// Package line orders the calls that wait for a node.
//
// If more calls come than a node answers, the order of arrival sends each just before its caller
// leaves, and all answers are in vain. So a call that has waited for a quarter of its time is late,
// and lets the others pass. A [Line] is not safe for concurrent use.
package line
