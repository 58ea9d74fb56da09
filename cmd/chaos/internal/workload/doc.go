// Package workload reads and writes like the clients of a cluster. Writers change the origin's
// items and publish events, well and badly. Readers use all protocols and options. Both record
// everything in the history. Scenes add commits that widen and narrow a right at once, and events
// that the origin does not back.
package workload
