// Package audit compares the FRESH answers of a node with the origin (C11).
//
// A difference has three sources: a sample of the entries that clients read, an origin read that
// the cache made for itself, and a request of an operator. All get their verdict in one place,
// [Auditor.judge]:
//
//	lagging     an event came shortly before or after it, or an event may be lost
//	volatile    every differing field changes again with each read
//	disagreed   nothing explains it; every owner invalidates the entry and verifies its kind
//
// An origin commits before its event arrives, so a verdict first waits for that event.
//
// Samples follow the traffic: twelve answers pay for one origin read. A node does not see the reads
// of near caches, so it also takes a few samples of followed tenants without any traffic.
//
// Reads and events never wait for the origin here, and all queues and tables have a limit. A
// dropped sample returns with the next read of its entry.
//
// An [Auditor] is safe for concurrent use. Its goroutines end with the call that started them.
package audit
