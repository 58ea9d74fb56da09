package sizing

// Costs that the formulas of "tenantry size" use. TestSizeAgainstNode compares the memory with a
// running node. BenchmarkSize measures the others. They depend on the processor.
const (
	activeTenantBytes = 3300 // an active tenant, besides its entries
	entryBytes        = 96   // an entry, beyond its key, its value, and its ETag

	// CPU time in microseconds.
	readMicros    = 80  // a read that an owner answers from memory
	forwardMicros = 120 // a call to the owner, if another node gets the read
	eventMicros   = 20  // an event, on each owner
)
