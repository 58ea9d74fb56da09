package sizing

// Memory of a node in bytes. TestSizeAgainstNode compares it with a running node.
const (
	activeTenantBytes = 3300 // an active tenant, besides its entries
	entryBytes        = 96   // an entry, beyond its key, its value, and its ETag
)

// CPU time of a node in microseconds, from BenchmarkSize on an Intel Xeon at 2 GHz. That is the
// slowest processor measured, because a cluster that is too small does more harm than a spare node.
const (
	ReadMicros    = 180 // a read that an owner answers from memory
	ForwardMicros = 250 // a call to the owner, if another node gets the read
	EventMicros   = 55  // an event, on each owner and on each node with copies
)
