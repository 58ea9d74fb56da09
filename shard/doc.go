// Package shard decides which tenants live on this node. It activates a tenant on its first
// read, subscribes to its channels, loads its critical kinds, applies its events, moves it
// when the ring changes, and deactivates it when it is idle.
//
// # Types
//
// Each type uses only those below it. [Node] embeds three of them, so that callers see one
// type.
//
//	Node       answers reads, handles bus events, serves operators
//	handoff    moves tenants between nodes
//	loader     fills tenants, from another node or from the origin
//	tenantSet  holds the active tenants; activates and deactivates them
//	placement  knows the ring and the phase of this node
//
// An [Auditor] stands beside the node and has its own Run. It compares answers with the origin.
//
// # A tenant's life
//
//	cold → subscribing → loading → live → draining → cold
//
//	a read activates a tenant                   Node.tenantForRead → tenantSet.activate
//	the bus confirms its channels               Node.Confirmed → loader.enqueueFirst
//	it loads from another node, or the origin   loader.importTenant, loader.loadLists
//	after a doubt, or behind a leader           loader.nextWork → loader.handle
//	it is idle                                  Node.reconcile → tenantSet.deactivate
//
// Doubt is not a state. It is a higher generation. The first owner that is able reads the lists,
// and the others import them; see leader.go. Routine imports share the regular proofs of a
// database; see background.go.
//
// [Node.ReplaceKinds] replaces the kinds between a doubt and the next confirmation. Each load
// that begins in the new generation reads the lists of the new kinds.
//
// # Moves
//
// The new holder of a tenant always asks for it, so no lost message matters. It subscribes
// first. Then it imports the tenant behind a fence of the old holder, and reads the rest
// from the origin.
//
//	a joining node takes over tenants    handoff.Warm, before it enters the ring
//	an owner activates a tenant          runAnnouncer there → ReceiveActivity here
//	an old holder releases a tenant      runReleaser there → TakeOver here, until owners are live
//	a leaving node releases all tenants  Drain, then runReleaser once it has left the ring
//
// # Goroutines
//
// [Node.Run] starts these and waits for them:
//
//	followMembers   the only writer of the view of the ring
//	runAnnouncer    tells other owners about active tenants
//	runReleaser     hands over tenants that this node no longer owns
//	queue.process   2 workers for imports, 32 for missing lists, 64 that wait for a leader
//	runReconciler   scans all tenants each second, and skips those that rest
//	sharedFences    two for each connection of the bus; they rest without current reads
//
// Calls to several nodes and the lists of a tenant run in goroutines that end with them. The bus
// calls the methods of [subscriber.Handler]. They never wait.
//
// # Locks
//
//	tenant.mu          state, loads, and announcements of one tenant
//	tenantSet.byName   locks its bucket while it activates or deactivates a tenant
//	placement.view     no lock: an atomic pointer to an immutable value
//	Node.kinds         the same
//
// The generation of a tenant is an atomic counter in package cache. tenant.mu guards the
// generations of its loads. Each remaining mutex stands above the fields it guards, and no
// code calls out while it holds one. Only the bucket lock and census.mu are held during other
// calls: those to the cache and to the bus that must happen in order.
package shard
